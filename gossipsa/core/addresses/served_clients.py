"""Looks up the clients of this gateway's service addresses, and which gateways have their copies."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Protocol

import msgspec

from gossipsa.core.addresses.moving_clients import Moves
from gossipsa.core.model.members import Members, is_current
from gossipsa.core.model.settings import AddressSettings
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName, IpAddress


class Copies(Protocol):
    """What this package needs from the replicator."""

    def owned_at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        """The records of our clients that are connected to an address."""

    def count_at(self, address: IpAddress) -> tuple[int, Counter[str]]:
        """How many of our clients are connected to an address, and how many each standby could take over."""

    def place_together(self, standbys: Mapping[IpAddress, tuple[GatewayInstance, ...]]) -> None:
        """Place the first copies of each address's clients on its standbys, in priority order."""

    def is_released(self, client: ClientId) -> bool:
        """True for a client that we released to its replicas and that has no known new owner."""


class AddressClientCount(msgspec.Struct):
    """The client counts of one service address."""

    clients: int
    """Clients that are served at the address or waiting to be taken over."""
    kept: Counter[str]
    """For each gateway, how many of these clients it has a copy of."""
    waiting: int = 0
    """How many of the clients are waiting to be taken over."""


class AddressClients:
    """Answers questions about the clients of an address's whole group from our records."""

    def __init__(self, copies: Copies, *, moves: Moves, peers: Members, settings: AddressSettings) -> None:
        self._members = settings.members
        self._copies = copies
        self._moves = moves
        self._peers = peers
        self.with_ikev1: frozenset[IpAddress] = frozenset()
        """The routed addresses that have IKEv1 peers, of which there are no records."""

    def _owned_at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        for member in self._members(address):
            yield from self._copies.owned_at(member)

    def has_any(self, address: IpAddress) -> bool:
        """True if we serve any client at the address."""
        return next(self._owned_at(address), None) is not None

    def is_used(self, address: IpAddress) -> bool:
        """True if a client that we serve at the address has confirmed this gateway."""
        if not self.with_ikev1.isdisjoint(self._members(address)):
            return True
        return any(not owned.is_presumed for owned in self._owned_at(address))

    def has_copies(self, address: IpAddress, name: GatewayName) -> bool:
        """True if a gateway could take all clients of an address now."""
        instance = self._peers.instance(name)
        if instance is None:
            return not self.has_any(address)
        return all(owned.could_be_taken_by(instance) for owned in self._owned_at(address))

    def has_unchecked(self, address: IpAddress, name: GatewayName) -> bool:
        """True if a gateway has yet to check a copy, as it does once its IKE daemon has started."""
        instance = self._peers.instance(name)
        copies = (owned.copies.get(instance) for owned in self._owned_at(address) if instance)
        return any(copy is not None and copy.is_unchecked for copy in copies)

    def awaits_keys(self, address: IpAddress) -> bool:
        """True if a client of the address has ESP keys that no other gateway can get before a rekey."""
        records = (owned.record for owned in self._owned_at(address))
        return any(record.awaits_keys or record.state.lacks_keys for record in records)

    def has_copies_of_awaited(self, address: IpAddress, name: GatewayName) -> bool:
        """True if a gateway has copies of all clients of the address that are waiting to be taken over.

        No further copies of those can be made until they have an owner.
        """
        instance = self._peers.instance(name)
        return all(
            instance in replicas for at, replicas, _ in self._moves.awaited() if at in self._members(address)
        )

    def is_released(self, client: ClientId) -> bool:
        """True for a client that we released and that has no known new owner."""
        return self._copies.is_released(client)

    def count(self, addresses: Collection[IpAddress]) -> Mapping[IpAddress, AddressClientCount]:
        """Count the clients of each address."""
        counts = {address: AddressClientCount(0, Counter()) for address in addresses}
        for address, count in counts.items():
            for clients, kept in map(self._copies.count_at, self._members(address)):
                count.clients += clients
                count.kept += kept
        for address, replicas, clients in self._moves.awaited() if addresses else ():
            if (awaited := counts.get(self._members(address)[0])) is not None:
                awaited.clients += clients
                awaited.waiting += clients
                living = (each.gateway for each in replicas if is_current(self._peers, each))
                awaited.kept.update(dict.fromkeys(living, clients))
        return counts
