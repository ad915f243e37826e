"""Where clients can be called besides the address that their records name: they knocked from there.

A knock adds an address, and replaces none. It is noted only for a client whose copy is here, and ends a
minute after the last one. Of a client with as many as it may have, a further one is refused, so that nobody
drives out the true one by inventing others. Who is called, answers under the client's keys or not at all: a
false knock moves nobody.

Clients of our own are told who would take them over.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable

from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import Input
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, encode_answer
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId, Endpoint, IpAddress

DOORS_MAX = 4
"""Of one client."""
OPEN_NS = 65_000_000_000
"""After a knock: clients knock every 20 s, and two in a row may get lost."""

_ASKING_NS = 200_000_000_000
"""After a question: helpers ask every minute."""


class PinholeKeepaliveReceived(Input, frozen=True):
    """A client's helper keeps a way open from a gateway, or asks from which ones it should."""

    source: Endpoint
    destination: Endpoint
    knock: PinholeKeepalive


class NatPinholes:
    """The doors of all clients whose copies are here.

    Args:
        takers: from which addresses an own client would be called if we died.
    """

    def __init__(
        self,
        *,
        store: RecordStore,
        replicator: Replicator,
        takers: Callable[[OwnedRecord], Iterable[IpAddress]],
        outbox: Outbox,
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._takers = takers
        self._outbox = outbox
        self._pinholes: OrderedDict[ClientId, dict[Endpoint, int]] = OrderedDict()
        """When each was last knocked from. Who knocked last is last."""
        self._own: OrderedDict[ClientId, int] = OrderedDict()
        """Own clients whose helpers run, and when they last asked; the last one is last."""

    def __len__(self) -> int:
        """Clients that have any."""
        return len(self._pinholes)

    def is_kept_open(self, client: ClientId) -> bool:
        """True for an own client beside which a helper runs: whoever takes it over can reach it."""
        return client in self._own

    def has_any(self, client: ClientId) -> bool:
        """True for another gateway's client that keeps a pinhole open for us."""
        return client in self._pinholes

    def of(self, client: ClientId, *, now_ns: int) -> tuple[Endpoint, ...]:
        """Those that are open, the oldest first."""
        known = self._pinholes.get(client, {})
        return tuple(door for door, knocked_ns in known.items() if now_ns < knocked_ns + OPEN_NS)

    def seen_at(self, client: ClientId, known: Endpoint, *, now_ns: int) -> Endpoint:
        """Where we are likely to hear a client: many NATs give it another port towards every gateway, and few
        another address. Who knocks in its name from behind the same NAT changes nothing."""
        beside = [door for door in self.of(client, now_ns=now_ns) if door.address == known.address]
        return beside[0] if len(beside) == 1 else known

    def hear(self, event: PinholeKeepaliveReceived, *, now_ns: int) -> ClientId | None:
        """Returns the client if it can be reached at one more address since a moment."""
        record = self._store.of_ike_sa(event.knock.spis)
        if record is None:
            self._answer(event, now_ns)
            return None
        open_doors = self.of(record.client, now_ns=now_ns)
        is_new = event.source not in open_doors
        if is_new and len(open_doors) >= DOORS_MAX:
            return None
        known = self._pinholes.pop(record.client, {})
        self._pinholes[record.client] = {door: known[door] for door in open_doors} | {event.source: now_ns}
        return record.client if is_new else None

    def forget_closed(self, *, now_ns: int) -> None:
        """Called about each second."""
        while self._pinholes:
            client, doors = next(iter(self._pinholes.items()))
            if now_ns < max(doors.values()) + OPEN_NS:
                break
            del self._pinholes[client]
        while self._own:
            client, asked_ns = next(iter(self._own.items()))
            if now_ns < asked_ns + _ASKING_NS:
                break
            del self._own[client]

    def _answer(self, event: PinholeKeepaliveReceived, now_ns: int) -> None:
        client = self._replicator.index.with_inbound_spi(event.knock.esp_spi)
        owned = self._replicator.get(client) if client is not None else None
        if client is None or owned is None or owned.record.state.ike_sa.spis != event.knock.spis:
            return
        self._own[client] = now_ns
        self._own.move_to_end(client)
        version = event.source.address.version
        addresses = [address for address in self._takers(owned) if address.version == version]
        answer = encode_answer(event.knock, addresses)
        self._outbox.do(SendIke(source=event.destination, destination=event.source, data=answer))
