"""Looks for floating addresses on this host and its LANs, and removes what a stopped daemon has left."""

import socket
import subprocess
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress

import trio

from gossipsa.backends import services
from gossipsa.backends.addresses.backend import open_backend
from gossipsa.backends.addresses.groups import Member
from gossipsa.backends.addresses.host import HostAddresses, is_floating
from gossipsa.backends.kernel.host_addresses import read_host_addresses
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEVICE, RULE_PRIORITY
from gossipsa.backends.kernel.xfrm.routing.nat_filter import NatFilter
from gossipsa.backends.netlink.addresses import AddressEntry, list_addresses_blocking
from gossipsa.backends.steering.table import remove_steering
from gossipsa.cli.setup.plan.group_tables import device_of
from gossipsa.cli.setup.terminal import say
from gossipsa.daemon.addresses.filtered_link import is_answered
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.leases.gate import remove_gate
from gossipsa.identifiers import IpAddress

_NOTIFY_UNIT = "gossipsa-notify.service"


def present_addresses() -> set[IpAddress]:
    return {each.address for each in read_host_addresses(every=True)}


def configured_addresses() -> list[AddressEntry]:
    """The host's addresses, without those that gossipsa has added. Raises KernelError."""
    return [each for each in list_addresses_blocking(timeout_s=5) if not is_floating(each.metric)]


def held_groups(configuration: Configuration) -> list[IpAddress]:
    """The first address of each group that is on this host."""
    service = configuration.gateway.addresses
    fixed = {configuration.listen.address, *configuration.gateway.local_ike_addresses}
    return list({service.members(each)[0] for each in present_addresses() - fixed if service.can_hold(each)})


def answered_elsewhere(members: Sequence[Member], *, solicited_only: bool = False) -> list[Member]:
    """The addresses for which another host answers ARP or neighbour solicitations."""
    devices, answered = {each: device_of(each) for each in members}, set()

    async def probe(member: Member) -> None:
        with suppress(OSError):
            index = socket.if_nametoindex(devices[member])
            if await is_answered(member.address, index, solicited_only=solicited_only):
                answered.add(member)

    async def probe_all() -> None:
        async with trio.open_nursery() as nursery:
            for member in members:
                nursery.start_soon(probe, member)

    trio.run(probe_all)
    return [each for each in members if each in answered]


def disable_daemon() -> None:
    """Stop gossipsa for good. Its socket keeps guarding the HA port. Raises GossipsaError."""
    for unit in (services.GOSSIPSA_UNITS[1], services.ADDRESSES_UNIT):
        if services.has_systemd(unit):
            services.disable(unit)
    if services.has_systemd(_NOTIFY_UNIT):
        services.stop(_NOTIFY_UNIT)
    trio.run(remove_gate)
    remove_steering()
    # systemd disables the socket together with the service.
    services.enable(services.GOSSIPSA_UNITS[0])


def release(configuration: Configuration, addresses: Iterable[IpAddress]) -> None:
    """Remove these groups from the host, with their routes. Raises GossipsaError."""

    async def leave(protocol: int, table: int) -> None:
        with closing(HostAddresses()) as host:
            backend = open_backend(configuration.address_backend, host, protocol=protocol, table=table)
            for address in addresses:
                await backend.leave(address)

    if (xfrm := configuration.xfrm) is not None:
        trio.run(leave, xfrm.routing_protocol, xfrm.routing_table)


def remove_guards() -> None:
    """Run the commands of "Removing guards" in docs/client-routes.md."""

    def ip(command: str) -> bool:
        return subprocess.run(["ip", *command.split()], capture_output=True, check=False).returncode == 0

    for version in (4, 6):
        NatFilter(version).write((), (), has_sites=False)
    try:
        ip(f"link delete {DEVICE}")
        for version in (4, 6):
            while ip(f"-{version} rule delete priority {RULE_PRIORITY} protocol kernel"):
                pass
        ip(f"xfrm policy deleteall action block priority {2**32 - 1}")
    except OSError:
        say("warning: `ip` cannot be run, so gossipsa's guards stay until the next reboot.")
