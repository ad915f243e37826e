"""The clients of service addresses that are here, and who has copies of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Protocol

from gossipsa.core.peers import Peers
from gossipsa.identifiers import ClientId, GatewayName, Holder, IpAddress
from gossipsa.replication.messages import RecordVersion
from gossipsa.replication.owned_record import OwnedRecord

_COUNT_NS = 2_000_000_000
"""Whoever watches the status asks more often than that."""
_COUNTED_AT_ONCE = 256
"""So few are counted anew each time: a rehearsal should go by what is, not by what was."""


class Copies(Protocol):
    """Where the records of our clients are."""

    def owned(self) -> Iterator[OwnedRecord]:
        """All of them."""

    def place_together(self, takers: Mapping[IpAddress, tuple[Holder, ...]]) -> None:
        """The first copies of the clients of each address belong to its takers, in their order."""

    def is_released(self, client: ClientId) -> bool:
        """True for one that was left to its replicas, as long as nobody is known to have it."""


Awaited = Callable[[], Iterable[tuple[IpAddress, tuple[Holder, ...]]]]
"""Of each client that is yet to be taken over here: to which address it speaks, and its replicas."""


class ServedClients:
    """Asks the records of our clients."""

    def __init__(self, copies: Copies, *, awaited: Awaited, peers: Peers) -> None:
        self._copies = copies
        self._awaited = awaited
        self._peers = peers
        self._counted_ns = -_COUNT_NS
        self._counts: Counter[IpAddress] = Counter()
        self._kept: dict[IpAddress, Counter[str]] = {}

    def has_any(self, address: IpAddress) -> bool:
        """True if clients are served there."""
        return next(self._at(address), None) is not None

    def has_copies(self, address: IpAddress, name: GatewayName) -> bool:
        """True if a gateway could take all clients of an address now."""
        holder = self._peers.holder(name)
        return all(holder in owned.takers() for owned in self._at(address))

    def has_copies_of_awaited(self, address: IpAddress, name: GatewayName) -> bool:
        """The same of those that are yet to be taken over: only an owner can make further copies."""
        holder = self._peers.holder(name)
        return all(holder in replicas for at, replicas in self._awaited() if at == address)

    def copies_of(self, address: IpAddress) -> Iterator[tuple[GatewayName, RecordVersion]]:
        """Which gateway has, or is to get, which record of the clients of an address."""
        for owned in self._at(address):
            for holder in owned.copies:
                yield holder.gateway, RecordVersion.of(owned.record)

    def is_released(self, client: ClientId) -> bool:
        """True for one that we have let go, and that nobody is known to have."""
        return self._copies.is_released(client)

    def count(self, now_ns: int) -> tuple[Counter[IpAddress], dict[IpAddress, Counter[str]]]:
        """By address, how many there are or are awaited, and of how many each gateway has a copy."""
        if self._counts.total() <= _COUNTED_AT_ONCE or now_ns >= self._counted_ns + _COUNT_NS:
            self._counted_ns = now_ns
            self._counts, self._kept = Counter(), {}
            for owned in self._copies.owned():
                address = owned.record.state.ike_sa.local.address
                self._counts[address] += 1
                takers = (holder.gateway for holder in owned.takers())
                self._kept.setdefault(address, Counter()).update(takers)
            for (address, replicas), count in Counter(self._awaited()).items():
                self._counts[address] += count
                for holder in replicas:
                    if self._peers.holder(holder.gateway) == holder:
                        self._kept.setdefault(address, Counter())[holder.gateway] += count
        return self._counts, self._kept

    def _at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        return (owned for owned in self._copies.owned() if owned.record.state.ike_sa.local.address == address)
