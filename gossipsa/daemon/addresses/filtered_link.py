"""Keeps a standby whose link passes only ARP from taking a `lan` address, as behind a wrong ACL.

Its uplink check passes and the owner seems dead, but its gratuitous ARP would draw all clients into the
filter. The sign of this is that its router has just stopped answering pings, while another host still answers
for the address. Neither is enough alone: routers may ignore pings, and switches may answer for dead hosts.
"""

import errno
import socket
from collections.abc import Iterable
from contextlib import closing, suppress

import trio

from gossipsa.backends.addresses.devices import HostDevices
from gossipsa.backends.addresses.groups import AddressGroup, Member
from gossipsa.backends.addresses.host import interface_index
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.routes import CONFIGURED_PROTOCOLS, MAIN_TABLE, list_routes
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.hosts import check_ping
from gossipsa.backends.packets.router_probe import Router, RouterProbe
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_INTERVAL_S, _RECENT_S = 20.0, 70.0
_TRIES, _TIMEOUT_S = 3, 0.1


class FilteredLink:
    """Learns which default routers answer pings, and asks them again before an address is taken."""

    def __init__(self, groups: Iterable[AddressGroup] = ()) -> None:
        self._firsts = {group.address: group.members[0] for group in groups}
        self._trusted_until_s: dict[tuple[IpAddress, int], float] = {}
        """By router and interface index, until when its silence would be news."""

    async def run(self) -> None:
        while True:
            await self.learn()
            await trio.sleep(_INTERVAL_S)

    async def learn(self) -> None:
        with suppress(KernelError), closing(RequestSocket(NETLINK_ROUTE, timeout_s=5)) as kernel:
            for version, protocol in ((each, other) for each in (4, 6) for other in CONFIGURED_PROTOCOLS):
                for route in await list_routes(kernel, version, table=MAIN_TABLE, protocol=protocol):
                    router = None if route.destination.prefixlen else route.gateway
                    if router is not None and not await check_ping(router, timeout_s=1):
                        self._trusted_until_s[router, route.interface] = trio.current_time() + _RECENT_S

    async def check(self, address: IpAddress, *, is_unclaimed: bool = False) -> None:
        """Raise KernelError if the address is better left with the host that has it."""
        if is_unclaimed and address in self._firsts:
            await check_unused(self._firsts[address])
        for (router, interface), until_s in tuple(self._trusted_until_s.items()):
            is_relevant = router.version == address.version and trio.current_time() < until_s
            if is_relevant and await _is_filtered(router, interface, address):
                self._trusted_until_s[router, interface] = trio.current_time() + _RECENT_S
                raise KernelError(
                    f"another host answers for it, and the router {router} has stopped answering pings; "
                    "check the ACL of this gateway's port and its firewall",
                    errno=errno.EADDRINUSE,
                )


async def _is_filtered(router: IpAddress, interface: int, address: IpAddress) -> bool:
    for _ in range(_TRIES):
        if not await check_ping(router, timeout_s=_TIMEOUT_S):
            return False
    return await is_answered(address, interface)


async def check_unused(member: Member) -> None:
    """Raise KernelError if another host on the link has an address.

    A liveness probe cannot show that if the route to the address comes only with its group.
    """
    with closing(RequestSocket(NETLINK_ROUTE, timeout_s=5)) as kernel:
        device = await (await HostDevices.read(kernel)).device_of(member)
    if device and await is_answered(member.address, interface_index(device)):
        raise KernelError(f"another host on {device} answers for it", errno=errno.EADDRINUSE)


async def is_answered(address: IpAddress, interface: int, *, solicited_only: bool = False) -> bool:
    """True if another host answers ARP or neighbour solicitations for an address."""
    with suppress(OSError), closing(probe_for(address, interface, solicited_only=solicited_only)) as probe:
        for _ in range(_TRIES):
            if await probe.ask(timeout_s=_TIMEOUT_S):
                return True
    return False


def probe_for(address: IpAddress, interface: int, *, solicited_only: bool = False) -> RouterProbe:
    """A probe from the unspecified address changes no neighbour's cache (RFC 5227 section 2.1.1)."""
    target = Router(address, type(address)(0))
    return RouterProbe(socket.if_indextoname(interface), target, solicited_only=solicited_only)
