"""Keeps the route generation of a reconnected client above that of its earlier connection.

A route's generation rises with the client's epoch, and routers prefer the highest generation. A client that
reconnects starts again at epoch 1, so a dead gateway's route for its earlier connection would win until the
routers' hold timers expire. The owner therefore adds an offset, which is replicated with the record.

A site that has lost only its provider keeps its routes for as long as that lasts, and its virtual IPs may go
to other users. So a new client also starts above all earlier holders of its service address.
"""

from collections import OrderedDict
from collections.abc import Iterable

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import RouteClient
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.peer_index import peer_keys

REMEMBERED_NS = 600_000_000_000
"""How long after a move a former owner's route may still exist. BGP hold times are 90 to 240 s."""
REMEMBERED_MAX = 65_536


def route_of(record: ClientRecord) -> RouteClient:
    """Return the effect that brings the routes of an owned client up to date."""
    return RouteClient(
        client=record.client, state=record.state, present=True, generation=record.route_generation
    )


class RouteGenerations(FailoverComponent):
    """Raises the route generations of owned clients."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._recent: OrderedDict[bytes, tuple[int, int]] = OrderedDict()
        """Generation and time of recent moves by peer key, oldest first. They outlive the records."""

    def note(self, record: ClientRecord, *, now_ns: int) -> None:
        """Remember the generation of a record that has a new epoch."""
        generation = record.route_generation
        if generation <= 1:
            return
        for key in peer_keys(record.state):
            if generation > self._remembered(key, now_ns):
                self._recent[key] = (generation, now_ns)
                self._recent.move_to_end(key)
        while self._recent and (
            len(self._recent) > REMEMBERED_MAX
            or now_ns - next(iter(self._recent.values()))[1] > REMEMBERED_NS
        ):
            self._recent.popitem(last=False)

    def supersede(self, context: ClientContext, others: Iterable[ClientRecord], *, now_ns: int) -> None:
        """Make an owned client's routes win over those of the same peer's other connections.

        Args:
            others: records of those connections that other gateways own.
        """
        # Matching a remembered generation is enough: every former owner's route has a lower one.
        generations = [
            self._remembered(key, now_ns) for key in self._replicator.index.peer_keys_of(context.client)
        ]
        generations += [other.route_generation + 1 for other in others]
        if context.record.epoch.counter == 1:
            generations.append(self._advertised_addresses.route_floor(context.ike_sa.local.address))
        self.raise_to(context, max(generations, default=0))
        self.note(context.record, now_ns=now_ns)

    def raise_to(self, context: ClientContext, generation: int) -> None:
        """Give an owned client at least this route generation."""
        if self._replicator.raise_route_generation(context.client, generation):
            self._outbox.do(route_of(context.record))

    def _remembered(self, key: bytes, now_ns: int) -> int:
        generation, since_ns = self._recent.get(key, (0, now_ns))
        return generation if now_ns - since_ns <= REMEMBERED_NS else 0
