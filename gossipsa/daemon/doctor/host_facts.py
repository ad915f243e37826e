"""Reads the facts about the host that a gateway depends on."""

import ctypes
import errno
import os
import socket
import struct
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

import trio

from gossipsa.backends.kernel.host_addresses import source_address_for
from gossipsa.backends.kernel.xfrm.codec.offload_modules import has_segmentation
from gossipsa.backends.kernel.xfrm.preload import preload_ciphers
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import TunnelInterface, dump_tunnel_interfaces
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.doctor.interfaces import InterfaceAddress, mtu_of, read_interface_addresses
from gossipsa.errors import KernelError
from gossipsa.findings import Check, NotChecked, not_checked
from gossipsa.identifiers import Endpoint, IpAddress

_PROC = Path("/proc")
_SELINUX = Path("/sys/fs/selinux/enforce")
_ANSWER_WAIT_S = 5.0
_TIMEX_BYTES = 512
_TIME_ERROR = 5
"""The result of adjtimex(2) if the clock is not synchronised."""
_CAP_NET_ADMIN = 12


@dataclass(frozen=True, slots=True, kw_only=True)
class HostFacts:
    """A snapshot of the host."""

    addresses: tuple[InterfaceAddress, ...]
    mtus: dict[str, int]
    """By interface."""
    udp: frozenset[Endpoint]
    """The local ends of all UDP sockets."""
    is_clock_set: bool
    """False if the kernel says that neither NTP nor PTP synchronises it."""
    offload_modules: tuple[str, ...]
    has_xfrm: bool
    forwards: frozenset[int]
    """The IP versions that the host forwards."""
    interface_ids: frozenset[int]
    """The if_id of each XFRM interface."""
    esp_refusal: str = ""
    """Why the kernel refused a trial SA; empty if it accepted one, or none was tried."""
    has_selinux: bool = False
    confirmed: frozenset[IpAddress] = frozenset()
    """Those of the addresses given to `read_host` that the host has."""
    not_checked: tuple[NotChecked, ...] = ()
    """The checks whose facts could not be read."""
    vti_keys: frozenset[int] = frozenset()
    """The outbound key of each VTI."""

    def knows(self, check: Check) -> bool:
        """True if the facts for a check could be read."""
        return not any(check in each.checks for each in self.not_checked)

    def has(self, address: IpAddress) -> bool:
        """True for an address of this host, also on the loopback interface, which `addresses` omits."""
        is_listed = any(each.address == address for each in self.addresses)
        return is_listed or address.is_loopback or address in self.confirmed

    def mtu_at(self, address: IpAddress) -> int:
        """The MTU of the interface with an address (for a wildcard: with the default route), or 0."""
        having = [
            each.interface
            for each in self.addresses
            if each.address == address or (address.is_unspecified and each.has_default_route)
        ]
        return self.mtus.get(having[0], 0) if having else 0


def read_host(*, tries_esp: bool = False, expected: Iterable[IpAddress] = ()) -> HostFacts:
    """Read the facts. Never raises: `not_checked` of the result lists what could not be read.

    Args:
        tries_esp: add and delete trial SAs that no policy uses, as the daemon does when it starts.
        expected: addresses that the host should have, on any interface.
    """
    gaps: list[NotChecked] = []
    addresses: tuple[InterfaceAddress, ...] = ()
    tunnels: list[TunnelInterface] = []
    try:
        addresses = read_interface_addresses()
        tunnels = trio.run(_read_tunnel_interfaces)
    except KernelError as error:
        reason = f"cannot list the host's interfaces: {error}"
        gaps.append(not_checked(Check.ADDRESSES, Check.MTU, Check.CONNECTIONS, reason=reason, required=True))
    if not _text(_PROC / "net" / "udp"):
        gaps.append(not_checked(Check.PORTS, reason="cannot read /proc/net/udp", required=True))
    names = {each.interface for each in addresses}
    return HostFacts(
        addresses=addresses,
        mtus={name: mtu for name in names if (mtu := mtu_of(name)) is not None},
        udp=udp_listeners(),
        is_clock_set=is_clock_synchronised(gaps),
        offload_modules=read_offload_modules(),
        has_xfrm=path_exists(_PROC / "net" / "xfrm_stat")
        or path_exists(_PROC / "sys/net/core/xfrm_acq_expires"),
        forwards=frozenset(
            version
            for version, name in ((4, "ipv4/ip_forward"), (6, "ipv6/conf/all/forwarding"))
            if _text(_PROC / "sys/net" / name).strip() != "0"
        ),
        interface_ids=frozenset(each.interface_id for each in tunnels) - {0},
        vti_keys=frozenset(each.key for each in tunnels) - {0},
        esp_refusal=_try_esp(gaps) if tries_esp else "",
        has_selinux=_text(_SELINUX).strip() == "1",
        confirmed=frozenset(each for each in expected if source_address_for(each) == each),
        not_checked=tuple(gaps),
    )


def read_offload_modules() -> tuple[str, ...]:
    """The modules for ESP offload that are loaded or built in."""
    modules = {socket.AF_INET: "esp4_offload", socket.AF_INET6: "esp6_offload"}
    return tuple(module for family, module in modules.items() if has_segmentation(family))


async def _read_tunnel_interfaces() -> list[TunnelInterface]:
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S) as route:
        return await dump_tunnel_interfaces(route)


def udp_listeners() -> frozenset[Endpoint]:
    """The local ends of the host's UDP sockets; empty if they cannot be listed."""
    return frozenset((*_listening("udp", IPv4Address), *_listening("udp6", IPv6Address)))


def _listening(table: str, kind: type[IPv4Address | IPv6Address]) -> list[Endpoint]:
    """The local ends of UDP sockets. proc(5) prints an address as 32-bit words in host byte order."""
    found = []
    for line in _text(_PROC / "net" / table).splitlines()[1:]:
        address, _, port = line.split()[1].partition(":")
        words = [int(address[start : start + 8], 16) for start in range(0, len(address), 8)]
        found.append(Endpoint(kind(struct.pack(f"={len(words)}I", *words)), int(port, 16)))
    return found


def is_clock_synchronised(gaps: list[NotChecked]) -> bool:
    """False if the kernel says that it is not. If the kernel cannot be asked, that is added to `gaps`."""
    try:
        answer = ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.create_string_buffer(_TIMEX_BYTES))
        number = ctypes.get_errno()
    except OSError, AttributeError:
        answer, number = -1, errno.ENOSYS
    if answer < 0:
        gaps.append(
            not_checked(
                Check.CLOCK,
                reason=f"cannot determine whether the clock is synchronised: adjtimex: {os.strerror(number)}",
                remedy="remove ProtectClock from gossipsa's service, or look at `timedatectl`",
            )
        )
    return bool(answer != _TIME_ERROR)


def _try_esp(gaps: list[NotChecked]) -> str:
    capabilities = _text(_PROC / "self" / "status").partition("CapEff:")[2].split()
    if not capabilities or not int(capabilities[0], 16) >> _CAP_NET_ADMIN & 1:
        reason = "testing whether the kernel supports ESP needs CAP_NET_ADMIN"
        gaps.append(not_checked(Check.KERNEL, reason=reason, remedy="run the command as root", required=True))
        return ""
    try:
        trio.run(preload_ciphers)
    except KernelError as error:
        return str(error)
    return ""


def _text(file: Path) -> str:
    try:
        return file.read_text()
    except OSError:
        return ""
