"""Lists the host's addresses, and infers the default addresses at which it serves clients."""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial
from ipaddress import IPv6Network, ip_address
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.xfrm.netlink import (
    NETLINK_ROUTE,
    NLM_F_DUMP,
    NLM_F_REQUEST,
    NLMSG_DONE,
    NLMSG_ERROR,
    NetlinkMessage,
    read_answer,
    split_attributes,
    split_messages,
)
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_RTM_NEWADDR = 20
_RTM_GETADDR = 22
_IFA_ADDRESS, _IFA_LOCAL, _IFA_FLAGS = 1, 2, 8
_UNSTABLE_FLAGS = 0x01 | 0x08 | 0x20 | 0x40
"""Flags of unstable addresses: secondary (IPv4) or temporary (IPv6), duplicate, deprecated, tentative."""
_SCOPE_UNIVERSE = 0
_HEADER = struct.Struct("=IHHII")
_IFADDRMSG = struct.Struct("=BBBBI")
_FLAGS = struct.Struct("=I")
_ANSWER_BYTES_MAX = 1 << 16
_ANSWER_WAIT_S = 5.0
_RETRY_S = 1.0
_DISCARD_PORT = 9
_LOCAL_IPV6 = IPv6Network("fc00::/7")


class HostAddress(NamedTuple):
    """An address of the host, with the index of its interface."""

    interface: int
    address: IpAddress


def serving_addresses(
    known: IpAddress, host: Collection[HostAddress], *, named: Collection[IpAddress] = ()
) -> tuple[IpAddress, ...]:
    """Return a gateway's known address, plus its address of the other family if that is unambiguous.

    The second address must be the only one that the IKE daemon's configuration names (`named`), or else the
    only one on the same interface. A wrong guess would redirect clients to where no IKE daemon serves them.
    """
    interfaces = {each.interface for each in host if each.address == known}
    candidates = [each for each in host if each.address.version != known.version]
    others = [each.address for each in candidates if each.address in named] or [
        each.address for each in candidates if each.interface in interfaces
    ]
    if len(others) > 1:
        # Prefer global addresses: a unique local address is reachable only within its site.
        others = [address for address in others if address not in _LOCAL_IPV6]
    return (known, *others) if len(others) == 1 else (known,)


def local_mesh_address(listen: IpAddress, advertised: IpAddress) -> IpAddress:
    """Return the local address behind the advertised one. They differ only behind a 1:1 NAT.

    The host is behind a NAT if it does not have the advertised address. The local address is then the one
    that the mesh listens on or, for a wildcard, the source address of the route to the outside.

    Raises:
        KernelError: the host's addresses cannot be read.
    """
    if listen == advertised or is_on_host(advertised):
        return advertised
    local = _source_towards(advertised) if listen.is_unspecified else listen
    if local is None or local.version != advertised.version or local.is_loopback:
        return advertised
    return local


def is_on_host(address: IpAddress) -> bool:
    """True if an interface has the address. Raises KernelError.

    A test by bind() would not do: hosts with floating addresses often have ip_nonlocal_bind set.
    """
    return address.is_loopback or any(each.address == address for each in read_host_addresses(every=True))


def _source_towards(address: IpAddress) -> IpAddress | None:
    """The source address of the route to `address`; None without a route. Sends nothing."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    try:
        with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as unsent:
            unsent.connect((str(address), _DISCARD_PORT))
            return ip_address(unsent.getsockname()[0].partition("%")[0])
    except OSError:
        return None


def read_host_addresses(*, every: bool = False) -> tuple[HostAddress, ...]:
    """Ask the kernel for the host's stable global addresses, or for `every` address. Raises KernelError."""
    found: list[HostAddress] = []
    request = _HEADER.pack(_HEADER.size + _IFADDRMSG.size, _RTM_GETADDR, NLM_F_REQUEST | NLM_F_DUMP, 1, 0)
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, NETLINK_ROUTE) as asked:
            asked.settimeout(_ANSWER_WAIT_S)
            asked.send(request + _IFADDRMSG.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
            while True:
                answer = asked.recv(_ANSWER_BYTES_MAX)
                for message in split_messages(answer):
                    if message.type == NLMSG_DONE:
                        return tuple(found)
                    if message.type == NLMSG_ERROR:
                        refusal = read_answer(answer, message)
                        if refusal is not None:
                            raise refusal.to_error("cannot list the host's addresses")
                    if message.type == _RTM_NEWADDR:
                        found += _address_in(answer, message, every=every)
    except OSError as error:
        raise KernelError(f"cannot list the host's addresses: {error}", errno=error.errno or 0) from None


async def ask_host_addresses(*, every: bool = False) -> tuple[HostAddress, ...]:
    """Run `read_host_addresses` in a thread, and retry until it succeeds.

    The kernel can take seconds to answer while hundreds of interfaces are created or deleted.
    """
    while True:
        with suppress(KernelError):
            return await trio.to_thread.run_sync(partial(read_host_addresses, every=every))
        await trio.sleep(_RETRY_S)


def _address_in(answer: bytes, message: NetlinkMessage, *, every: bool) -> Iterator[HostAddress]:
    """The address of an RTM_NEWADDR message. Without `every`, only if it is global and stable."""
    _, _, flags, scope, interface = _IFADDRMSG.unpack_from(answer, message.start)
    values = {
        kind: answer[start:end]
        for kind, start, end in split_attributes(answer, message.start + _IFADDRMSG.size, message.end)
    }
    if _IFA_FLAGS in values:
        (flags,) = _FLAGS.unpack(values[_IFA_FLAGS])
    # On a point-to-point link, IFA_ADDRESS is the peer's address.
    packed = values.get(_IFA_LOCAL, values.get(_IFA_ADDRESS))
    if packed is not None and (every or (scope == _SCOPE_UNIVERSE and not flags & _UNSTABLE_FLAGS)):
        yield HostAddress(interface, ip_address(packed))
