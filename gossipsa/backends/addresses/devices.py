"""Decides on which device an address belongs, and predicts whether this host could place a whole group.

Placing, link tracking and drills all ask here, so that they agree.
"""

import socket
from contextlib import suppress
from ipaddress import ip_network
from pathlib import Path

from gossipsa.backends.addresses.groups import AddressGroup, GroupRoute, Member
from gossipsa.backends.addresses.host import is_floating
from gossipsa.backends.netlink.addresses import AddressEntry, list_addresses
from gossipsa.backends.netlink.routes import NextHop, decode_next_hop, encode_lookup
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.core.model.address_messages import GroupObstacle
from gossipsa.identifiers import IpAddress, IpNetwork


class HostDevices:
    """A snapshot of the host's addresses. The coroutines raise KernelError."""

    def __init__(self, kernel: RequestSocket, addresses: list[AddressEntry]) -> None:
        self._kernel = kernel
        self.addresses = addresses

    @classmethod
    async def read(cls, kernel: RequestSocket) -> HostDevices:
        return cls(kernel, await list_addresses(kernel))

    def placed(self, member: Member) -> list[AddressEntry]:
        """Where the host has an address. A link-local address counts only on its own device."""
        is_scoped = member.address.is_link_local and member.device
        found = (each for each in self.addresses if each.address == member.address)
        return [each for each in found if not is_scoped or device_name(each.interface) == member.device]

    def carrying(self, network: IpNetwork) -> list[str]:
        """The devices with a fixed address whose subnet contains a network."""
        names = (
            device_name(each.interface)
            for each in self.addresses
            if not is_floating(each.metric) and each.address != network[0]
            if network[0] in each.network and network[-1] in each.network
        )
        return [name for name in dict.fromkeys(names) if name not in ("", "lo")]

    async def device_of(self, member: Member) -> str:
        """The configured device, or else the one on whose link the address is; empty if there is none."""
        if member.device:
            return member.device
        subnets = self.carrying(ip_network(member.address))
        for each in self.placed(member):
            if is_floating(each.metric) or not subnets:
                return device_name(each.interface)
        routed = "" if len(subnets) == 1 else await self._link_to(member.address)
        return routed if routed in subnets or not subnets else subnets[0]

    async def obstacle(self, group: AddressGroup) -> GroupObstacle | None:
        """The first reason why a group could not be placed. Whether links are up is left to tracking."""
        for member in group.members:
            device = await self.device_of(member)
            why = _unusable(device, member.address.version) if device else "no interface is in its subnet"
            if why:
                return GroupObstacle(reason=f"{member.address}: {why}", is_total=member is group.members[0])
        for route in group.routes:
            if why := await self._route_obstacle(route, group):
                return GroupObstacle(reason=f"the route to {route.destination}: {why}")
        return None

    async def _route_obstacle(self, route: GroupRoute, group: AddressGroup) -> str:
        if route.device and (why := _unusable(route.device, route.destination.version)):
            return why
        fixed = {each.address for each in self.addresses if not is_floating(each.metric)}
        if route.source and route.source not in fixed.union(each.address for each in group.members):
            return f"its source {route.source} is neither on the host nor in the group"
        if route.via is None or route.is_onlink or route.via.is_link_local:
            return ""
        links = {*self.carrying(ip_network(route.via)), await self._link_to(route.via)}
        links |= {await self.device_of(each) for each in group.members if route.via in each.network}
        links |= {each.device for each in group.routes if not each.via and route.via in each.destination}
        is_reachable = route.device in links if route.device else any(links)
        return "" if is_reachable else f"{route.via} is not in a subnet of {route.device or 'any interface'}"

    async def _link_to(self, address: IpAddress) -> str:
        (found,) = await self._kernel.ask([encode_lookup(address)], decode_next_hop)
        return device_name(found.interface_index) if isinstance(found, NextHop) and not found.gateway else ""


def device_name(index: int) -> str:
    """The name of an interface; empty if it is gone."""
    with suppress(OSError):
        return socket.if_indextoname(index)
    return ""


def has_device(name: str) -> bool:
    """For an unknown name, even an empty one, the kernel would run modprobe and wait for it."""
    with suppress(OSError):
        return bool(name) and socket.if_nametoindex(name) > 0
    return False


def _unusable(device: str, version: int) -> str:
    if not has_device(device):
        return f'there is no interface "{device}"'
    with suppress(OSError):
        name = device_name(socket.if_nametoindex(device))
        if version == 4 or Path("/proc/sys/net/ipv6/conf", name, "disable_ipv6").read_text() == "0\n":
            return ""
    return f"IPv6 is disabled on {device}"
