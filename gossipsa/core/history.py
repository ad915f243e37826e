"""What was reported lately: the latest events of this gateway, and the latest of each client.

Bounded in both: an operator asks what happened just now, and to whom. The events file has everything.
"""

from __future__ import annotations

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

_BEGINNINGS = frozenset({"client-connected", "client-activated"})
"""From the last one of these on a client has been served here."""


class _Entry(msgspec.Struct, frozen=True, gc=False):
    number: int
    at_ns: int
    report: Report
    takeover: str


class _Past(msgspec.Struct, gc=False):
    """What is remembered of one client."""

    names: tuple[str, ...]
    """Its identity comes first."""
    entries: tuple[_Entry, ...] = ()


class History:
    """Remembers reports. Times are of the core's clock.

    Args:
        own: the name of this gateway.
    """

    def __init__(self, own: GatewayName) -> None:
        self._own = own
        self._number = 0
        self._events: deque[_Entry] = deque(maxlen=EVENTS_MAX)
        self._clients: OrderedDict[ClientId, _Past] = OrderedDict()
        """Whom something happened to last comes last."""

    def __contains__(self, client: object) -> bool:
        return client in self._clients

    def note(self, report: Report, *, takeover: str, names: tuple[str, ...], now_ns: int) -> None:
        """Something was reported.

        Args:
            takeover: to which takeover it belongs, if to any.
            names: of the client that it is about, if they are known.
        """
        self._number += 1
        entry = _Entry(self._number, now_ns, report, takeover)
        self._events.append(entry)
        if report.client is None:
            return
        past = self._clients.pop(report.client, None) or _Past(names)
        past.names = names or past.names
        past.entries = (*past.entries[1 - _EVENTS_A_CLIENT_MAX :], entry)
        self._clients[report.client] = past
        if len(self._clients) > CLIENTS_MAX:
            self._clients.popitem(last=False)

    def names_of(self, client: ClientId) -> tuple[str, ...]:
        """Identity, virtual addresses and address of a client to which something happened."""
        past = self._clients.get(client)
        return past.names if past is not None else ()

    def clients(self) -> tuple[ClientId, ...]:
        """All to whom something happened that is remembered, the latest last."""
        return tuple(self._clients)

    def of_client(self, client: ClientId, *, now_ns: int) -> tuple[Happening, ...]:
        """What happened to a client, the oldest first."""
        past = self._clients.get(client)
        return tuple(self._tell(entry, now_ns) for entry in past.entries) if past is not None else ()

    def takeover_of(self, client: ClientId) -> str:
        """The takeover to which the last thing belongs that happened to a client."""
        past = self._clients.get(client)
        return past.entries[-1].takeover if past is not None and past.entries else ""

    def served_since_ns(self, client: ClientId) -> int | None:
        """When a client that is served here came; None if that is forgotten."""
        past = self._clients.get(client)
        if past is None:
            return None
        return next((e.at_ns for e in reversed(past.entries) if e.report.event in _BEGINNINGS), None)

    def since(self, number: int, *, now_ns: int, most: int = EVENTS_MAX) -> Iterator[Happening]:
        """The latest events after one that is known, the oldest first. `number` may be of an earlier boot."""
        if number > self._number:
            number = 0
        new = min(self._number - number, len(self._events), most)
        for entry in islice(self._events, len(self._events) - new, None):
            yield self._tell(entry, now_ns)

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
