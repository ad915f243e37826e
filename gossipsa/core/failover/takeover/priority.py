"""The order of takeovers: which replica goes first, and which client.

`TakeoverPriority` orders the replicas. The live replica nearest to the owner goes first, and each later one
waits for those before it (rule R4). Clients of a service address go to the gateway that holds the address.
Most of them cannot be reached from any other address, so a redirect from elsewhere would only delay them.

`PendingTakeovers` holds one dead gateway's clients until their takeovers begin. Clients with the same
replicas wait as a group, for as long as a nearer replica makes progress. Replicas that are close to each
other share a large group, which with two replicas halves the wait of the last client.

`InstallQueue` orders the takeovers that have begun. The most recently active client goes first, because its
user notices the outage, while an idle client may not.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator
from itertools import count

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.members import drops_traffic, is_running
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress

SHARED_MIN = 256
"""Replicas share a group of clients only above this size. One replica handles a smaller group as quickly."""
_ORDERED_AT_ONCE = 2_048
"""Clients ordered in one slice, about 3 ms of work."""
_DONE = object()
_MS = 1_000_000
_TURN_MARGIN_NS = 250 * _MS
_TURN_JITTER_NS = 50 * _MS
_ELSEWHERE_NS = 10_000 * _MS
"""How long a client is left to another gateway that holds its service address, or is about to."""
FORMER_OWNER_WAIT_NS = _ELSEWHERE_NS + 2_000 * _MS
"""A former owner waits longer than the replicas, which have lanes and need no rekey first."""
_NEAR_NS = 20 * _MS
"""Replicas within this round-trip time may share clients, which notice no difference between them."""
_BUSY_NS = 500 * _MS
"""For this long after a claim, the claimant is expected to continue with the owner's other clients."""
_BUSY_WITH_MANY_NS = 3_000 * _MS
"""Replaces `_BUSY_NS` for an owner with many clients. The claimant is slower then, and duplicate redirects
would slow it further."""
_PROGRESS_NS = 20_000 * _MS
"""A standby that has gained none of its claimed clients for this long is stuck."""


class TakeoverPriority(FailoverComponent):
    """Computes how long this gateway waits for the replicas that come before it."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._random = shared.random
        self._busy_until_ns: dict[tuple[GatewayName, GatewayName], int] = {}
        """By owner and claimant: until when the claimant's next claim is expected."""
        self._left: dict[GatewayName, tuple[int, int]] = {}
        """By dead owner: how many of its clients had no new owner yet, and when that number last fell."""

    def sharing(self, replicas: tuple[GatewayInstance, ...], address: IpAddress) -> list[GatewayInstance]:
        """Return the replicas that may share a large group of clients. Empty if a service address decides."""
        if self._advertised_addresses.is_address_here(address) is not None:
            return []
        return [
            replica
            for replica in replicas
            if replica == self._me
            or (is_running(self._peers, replica) and self._peers.round_trip_ns(replica.gateway) <= _NEAR_NS)
            if not drops_traffic(self._peers, replica.gateway)
        ]

    def wait_ns(self, replicas: tuple[GatewayInstance, ...], address: IpAddress) -> int:
        """Return how long to leave clients to nearer replicas, or 0 if it is this gateway's turn.

        Args:
            address: the gateway address to which the clients are connected.
        """
        is_here = self._advertised_addresses.is_address_here(address)
        if is_here is not None:
            return 0 if is_here else _ELSEWHERE_NS
        wait_ns = 0
        for replica in self._nearer(replicas):
            jitter_ns = self._random.randrange(_TURN_JITTER_NS)
            wait_ns += 2 * self._peers.round_trip_ns(replica.gateway) + _TURN_MARGIN_NS + jitter_ns
        return wait_ns

    def is_to_entrust(self, copy: PackedRecord) -> bool:
        """True if waiting is useless, because the address's holder first needs our copy (custody.py)."""
        return self._advertised_addresses.is_held_without_copies(copy.address, copy.replicas)

    def former_owner_wait_ns(self, address: IpAddress) -> int:
        """Return how long to leave a released client to its replicas, or 0 if its service address is back."""
        return 0 if self._advertised_addresses.is_address_here(address) else FORMER_OWNER_WAIT_NS

    def is_left_to_replicas(self, copy: PackedRecord) -> bool:
        """True for the copy of a client released here, if a replica is live and the address is not back.

        That replica either has yet to reach the client or knows that the record is obsolete.
        """
        if copy.owner != self._me.gateway or self._advertised_addresses.is_address_here(copy.address):
            return False
        if self.is_back_at(copy.epoch, copy.address):
            return False
        return any(is_running(self._peers, each) for each in copy.replicas)

    def is_back_at(self, epoch: Epoch, address: IpAddress) -> bool:
        """True if an earlier instance served a client at our own address, which the client's NAT lets in."""
        return epoch.boot != self._me.boot and address in self._advertised_addresses.local

    def claimed(self, owner: GatewayName, *, by: GatewayName, now_ns: int) -> None:
        """Record that the gateway `by` is working through the clients of `owner`."""
        left = self._store.count_of(owner)
        self._left[owner] = (left, now_ns - _PROGRESS_NS)
        busy_ns = _BUSY_WITH_MANY_NS if left > SHARED_MIN else _BUSY_NS
        self._busy_until_ns[owner, by] = max(now_ns + busy_ns, self._busy_until_ns.get((owner, by), 0))

    def is_progressing(self, owner: GatewayName, *, now_ns: int) -> bool:
        """True if an owner has many clients left, and other gateways have recently taken some over."""
        left = self._store.count_of(owner)
        before, changed_ns = self._left.get(owner, (left, now_ns - _PROGRESS_NS))
        if left < before:
            _, changed_ns = self._left[owner] = (left, now_ns)
        return left > SHARED_MIN and now_ns - changed_ns < _PROGRESS_NS

    def nearer_at_work_until_ns(self, owner: GatewayName, replicas: tuple[GatewayInstance, ...]) -> int:
        """Return until when nearer replicas count as busy with this owner's clients, or 0 if none was."""
        nearer = self._nearer(replicas)
        return max((self._busy_until_ns.get((owner, replica.gateway), 0) for replica in nearer), default=0)

    def _nearer(self, replicas: tuple[GatewayInstance, ...]) -> list[GatewayInstance]:
        nearer = []
        for replica in replicas:
            if replica == self._me:
                break
            if is_running(self._peers, replica):
                nearer.append(replica)
        return nearer


