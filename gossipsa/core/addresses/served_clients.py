"""The clients of service addresses that are here, and who has copies of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Protocol

import msgspec

from gossipsa.core.model.members import Members
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName, IpAddress

_COUNT_NS = 2_000_000_000
"""Whoever watches the status asks more often than that."""
_COUNTED_AT_ONCE = 256
"""So few are counted anew each time: a rehearsal should go by what is, not by what was."""


class Copies(Protocol):
    """Where the records of our clients are."""

    def owned_at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        """Those that speak to an address."""

    def place_together(self, takers: Mapping[IpAddress, tuple[GatewayInstance, ...]]) -> None:
        """The first copies of the clients of each address belong to its takers, in their order."""

    def is_released(self, client: ClientId) -> bool:
        """True for one that was left to its replicas, as long as nobody is known to have it."""


Awaited = Callable[[], Iterable[tuple[IpAddress, tuple[GatewayInstance, ...], int]]]
"""Clients that are yet to be taken over here: to which address they speak, their replicas, and how many."""


class AddressClientCount(msgspec.Struct):
    """Of one address."""

    clients: int
    """That are served there, or awaited."""
    kept: Counter[str]
    """Of how many of them each gateway has a copy."""


class AddressClients:
    """Asks the records of our clients."""

    def __init__(self, copies: Copies, *, awaited: Awaited, peers: Members) -> None:
        self._copies = copies
        self._awaited = awaited
        self._peers = peers
        self._counted_ns = 0
        self._counted: dict[IpAddress, AddressClientCount] = {}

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

    def count(self, addresses: Collection[IpAddress], now_ns: int) -> Mapping[IpAddress, AddressClientCount]:
        """Of each of these addresses."""
        is_recent = now_ns < self._counted_ns + _COUNT_NS and self._counted.keys() == set(addresses)
        if not is_recent or sum(each.clients for each in self._counted.values()) <= _COUNTED_AT_ONCE:
            self._counted_ns = now_ns
            self._counted = {address: self._count_served(address) for address in addresses}
            for address, replicas, clients in self._awaited() if addresses else ():
                if (count := self._counted.get(address)) is not None:
                    count.clients += clients
                    living = (each.gateway for each in replicas if self._peers.holder(each.gateway) == each)
                    count.kept.update(dict.fromkeys(living, clients))
        return self._counted

    def _count_served(self, address: IpAddress) -> AddressClientCount:
        served = tuple(self._copies.owned_at(address))
        takers = [each.gateway for owned in served for each in owned.copies if owned.could_be_taken_by(each)]
        return AddressClientCount(len(served), Counter(takers))
