"""Determines the standbys of a service address, and their priority.

The holder computes the order and advertises it, and all other gateways follow it. The address's home gateway
comes first, then the nearest. Equally near gateways take turns in being first for the addresses of one home,
so that a dead gateway's addresses spread evenly. A gateway that could place only part of the address's group
comes last.

The first standbys get the clients' copies. If all of those would share the holder's site or zone, a standby
from outside takes the last of their places. A standby that has failed its drill stays among them, but behind
the others: a gateway without copies would lose the sessions.
"""

import hashlib
from collections.abc import Iterable
from functools import lru_cache, partial
from ipaddress import ip_network

from gossipsa.core.addresses.group_reports import GroupReports
from gossipsa.core.model.address_messages import STANDBYS_MAX, AddressNetwork, TellAddresses
from gossipsa.core.model.members import Members, drops_traffic, path_delay_ns
from gossipsa.core.model.settings import AddressSettings, ReplicationSettings
from gossipsa.core.replication.distance import Distances
from gossipsa.identifiers import GatewayName, IpAddress, IpNetwork


class Standbys:
    """Tracks which addresses the other gateways can hold, from their advertisements."""

    def __init__(self, *, peers: Members, settings: ReplicationSettings, addresses: AddressSettings) -> None:
        self._addresses = addresses
        self.groups = GroupReports(self._addresses)
        self._peers = peers
        self._copies = min(settings.replicas, STANDBYS_MAX)
        # The membership of a released driver has no labels.
        self._distances = Distances(hysteresis_percent=settings.hysteresis_percent)
        self._distances_ns: dict[GatewayName, int] = {}
        """Each standby's distance when it was last ready."""
        self._homes: dict[GatewayName, frozenset[IpAddress]] = {}
        self._takes: dict[GatewayName, tuple[IpNetwork, ...]] = {}
        self._told: dict[IpAddress, tuple[GatewayName, ...]] = {}
        """The standby list of each address as last advertised."""
        self.unreached: dict[IpAddress, set[GatewayName]] = {}
        """The gateways on which each address was silent. They count like those with a failed drill."""

    def hear(self, name: GatewayName, message: TellAddresses) -> None:
        self._homes[name] = frozenset(message.homes)
        self._takes[name] = tuple(found for each in message.takes if (found := _network(each)) is not None)

    def homes(self) -> dict[IpAddress, GatewayName]:
        """The home gateway of each address that other gateways advertise as their own."""
        return {address: name for name, homes in self._homes.items() for address in homes}

    def able(self, address: IpAddress) -> list[GatewayName]:
        """All gateways that can hold the address, whether dead or alive."""
        first = self._addresses.members(address)[0]
        return [
            name
            for name, takes in self._takes.items()
            if first in self._homes[name]
            or any(first in network for network in takes)
            or self.groups.has_group(name, first)
        ]

    def is_ready(self, name: GatewayName, first: IpAddress) -> bool:
        """True if a gateway accepts clients, and could add at least the first address of a group."""
        obstacle = self.groups.obstacle(name, first)
        return self._peers.takes_clients(name) and not (obstacle and obstacle.is_total)

    def order(self, address: IpAddress) -> tuple[GatewayName, ...]:
        """The address's standbys that currently accept clients, the highest priority first."""
        address = self._addresses.members(address)[0]
        able = [name for name in self.able(address) if self.is_ready(name, address)]
        for name in able:
            self._distances_ns[name] = self._distances.distance_ns(name, path_delay_ns(self._peers, name))
        if len(able) < 2:
            return tuple(able)
        turns = self._turns(address)
        able.sort(
            key=lambda name: (
                self.groups.obstacle(name, address) is not None,
                address not in self._homes[name],
                self._distances_ns[name],
                turns.get(name, 0),
            )
        )
        if 0 < self._copies < len(able):
            farthest = max(able, key=self._peers.separation)
            if able.index(farthest) >= self._copies:
                # mark: copy-outside-site
                able.remove(farthest)
                able.insert(self._copies - 1, farthest)
        parts = able[: self._copies], able[self._copies :]

        def drops(name: GatewayName) -> bool:
            return drops_traffic(self._peers, name) or name in self.unreached.get(address, ())

        return tuple(name for part in parts for name in sorted(part, key=drops))[:STANDBYS_MAX]

    def _turns(self, address: IpAddress) -> dict[GatewayName, int]:
        """Rotate each set of equally near standbys by the address's position among those of its home.

        Standbys that are down keep their places. Otherwise a failure would move the copies of all addresses.
        """
        lists = (self._addresses.own, *self._homes.values())
        unsorted = next((each for each in lists if address in each), (address,))
        siblings = sorted(unsorted, key=lambda each: each.packed)
        rings: dict[int, list[GatewayName]] = {}
        for name in sorted(self.able(address), key=partial(_draw, siblings[0])):
            if name in self._distances_ns and address not in self._homes[name]:
                rings.setdefault(self._distances_ns[name], []).append(name)
        first = siblings.index(address)
        return {name: (at - first) % len(ring) for ring in rings.values() for at, name in enumerate(ring)}

    def tell(self, address: IpAddress) -> tuple[GatewayName, ...]:
        """Return the standby list for an advertisement, and remember it for `has_changed`."""
        self._told[address] = self.order(address)
        return self._told[address]

    def last_told(self, address: IpAddress) -> tuple[GatewayName, ...]:
        return self._told.get(address, ())

    def has_changed(self, addresses: Iterable[IpAddress]) -> bool:
        """True if the standby list of any of these addresses differs from the one last advertised."""
        return any(self._told.get(address) != self.order(address) for address in addresses)


def _network(sent: AddressNetwork) -> IpNetwork | None:
    try:
        return ip_network((sent.address, sent.prefix_bits), strict=False)
    except ValueError:
        return None


@lru_cache(maxsize=4_096)
def _draw(address: IpAddress, name: GatewayName) -> bytes:
    person = b"gossipsa taker"
    return hashlib.blake2b(name.encode(), key=address.packed, digest_size=8, person=person).digest()
