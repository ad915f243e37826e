"""Derives synthetic clients from charon's configuration: their addresses, selectors and marks. No IO.

charon never leases the first and the last address of a pool that is written as a network. Source: strongSwan,
src/libcharon/attributes/mem_pool.c and plugins/ha/ha_attribute.c.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_interface, ip_network, summarize_address_range
from typing import NamedTuple

from gossipsa.backends.kernel.xfrm.codec.uapi import Mark
from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration, Source
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.identifiers import IpAddress, IpNetwork

_ALL_BITS = 0xFFFF_FFFF


class Binding(NamedTuple):
    """What ties one direction of a CHILD_SA to a VTI or an XFRM interface."""

    mark: Mark | None = None
    interface_id: int = 0


class Child(NamedTuple):
    """A child configuration, and the networks that it gives clients access to."""

    connection: str
    name: str
    networks: tuple[IpNetwork, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DrillPool:
    """Clients that one synthetic client stands for."""

    name: str
    """The pool's addresses as configured, or its name if charon does not manage them."""
    networks: tuple[IpNetwork, ...]
    """Empty if charon does not manage the addresses."""
    reserved: tuple[IpAddress, ...]
    """Addresses that no real client gets. Each standby needs only one, so two can be tested at once."""
    children: tuple[Child, ...]

    @property
    def is_fixed_address(self) -> bool:
        """True for one device's own address, beside which no synthetic client has room."""
        return not self.reserved and sum(each.num_addresses for each in self.networks) == 1


def internet_gap(pools: Iterable[DrillPool], targets: Iterable[IpAddress]) -> str:
    """Say so if clients have a full tunnel, and no target is on the Internet."""
    full = {
        it.version for pool in pools for child in pool.children for it in child.networks if not it.prefixlen
    }
    if not full or any(each.version in full and not each.is_private for each in targets):
        return ""
    return "the full tunnel's way to the Internet, which drills test only with a target there"


def drill_pools(
    configuration: CharonConfiguration, addresses: Sequence[IpAddress], *, lans: Iterable[IpNetwork] = ()
) -> list[DrillPool]:
    """Return an entry for each pool in use, and for each of the operator's addresses that is not leased.

    Such an address stands for the pools of its family that have no reserved address of their own.

    Args:
        lans: the host's networks. Their network and broadcast addresses cannot be a client's.
    """
    unusable = {end for lan in lans for end in (lan[0], lan[-1])}
    pools = [pool for pool in list_pools(configuration) if pool.connections]
    tested, lacking = [], []
    for pool in pools:
        ends = [each for each in _never_leased(pool) if each not in unusable]
        if reserved := tuple(each for each in ends if not _is_in_any(each, pools)):
            tested.append(_tested(configuration, pool, reserved))
        else:
            lacking.append(pool)
    free = [address for address in addresses if not _is_in_any(address, pools)]
    for pool in lacking:
        if not any(_may_stand_for(address, pool) for address in free):
            tested.append(_tested(configuration, pool, ()))
    for address in free:
        alike = [pool for pool in lacking if _may_stand_for(address, pool)]
        connections = [name for pool in alike for name in pool.connections] or configuration.connections
        tested.append(
            DrillPool(
                name=str(address),
                networks=tuple(network for pool in alike for network in pool.networks),
                reserved=(address,),
                children=_children(configuration, connections),
            )
        )
    return tested


def is_leasable(configuration: CharonConfiguration, address: IpAddress) -> bool:
    """True if charon may give the address to a client."""
    return _is_in_any(address, list_pools(configuration))


def bindings(configuration: CharonConfiguration, connection: str, child: str) -> tuple[Binding, Binding]:
    """Return the inbound and the outbound binding of a child.

    Raises:
        KeyError: there is no such child.
        ValueError: a mark or if_id is not a fixed number, such as `%unique`.
    """
    configured = configuration.connections[connection]
    if child not in configured.children:
        raise KeyError(child)

    def setting(key: str) -> str:
        if configured.conn is not None:
            settings = configured.conn.settings
            return settings.get(key, settings.get("mark", "")) if key.startswith("mark") else ""
        values = configuration.swanctl.values
        inherited = values.get(("connections", connection, key), "")
        return values.get(("connections", connection, "children", child, key), inherited)

    def binding(direction: str) -> Binding:
        value, _, mask = setting(f"mark_{direction}").partition("/")
        bits = _number(mask) if mask else _ALL_BITS
        mark = _number(value) & bits
        return Binding(Mark(mark, bits) if mark else None, _number(setting(f"if_id_{direction}")))

    return binding("in"), binding("out")


def _number(text: str) -> int:
    """Read a number as C's strtoul does: with 0x for hexadecimal, and 0 for octal."""
    try:
        return int(text or "0", 8 if text.isdecimal() and text.startswith("0") else 0) & _ALL_BITS
    except ValueError:
        raise ValueError(f"its mark or if_id is {text}, not one number for all clients") from None


def _tested(configuration: CharonConfiguration, pool: Pool, reserved: tuple[IpAddress, ...]) -> DrillPool:
    return DrillPool(
        name=pool.addresses or pool.name,
        networks=pool.networks,
        reserved=reserved,
        children=_children(configuration, pool.connections),
    )


def _never_leased(pool: Pool) -> Iterator[IpAddress]:
    if "/" not in pool.addresses or pool.bounds is None:
        return
    interface = ip_interface(pool.addresses)
    yield interface.network[0]
    # The ha plugin counts a pool's size from the address as written, and may then pass the network's end.
    if pool.source is not Source.HA or interface.ip == interface.network[0]:
        yield interface.network[-1]


def _is_in_any(address: IpAddress, pools: Iterable[Pool]) -> bool:
    return any(
        bounds[0].version == address.version and int(bounds[0]) <= int(address) <= int(bounds[1])
        for pool in pools
        if (bounds := pool.bounds) is not None
    )


def _may_stand_for(address: IpAddress, pool: Pool) -> bool:
    return pool.bounds is None or pool.bounds[0].version == address.version


def _children(configuration: CharonConfiguration, connections: Iterable[str]) -> tuple[Child, ...]:
    return tuple(
        Child(
            connection, name, tuple(network for each in child.local_selectors for network in _networks(each))
        )
        for connection in dict.fromkeys(connections)
        for name, child in configuration.connections[connection].children.items()
    )


def _networks(selector: str) -> list[IpNetwork]:
    """Empty for `dynamic`, and for a selector with protocol or port, which may exclude the test packets."""
    first, dash, last = selector.partition("-")
    with suppress(ValueError, TypeError):
        if dash:
            return list(summarize_address_range(ip_address(first.strip()), ip_address(last.strip())))
        return [ip_network(selector, strict=False)]
    return []
