"""The clients of service addresses that are here, and who has copies of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Protocol

from gossipsa.core.peers import Peers
from gossipsa.identifiers import ClientId, GatewayName, Holder, IpAddress
from gossipsa.replication.owned_record import OwnedRecord

_COUNT_NS = 2_000_000_000
"""Whoever watches the status asks more often than that."""
_COUNTED_AT_ONCE = 256
"""So few are counted anew each time: a rehearsal should go by what is, not by what was."""


class Copies(Protocol):
    """Where the records of our clients are."""

    def owned_at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        """Those that speak to an address."""

    def place_together(self, takers: Mapping[IpAddress, tuple[Holder, ...]]) -> None:
        """The first copies of the clients of each address belong to its takers, in their order."""

    def is_released(self, client: ClientId) -> bool:
        """True for one that was left to its replicas, as long as nobody is known to have it."""


Awaited = Callable[[], Iterable[tuple[IpAddress, tuple[Holder, ...], int]]]
"""Clients that are yet to be taken over here: to which address they speak, their replicas, and how many."""


class ServedClients:
    """Asks the records of our clients."""

    def __init__(self, copies: Copies, *, awaited: Awaited, peers: Peers) -> None:
        self._copies = copies
        self._awaited = awaited
        self._peers = peers
        self._counted: dict[IpAddress, tuple[int, int, Counter[str]]] = {}
        """When each address was, and what came of it."""

    def has_any(self, address: IpAddress) -> bool:
        """True if clients are served there."""
        return next(self._copies.owned_at(address), None) is not None

    def has_copies(self, address: IpAddress, name: GatewayName) -> bool:
        """True if a gateway could take all clients of an address now."""
        holder = self._peers.holder(name)
        if holder is None:
            return not self.has_any(address)
        return all(owned.could_be_taken_by(holder) for owned in self._copies.owned_at(address))

    def has_copies_of_awaited(self, address: IpAddress, name: GatewayName) -> bool:
        """The same of those that are yet to be taken over: only an owner can make further copies."""
        holder = self._peers.holder(name)
        return all(holder in replicas for at, replicas, _ in self._awaited() if at == address)

    def is_released(self, client: ClientId) -> bool:
        """True for one that we have let go, and that nobody is known to have."""
        return self._copies.is_released(client)

    def count(self, address: IpAddress, now_ns: int) -> tuple[int, Counter[str]]:
        """How many there are or are awaited, and of how many each gateway has a copy."""
        counted_ns, clients, kept = self._counted.get(address, (0, 0, Counter()))
        if clients <= _COUNTED_AT_ONCE or now_ns >= counted_ns + _COUNT_NS:
            clients, kept = self._count(address)
            self._counted[address] = (now_ns, clients, kept)
        return clients, kept

    def _count(self, address: IpAddress) -> tuple[int, Counter[str]]:
        served = tuple(self._copies.owned_at(address))
        clients = len(served)
        kept: Counter[str] = Counter(
            [holder.gateway for owned in served for holder in owned.copies if owned.could_be_taken_by(holder)]
        )
        for at, replicas, count in self._awaited():
            if at == address:
                clients += count
                for holder in replicas:
                    if self._peers.holder(holder.gateway) == holder:
                        kept[holder.gateway] += count
        return clients, kept
