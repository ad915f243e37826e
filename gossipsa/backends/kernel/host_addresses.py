"""Lists the host's addresses, and infers the default addresses at which it serves clients."""

import socket
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from ipaddress import IPv6Network, ip_address
from typing import NamedTuple

import trio

from gossipsa.backends.netlink import addresses
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_UNSTABLE_FLAGS = (
    addresses.IFA_F_SECONDARY
    | addresses.IFA_F_DADFAILED
    | addresses.IFA_F_DEPRECATED
    | addresses.IFA_F_TENTATIVE
)
"""For IPv6, the first flag marks a temporary address."""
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
    local = source_address_for(advertised) if listen.is_unspecified else listen
    if local is None or local.version != advertised.version or local.is_loopback:
        return advertised
    return local


def is_on_host(address: IpAddress) -> bool:
    """True if an interface has the address. Raises KernelError.

    A test by bind() would not do: hosts with floating addresses often have ip_nonlocal_bind set.
    """
    return address.is_loopback or any(each.address == address for each in read_host_addresses(every=True))


def source_address_for(destination: IpAddress) -> IpAddress | None:
    """The source address of the route to a destination; None without a route. Sends nothing."""
    family = socket.AF_INET if destination.version == 4 else socket.AF_INET6
    try:
        with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as unsent:
            unsent.connect((str(destination), _DISCARD_PORT))
            return ip_address(unsent.getsockname()[0].partition("%")[0])
    except OSError, ValueError:
        return None


def read_host_addresses(*, every: bool = False) -> tuple[HostAddress, ...]:
    """Ask the kernel for the host's stable global addresses, or for `every` address. Raises KernelError."""
    return tuple(
        HostAddress(each.interface, each.address)
        for each in addresses.list_addresses_blocking(timeout_s=_ANSWER_WAIT_S)
        if every or (each.is_global and not each.flags & _UNSTABLE_FLAGS)
    )


async def ask_host_addresses(*, every: bool = False) -> tuple[HostAddress, ...]:
    """Run `read_host_addresses` in a thread, and retry until it succeeds.

    The kernel can take seconds to answer while hundreds of interfaces are created or deleted.
    """
    while True:
        with suppress(KernelError):
            return await trio.to_thread.run_sync(partial(read_host_addresses, every=every))
        await trio.sleep(_RETRY_S)
