"""Resolves the DNS name of a seed with the host's resolver, for the daemon and for `doctor`."""

import socket
from collections.abc import Awaitable, Callable
from functools import partial
from ipaddress import IPv6Address, ip_address

import trio

from gossipsa.config_files.seeds import SeedName
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Endpoint, IpAddress

type Resolve = Callable[[str], Awaitable[tuple[IpAddress, ...]]]
"""Returns the addresses of a host name. Raises OSError."""

_THREADS_MAX = 8


class SeedLookupError(GossipsaError):
    """A seed's name does not resolve to an address that this gateway can use."""


def system_resolver() -> Resolve:
    """The host's resolver, with a thread limit of its own.

    A lookup blocks a thread for many seconds if the DNS server is down. With trio's shared limit, that would
    delay the daemon's file writes and reloads.
    """
    limiter = trio.CapacityLimiter(_THREADS_MAX)

    async def resolve(host: str) -> tuple[IpAddress, ...]:
        ask = partial(socket.getaddrinfo, host.encode("ascii"), None, type=socket.SOCK_DGRAM)
        answers = await trio.to_thread.run_sync(ask, abandon_on_cancel=True, limiter=limiter)
        return tuple(_plain_address(str(answer[4][0])) for answer in answers)

    return resolve


async def look_up_seed(name: SeedName, *, listen: IpAddress, resolve: Resolve) -> tuple[Endpoint, ...]:
    """The addresses of a seed that a socket bound to `listen` can reach. Raises SeedLookupError.

    The result is sorted, so that a DNS server that rotates its records does not cause a change.
    """
    try:
        found = sorted(set(await resolve(name.host)), key=lambda address: (address.version, address))
    except OSError as error:
        raise SeedLookupError(f"cannot resolve the seed {name.host}: {error.strerror or error}") from None
    usable = tuple(Endpoint(address, name.port) for address in found if _can_reach(listen, address))
    if not usable:
        raise SeedLookupError(
            f"the seed {name.host} has no address that a gateway listening on {listen} can reach "
            f"(it resolves to {', '.join(map(str, found[:4])) or 'nothing'})"
        )
    return usable


def _plain_address(text: str) -> IpAddress:
    address = ip_address(text.partition("%")[0])
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def _can_reach(listen: IpAddress, address: IpAddress) -> bool:
    # Filtering resolvers answer 0.0.0.0 for a name that they block.
    if address.is_unspecified or address.is_multicast:
        return False
    is_dual_stack = listen.version == 6 and listen.is_unspecified
    return is_dual_stack or address.version == listen.version
