"""In which order the replicas of a dead gateway's clients begin with them.

`TakeoverPriority`: of the replicas that live, the nearest to the client's gateway takes over (rule R4).
Clients of a service address are taken over with it. Most of them hear nobody else, and to call them from
elsewhere would only keep them from the gateway that has their address.

`PendingTakeovers`: the clients of one dead gateway with which nothing has been done here. Those with the same
replicas wait together, however many they are: a replica before us that is at work goes on with all of them.
Of very many clients each replica has a share, if they are near each other: the last client waits half as
long.

`InstallQueue`: those that have begun; who was active last comes first. Of a client that sends, somebody
notices that nothing comes back; one that sleeps may sleep on.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import count

from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName, IpAddress

SHARED_MIN = 256
"""Fewer clients are with the nearest replica as soon as with several."""
_ORDERED_AT_ONCE = 2_048
"""Some 3 ms of work."""
_DONE = object()
_MS = 1_000_000
_TURN_MARGIN_NS = 250 * _MS
_TURN_JITTER_NS = 50 * _MS
_ELSEWHERE_NS = 10_000 * _MS
"""So long a client is left to the gateway that has its address, or is about to take it."""
_AFTER_REPLICAS_NS = 2_000 * _MS
"""A former owner waits this much longer than the replicas, which have lanes and need no rekey first."""
_NEAR_NS = 20 * _MS
"""Clients notice no difference between gateways that are so near each other."""
_AT_WORK_NS = 500 * _MS
"""Who claimed one of a gateway's clients so lately goes on with the others."""
_AT_WORK_WITH_MANY_NS = 3_000 * _MS
"""The same if it has very many to take: it is slow, and two that call the same clients are slower."""


