"""Chooses this gateway's replicas, watches the owners that it stands by for, and keeps TCP open to both."""

from collections.abc import Callable

from gossipsa.core.mesh.contacts import Contacts
from gossipsa.core.mesh.mesh_port import MeshPort
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.shards import NOWHERE
from gossipsa.core.replication.placement import Placement
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.swim.swim import Swim
from gossipsa.identifiers import GatewayName
from gossipsa.plain_text import plural

_PRECONNECTED_MAX = 8
_INTERVAL_NS = 100_000_000
"""The time between routine placements, per live member: a placement costs more in a larger mesh."""
_DISTANCES_NS = 10_000_000_000
"""The minimum time between routine placements, which pick up changed round-trip times."""
_NEWS_INTERVAL_NS = 10_000_000
"""Replaces `_INTERVAL_NS` when a member has changed."""


class ReplicaSet:
    """Chooses replicas as the mesh changes, and prepares for the failure of the owners of stored copies.

    Args:
        copies: how many replicas a record should have.
        awaited: returns the gateways whose clients would fail over to this one with tickets.
    """

    def __init__(
        self,
        *,
        copies: int,
        placement: Placement,
        replicator: Replicator,
        store: RecordStore,
        swim: Swim,
        mesh: MeshView,
        port: MeshPort,
        contacts: Contacts,
        outbox: Outbox,
        awaited: Callable[[], tuple[GatewayName, ...]],
    ) -> None:
        self._copies = copies
        self._awaited = awaited
        self._placement = placement
        self._replicator = replicator
        self._store = store
        self._swim = swim
        self._mesh = mesh
        self._port = port
        self._contacts = contacts
        self._outbox = outbox
        self._replicas: tuple[GatewayName, ...] = ()
        self._watched: tuple[GatewayName, ...] = ()
        self._connected: tuple[GatewayName, ...] = ()
        self._members_changed = False
        self._is_due = False
        self._chosen_ns = 0

    def look_at(self, *names: GatewayName) -> None:
        """React to a change in these gateways.

        Replicas are chosen again at once if some are missing or one of these gateways holds our copies.
        Otherwise that waits for `choose_in_turn`, because in a large mesh some member is always changing.
        """
        if len(self._replicas) < self._copies or any(map(self._replicator.has_copies_at, names)):
            self.choose()
        else:
            self._is_due = True

    def choose_in_turn(self, *, now_ns: int) -> None:
        """Choose replicas again if the interval has passed. Called about once a second."""
        live = self._swim.live_count
        wait_ns = live * _NEWS_INTERVAL_NS if self._is_due else max(_DISTANCES_NS, live * _INTERVAL_NS)
        if now_ns >= self._chosen_ns + wait_ns:
            self._chosen_ns = now_ns
            self.choose()

    def choose(self) -> None:
        """Choose the replicas of all shards from the current membership."""
        self._is_due = False
        if self._port.is_silent:
            self._replicator.place(NOWHERE, alive=())
            return
        candidates = self._mesh.candidates()
        shards = self._placement.choose(candidates)
        moved = self._replicator.place(
            shards,
            alive=self._mesh.live_instances(),
            reserves=self._placement.reserves,
            draining=(candidate.instance for candidate in candidates if candidate.draining),
        )
        if moved:
            names = sorted({replica.gateway for replicas in shards for replica in replicas})
            self._swim.check_streams(names)
            self._replicas = tuple(names)
            self._outbox.report(
                "replicas-chosen",
                detail=f"replicas changed for {plural(moved, 'shard')}; now: {', '.join(names)}",
            )

    def members_changed(self) -> None:
        """Note that a member joined, left or changed its endpoint."""
        self._members_changed = True

    def finish(self, *, now_ns: int) -> None:
        """End a run: have SWIM probe the owners frequently, and open TCP connections before they are
        needed."""
        awaited = self._awaited()
        owners = tuple(dict.fromkeys((*self._store.owners(), *awaited)))
        if owners != self._watched:
            self._watched = owners
            self._swim.watch(owners)
        partners = (*self._replicas, *owners)
        if self._members_changed or partners != self._connected:
            self._members_changed, self._connected = False, partners
            if awaited:
                # A client with a ticket has no traffic while other gateways are consulted about it, so
                # connect to the nearest ones in advance.
                others = (name for name in self._mesh.live() if name != self._swim.name)
                nearest = sorted(others, key=self._mesh.round_trip_ns)
                partners = (*partners, *nearest[:_PRECONNECTED_MAX])
            self._contacts.open_streams(partners, endpoint_of=self._port.endpoint_of, outbox=self._outbox)
            self._contacts.members_changed(now_ns=now_ns)
