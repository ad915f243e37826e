"""The recent events of this gateway, and of each client, for `gossipsa events` and `explain`.

Both are bounded. The event log has the complete history.
"""

from collections import OrderedDict, deque
from collections.abc import Iterator
from itertools import islice

import msgspec

from gossipsa.core.model.effects import Report
from gossipsa.identifiers import ClientId, GatewayName
from gossipsa.status import Happening

EVENTS_MAX = 4_096
CLIENTS_MAX = 16_384
_EVENTS_A_CLIENT_MAX = 16
_GENERAL_MAX = 256

_BEGINNINGS = frozenset({"client-connected", "client-activated"})
"""The events that mark when this gateway began to serve a client."""


class _Entry(msgspec.Struct, frozen=True, gc=False):
    number: int
    at_ns: int
    report: Report
    takeover: str


class _Past(msgspec.Struct, gc=False):
    """The names and recent events of one client."""

    names: tuple[str, ...]
    """The client's identity comes first."""
    entries: tuple[_Entry, ...] = ()


class History:
    """Stores recent events. Times use the core's clock.

    Args:
        own: the name of this gateway.
    """

    def __init__(self, own: GatewayName) -> None:
        self._own = own
        self._number = 0
        self._events: deque[_Entry] = deque(maxlen=EVENTS_MAX)
        self._general: deque[_Entry] = deque(maxlen=_GENERAL_MAX)
        """The events that concern no single client, so that a large failover cannot displace its cause."""
        self._clients: OrderedDict[ClientId, _Past] = OrderedDict()
        """Ordered by each client's latest event, oldest first."""

    def __contains__(self, client: object) -> bool:
        return client in self._clients

    def note(self, report: Report, *, takeover: str, names: tuple[str, ...], now_ns: int) -> None:
        """Record an event.

        Args:
            takeover: the ID of the takeover that the event belongs to; empty for none.
            names: the names of the event's client, if they are known.
        """
        self._number += 1
        entry = _Entry(self._number, now_ns, report, takeover)
        self._events.append(entry)
        if report.client is None:
            self._general.append(entry)
            return
        past = self._clients.pop(report.client, None) or _Past(names)
        past.names = names or past.names
        past.entries = (*past.entries[1 - _EVENTS_A_CLIENT_MAX :], entry)
        self._clients[report.client] = past
        if len(self._clients) > CLIENTS_MAX:
            self._clients.popitem(last=False)

    def names_of(self, client: ClientId) -> tuple[str, ...]:
        """Return the identity, virtual IPs and outer address recorded for a client."""
        past = self._clients.get(client)
        return past.names if past is not None else ()

    def clients(self) -> tuple[ClientId, ...]:
        """Return the clients that have recorded events, the most recently affected last."""
        return tuple(self._clients)

    def of_client(self, client: ClientId, *, now_ns: int) -> tuple[Happening, ...]:
        """Return a client's events, oldest first."""
        past = self._clients.get(client)
        return tuple(self._tell(entry, now_ns) for entry in past.entries) if past is not None else ()

    def takeover_of(self, client: ClientId) -> str:
        """Return the ID of the takeover that a client's latest event belongs to; empty for none."""
        past = self._clients.get(client)
        return past.entries[-1].takeover if past is not None and past.entries else ""

    def served_since_ns(self, client: ClientId) -> int | None:
        """Return when this gateway began to serve a client; None if that event is no longer stored."""
        past = self._clients.get(client)
        if past is None:
            return None
        return next((e.at_ns for e in reversed(past.entries) if e.report.event in _BEGINNINGS), None)

    def since(self, number: int, *, now_ns: int, most: int = EVENTS_MAX) -> Iterator[Happening]:
        """Yield the latest events after event `number`, oldest first.

        A number that this instance has not reached comes from an earlier instance, and counts as 0. If
        not all events fit, up to half of the room goes to earlier ones that concern no single client.
        """
        if number > self._number:
            number = 0
        new = min(self._number - number, len(self._events), most)
        general = (entry for entry in islice(reversed(self._general), new // 2) if entry.number > number)
        chosen = {entry.number: entry for entry in general}
        for entry in reversed(self._events):
            if len(chosen) >= new:
                break
            chosen[entry.number] = entry
        for each in sorted(chosen):
            yield self._tell(chosen[each], now_ns)

    def _tell(self, entry: _Entry, now_ns: int) -> Happening:
        report = entry.report
        return Happening(
            number=entry.number,
            ago_s=round((now_ns - entry.at_ns) / 1e9, 3),
            event=report.event,
            own=self._own,
            gateway=report.gateway or "",
            client=report.client.hex() if report.client else "",
            identity=next(iter(self.names_of(report.client)), "") if report.client else "",
            detail=report.detail,
            count=report.count,
            takeover=entry.takeover,
        )
