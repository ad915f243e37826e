"""Address groups as gossipsa.toml has them, and their devices on this host."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing
from typing import Any

import trio

from gossipsa.backends.addresses.devices import HostDevices
from gossipsa.backends.addresses.groups import AddressGroup, Member
from gossipsa.backends.addresses.host import HostAddresses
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
    devices = {each.address: device_of(each) for each in group.members if not each.address.is_link_local}
    return [address for address, device in devices.items() if device == devices.get(group.address)]


def device_of(member: Member) -> str:
    """Empty if this host has no device for the address."""
    return _ask(lambda devices: devices.device_of(member))


def obstacle_of(group: AddressGroup) -> str:
    """Why this host could not place the whole group; empty if it could."""
    obstacle = _ask(lambda devices: devices.obstacle(group))
    return obstacle.reason if obstacle else ""


def _ask[Answer](question: Callable[[HostDevices], Awaitable[Answer]]) -> Answer:
    async def run() -> Answer:
        with closing(HostAddresses()) as host:
            return await question(await HostDevices.read(host.requests))

    return trio.run(run)