type Sift = Callable[[GatewayName, list[ClientId]], list[ClientId]]
type _GroupKey = tuple[int, int]
"""The `id()` of a record's replicas and of its address. Records share these two objects, and comparing them
by value would dominate the run time."""


class _Group:
    """Clients whose turn comes at the same time."""

    __slots__ = ("clients", "due_ns", "is_sifted", "replicas")

    def __init__(self, due_ns: int, replicas: tuple[GatewayInstance, ...] = ()) -> None:
        self.due_ns = due_ns
        self.is_sifted = False
        self.replicas = replicas
        """The replicas in takeover order. Empty if this gateway need not wait."""
        self.clients: list[ClientId] = []
        """Sorted by activity, the most recently active last."""


class PendingTakeovers:
    """One dead gateway's clients whose takeovers have not begun.

    Clients that need not wait for another replica go first. Within each group, the most recently active
    client goes first.
    """

    def __init__(self, owner: GatewayName, *, store: RecordStore, priority: TakeoverPriority) -> None:
        self._owner = owner
        self._store = store
        self._priority = priority
        self._clients: dict[ClientId, None] = {}
        self._groups: list[_Group] = []
        self._is_in_order = True
        self._ordering: Iterator[None] | None = None
        """The unfinished `_build_groups`, which each `take` advances by one slice."""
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

    def withdraw(self, choose: Callable[[Container[ClientId]], Iterable[ClientId]]) -> None:
        """Remove the clients that `choose` selects, whether or not their turn has come."""
        for client in choose(self._clients):
            del self._clients[client]
        if not self._clients:
            self._groups, self._ordering = [], None

    def sift_again(self) -> None:
        for group in self._groups:
            group.is_sifted = False

    def reorder(self) -> None:
        """Have the next `take` recompute the order, for example because a nearer replica has failed."""
        self._is_in_order = False

    def next_due_ns(self) -> int | None:
        """Return when `take` next has work. The time may be in the past."""
        if not self._is_in_order or self._ordering is not None:
            return 0 if self._clients else None
        return min((group.due_ns for group in self._groups), default=None)

    def take(self, at_most: int, *, sift: Sift | None = None, now_ns: int) -> Iterator[ClientId]:
        """Remove and yield up to `at_most` clients whose turn has come.

        Args:
            sift: is first offered all such clients, in order, and returns those that it does not take itself.
        """
        self._now_ns = now_ns
        if not self._is_in_order:
            self._is_in_order, self._groups = True, []
            self._ordering = self._build_groups()
        if self._ordering is not None and next(self._ordering, _DONE) is _DONE:
            self._ordering = None
        for group in self._groups:
            if group.replicas and now_ns >= group.due_ns:
                group.due_ns = max(
                    group.due_ns, self._priority.nearer_at_work_until_ns(self._owner, group.replicas)
                )
            if sift and now_ns >= group.due_ns and not group.is_sifted:
                due = [*filter(self._clients.__contains__, reversed(group.clients))]
                group.clients, group.is_sifted = sift(self._owner, due)[::-1], True
                for client in set(due).difference(group.clients):
                    del self._clients[client]
            while now_ns >= group.due_ns and group.clients and at_most > 0:
                client = group.clients.pop()
                if client not in self._clients:
                    continue
                del self._clients[client]
                copy = self._store.peek(client)
                if copy is not None and copy.owner == self._owner:
                    at_most -= 1
                    yield client
        if self._ordering is None:
            self._groups = [group for group in self._groups if group.clients]

    def _build_groups(self) -> Iterator[None]:
        """Sort the clients by activity, and group them. Yields between slices to let other work run."""
        activities: dict[ClientId, int] = {}
        counts: Counter[_GroupKey] = Counter()
        clients = tuple(self._clients)
        for start in range(0, len(clients), _ORDERED_AT_ONCE):
            if start:
                yield
            for client, copy in self._still_stored(clients[start : start + _ORDERED_AT_ONCE]):
                activities[client] = copy.activity
                counts[id(copy.replicas), id(copy.address)] += 1
        ordered = sorted(filter(self._clients.__contains__, activities), key=activities.__getitem__)
        self._clients = dict.fromkeys(ordered)
        ours = _Group(self._now_ns)
        self._groups.append(ours)
        groups: dict[_GroupKey, list[_Group]] = {}
        for end in range(len(ordered), 0, -_ORDERED_AT_ONCE):
            if len(ordered) > _ORDERED_AT_ONCE:
                yield
            further: dict[_Group, list[ClientId]] = {}
            for client, copy in self._still_stored(ordered[max(0, end - _ORDERED_AT_ONCE) : end]):
                key = id(copy.replicas), id(copy.address)
                shares = groups.get(key)
                if shares is None:
                    shares = groups[key] = self._shares(copy, counts[key], ours, self._now_ns)
                    self._groups += [group for group in shares if group is not ours]
                further.setdefault(shares[copy.share % len(shares)], []).append(client)
            for group, less_active in further.items():
                group.clients[:0] = less_active
                group.is_sifted = False

    def _still_stored(self, clients: Iterable[ClientId]) -> Iterator[tuple[ClientId, PackedRecord]]:
        """Yield the clients whose copies still name this owner, and forget the others."""
        for client in clients:
            copy = self._store.peek(client)
            if copy is not None and copy.owner == self._owner:
                yield client, copy
            else:
                self._clients.pop(client, None)

    def _shares(self, copy: PackedRecord, clients: int, ours: _Group, now_ns: int) -> list[_Group]:
        """Return the groups for clients with the replicas and address of `copy`.

        There is one group for each sharing replica if the number of `clients` is large, and otherwise one.
        """
        replicas, address = copy.replicas, copy.address
        if self._priority.is_to_entrust(copy):
            return [ours]
        sharing = self._priority.sharing(replicas, address) if clients > SHARED_MIN else []
        shares = []
        for order in [tuple(dict.fromkeys((first, *replicas))) for first in sharing] or [replicas]:
            wait_ns = self._priority.wait_ns(order, address)
            shares.append(_Group(now_ns + wait_ns, order) if wait_ns else ours)
        return shares


class InstallQueue:
    """A priority queue of clients, the most recently active first. Ties are served in insertion order."""

    def __init__(self) -> None:
        self._waiting: dict[ClientId, int] = {}
        """The serial number of each client's valid heap entry. Other entries are stale."""
        self._heap: list[tuple[int, int, ClientId]] = []
        self._numbers = count()

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, client: ClientId, *, activity: int) -> None:
        """Queue a client, or change its priority. A higher `activity` is more recent."""
        number = next(self._numbers)
        self._waiting[client] = number
        heapq.heappush(self._heap, (-activity, number, client))

    def discard(self, client: ClientId) -> None:
        """Remove a client if it is queued."""
        self._waiting.pop(client, None)
        if len(self._heap) > 2 * len(self._waiting):
            # Compact the heap once stale entries outnumber valid ones.
            self._heap = [entry for entry in self._heap if self._waiting.get(entry[2]) == entry[1]]
            heapq.heapify(self._heap)

    def first(self) -> ClientId | None:
        """Return the next client without removing it, or None if the queue is empty."""
        while self._heap:
            _, number, client = self._heap[0]
            if self._waiting.get(client) == number:
                return client
            heapq.heappop(self._heap)
        return None