class TakeoverPriority(FailoverComponent):
    """The order in which replicas of a record begin, and how long one waits for those before it."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._random = shared.random
        self._at_work_until_ns: dict[tuple[GatewayName, GatewayName], int] = {}
        """By owner and claimer, until when the next claim is expected."""

    def sharing(self, replicas: tuple[GatewayInstance, ...], address: IpAddress) -> list[GatewayInstance]:
        """Which of them may divide very many clients among themselves; nobody, if the address decides."""
        if self._advertised_addresses.is_address_here(address) is not None:
            return []
        return [
            holder
            for holder in replicas
            if holder == self._me
            or (self._is_there(holder) and self._peers.round_trip_ns(holder.gateway) <= _NEAR_NS)
        ]

    def wait_ns(self, replicas: tuple[GatewayInstance, ...], address: IpAddress) -> int:
        """How long to leave clients to nearer replicas; 0 if it is our turn.

        Args:
            address: to which they speak.
        """
        is_here = self._advertised_addresses.is_address_here(address)
        if is_here is not None:
            return 0 if is_here else _ELSEWHERE_NS
        wait_ns = 0
        for holder in self._nearer(replicas):
            jitter_ns = self._random.randrange(_TURN_JITTER_NS)
            wait_ns += 2 * self._peers.round_trip_ns(holder.gateway) + _TURN_MARGIN_NS + jitter_ns
        return wait_ns

    def former_owner_wait_ns(self, address: IpAddress) -> int:
        """How long to leave a client that we released to its replicas; 0 if its service address is back."""
        return (
            0 if self._advertised_addresses.is_address_here(address) else _ELSEWHERE_NS + _AFTER_REPLICAS_NS
        )

    def is_left_to_replicas(self, kept: PackedRecord) -> bool:
        """True for the copy of a client that we released, if a replica lives and the address is not back.

        That replica either has yet to reach the client or knows that the record is obsolete.
        """
        if kept.owner != self._me.gateway or self._advertised_addresses.is_address_here(kept.address):
            return False
        return any(map(self._is_there, kept.replicas))

    def claimed(self, owner: GatewayName, *, by: GatewayName, now_ns: int) -> None:
        """Another gateway is at a client of a dead one."""
        at_work_ns = _AT_WORK_WITH_MANY_NS if self._store.count_of(owner) > SHARED_MIN else _AT_WORK_NS
        self._at_work_until_ns[owner, by] = max(
            now_ns + at_work_ns, self._at_work_until_ns.get((owner, by), 0)
        )

    def nearer_at_work_until_ns(self, owner: GatewayName, replicas: tuple[GatewayInstance, ...]) -> int:
        """How long replicas before us are likely to be at the clients of a dead gateway; 0 if none is."""
        nearer = self._nearer(replicas)
        return max((self._at_work_until_ns.get((owner, holder.gateway), 0) for holder in nearer), default=0)

    def _nearer(self, replicas: tuple[GatewayInstance, ...]) -> list[GatewayInstance]:
        nearer = []
        for holder in replicas:
            if holder == self._me:
                break
            if self._is_there(holder):
                nearer.append(holder)
        return nearer

    def _is_there(self, holder: GatewayInstance) -> bool:
        return self._peers.is_live(holder.gateway) and self._peers.holder(holder.gateway) == holder


_Alike = tuple[int, int]
"""The identities of a record's replicas and address. Records share these two objects: to compare them by
value would take most of the time."""


class _Line:
    """Clients whose turn comes together."""

    __slots__ = ("clients", "due_ns", "replicas")

    def __init__(self, due_ns: int, replicas: tuple[GatewayInstance, ...] = ()) -> None:
        self.due_ns = due_ns
        self.replicas = replicas
        """In whose order they are taken, if some of those come before us."""
        self.clients: list[ClientId] = []
        """The most active one last."""


class PendingTakeovers:
    """Says with which clients to begin: with ours first, and always with the most active ones."""

    def __init__(self, owner: GatewayName, *, store: RecordStore, turns: TakeoverPriority) -> None:
        self._owner = owner
        self._store = store
        self._priority = turns
        self._clients: dict[ClientId, None] = {}
        self._lines: list[_Line] = []
        self._is_in_order = True
        self._ordering: Iterator[None] | None = None
        """What is left to do of putting very many in order."""
        self._now_ns = 0

    def __len__(self) -> int:
        return len(self._clients)

    def __contains__(self, client: object) -> bool:
        return client in self._clients

    def __iter__(self) -> Iterator[ClientId]:
        return iter(self._clients)

    def add(self, clients: Iterable[ClientId]) -> None:
        self._clients.update(dict.fromkeys(clients))
        self._is_in_order = False

    def order_anew(self) -> None:
        """Who was before us may be gone."""
        self._is_in_order = False

    def next_due_ns(self) -> int | None:
        """When there is somebody to begin with; may lie in the past."""
        if not self._is_in_order or self._ordering is not None:
            return 0 if self._clients else None
        return min((line.due_ns for line in self._lines), default=None)

    def take(self, at_most: int, *, now_ns: int) -> Iterator[ClientId]:
        """Those whose turn it is, so many of them."""
        self._now_ns = now_ns
        if not self._is_in_order:
            self._is_in_order, self._lines = True, []
            self._ordering = self._put_in_order()
        if self._ordering is not None and next(self._ordering, _DONE) is _DONE:
            self._ordering = None
        for line in self._lines:
            if line.replicas and now_ns >= line.due_ns:
                line.due_ns = max(
                    line.due_ns, self._priority.nearer_at_work_until_ns(self._owner, line.replicas)
                )
            while now_ns >= line.due_ns and line.clients and at_most > 0:
                client = line.clients.pop()
                del self._clients[client]
                kept = self._store.peek(client)
                if kept is not None and kept.owner == self._owner:
                    at_most -= 1
                    yield client
        if self._ordering is None:
            self._lines = [line for line in self._lines if line.clients]

    def _put_in_order(self) -> Iterator[None]:
        """Makes the lines, the most active clients first. Yields whenever others are to have their turn."""
        activities: dict[ClientId, int] = {}
        counts: Counter[_Alike] = Counter()
        clients = tuple(self._clients)
        for start in range(0, len(clients), _ORDERED_AT_ONCE):
            if start:
                yield
            for client, kept in self._still_kept(clients[start : start + _ORDERED_AT_ONCE]):
                activities[client] = kept.activity
                counts[id(kept.replicas), id(kept.address)] += 1
        ordered = sorted(activities, key=activities.__getitem__)
        self._clients = dict.fromkeys(ordered)
        ours = _Line(self._now_ns)
        self._lines.append(ours)
        lines: dict[_Alike, list[_Line]] = {}
        for end in range(len(ordered), 0, -_ORDERED_AT_ONCE):
            if len(ordered) > _ORDERED_AT_ONCE:
                yield
            further: dict[_Line, list[ClientId]] = {}
            for client, kept in self._still_kept(ordered[max(0, end - _ORDERED_AT_ONCE) : end]):
                alike = id(kept.replicas), id(kept.address)
                shares = lines.get(alike)
                if shares is None:
                    shares = lines[alike] = self._shares(kept, counts[alike], ours, self._now_ns)
                    self._lines += [line for line in shares if line is not ours]
                further.setdefault(shares[kept.share % len(shares)], []).append(client)
            for line, less_active in further.items():
                line.clients[:0] = less_active

    def _still_kept(self, clients: Iterable[ClientId]) -> Iterator[tuple[ClientId, PackedRecord]]:
        """The others are forgotten."""
        for client in clients:
            kept = self._store.peek(client)
            if kept is not None and kept.owner == self._owner:
                yield client, kept
            else:
                del self._clients[client]

    def _shares(self, kept: PackedRecord, clients: int, ours: _Line, now_ns: int) -> list[_Line]:
        """The lines of clients like this one, so many of them: one, or one a replica."""
        replicas, address = kept.replicas, kept.address
        sharing = self._priority.sharing(replicas, address) if clients > SHARED_MIN else []
        shares = []
        for order in [tuple(dict.fromkeys((first, *replicas))) for first in sharing] or [replicas]:
            wait_ns = self._priority.wait_ns(order, address)
            shares.append(_Line(now_ns + wait_ns, order) if wait_ns else ours)
        return shares


class InstallQueue:
    """A priority queue; equals come in the order in which they were added."""

    def __init__(self) -> None:
        self._waiting: dict[ClientId, int] = {}
        """By client, which entry of the heap counts."""
        self._heap: list[tuple[int, int, ClientId]] = []
        self._numbers = count()

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, client: ClientId, *, activity: int) -> None:
        """The client waits, from now on with this activity: higher is more recent."""
        number = next(self._numbers)
        self._waiting[client] = number
        heapq.heappush(self._heap, (-activity, number, client))

    def discard(self, client: ClientId) -> None:
        """The client does not wait, or no longer."""
        self._waiting.pop(client, None)
        if len(self._heap) > 2 * len(self._waiting):
            # No more room for what is gone than for what waits.
            self._heap = [entry for entry in self._heap if self._waiting.get(entry[2]) == entry[1]]
            heapq.heapify(self._heap)

    def first(self) -> ClientId | None:
        """Who is next, and stays until it is discarded; None if nobody waits."""
        while self._heap:
            _, number, client = self._heap[0]
            if self._waiting.get(client) == number:
                return client
            heapq.heappop(self._heap)
        return None
