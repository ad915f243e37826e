"""Address groups as gossipsa.toml has them."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from typing import Any

import trio

from gossipsa.backends.addresses._groups import AddressGroup, Member
from gossipsa.daemon._features.arrivals.links import connected_networks
from gossipsa.identifiers import IpAddress


def group_tables(groups: Iterable[AddressGroup]) -> list[dict[str, Any]]:
    """The value of `[addresses] group`."""
    return [
        {"addresses": list(map(str, members)), **({"routes": list(map(str, routes))} if routes else {})}
        for members, routes in groups
    ]


def with_member(group: AddressGroup, address: IpAddress) -> AddressGroup:
    """Add an address, with the prefix and device of a member in its subnet."""
    if any(each.address == address for each in group.members):
        return group
    like = next((each for each in group.members if address in each.network), Member.bare(address))
    return group._replace(members=(*group.members, like._replace(address=address)))


def same_link(group: AddressGroup) -> list[IpAddress]:
    """The group's first address, and the others on its device: those that clients can connect to."""
    lans = trio.run(connected_networks)
    devices = {
        each.address: each.device
        or next((socket.if_indextoname(index) for lan, index in lans if each.address in lan), "")
        for each in group.members
        if not each.address.is_link_local
    }
    return [address for address, device in devices.items() if device == devices[group.address]]
