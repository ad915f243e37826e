"""Lists, adds and removes the addresses of this host's interfaces, and their host routes.

A service address is added as a /32 or /128, so that it creates no network route and the kernel does not pick
it as a source address. For the same reason, an IPv6 address is marked deprecated. Duplicate address detection
is off (`nodad`), because it takes a second and the mesh has already decided which gateway holds the address.

The address's metric decreases each time it moves. Routers can thus prefer the newer of two announcements, and
a restarted gossipsa can recover the epoch in which the host took the address.
"""

from __future__ import annotations

import errno
import socket
import struct
import sys
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, NamedTuple

from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from gossipsa.backends.kernel.xfrm.netlink import (
    HEADER,
    NETLINK_ROUTE,
    NLM_F_CREATE,
    NLM_F_REPLACE,
    NLM_F_REQUEST,
    NetlinkRefusal,
    split_attributes,
)
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.routes import decode_next_hop, decode_own_route, encode_lookup
from gossipsa.backends.kernel.xfrm.uapi import family_of, unpack_address
from gossipsa.errors import GossipsaError, KernelError
from gossipsa.identifiers import Epoch, IpAddress

_RTM_NEWLINK = 16
_RTM_NEWADDR, _RTM_DELADDR, _RTM_GETADDR = 20, 21, 22
_RTM_NEWROUTE, _RTM_DELROUTE, _RTM_GETROUTE = 24, 25, 26
_IFA_ADDRESS, _IFA_LOCAL, _IFA_RT_PRIORITY = 1, 2, 9
_IFADDRMSG = struct.Struct("=BBBBI")
_IFA_F_NODAD = 0x02
_IFA_F_NOPREFIXROUTE = 0x200
_FOREVER_S = 0xFFFFFFFF
_IFF_UP = 1
_RTN_UNICAST = 1
_SCOPE_LINK, _SCOPE_NOWHERE = 253, 255
METRIC_FIRST = 10_000_000
"""The metric at epoch 0. It fits OSPF's 24 bits."""
_METRIC_LAST = 1_000_000


def metric_of(epoch: Epoch) -> int:
    """Return the metric for an epoch: lower for newer epochs, and outside the range of client routes."""
    return max(METRIC_FIRST - epoch.counter, _METRIC_LAST)


class PlacedAddress(NamedTuple):
    """An address, and the index of its interface."""

    address: IpAddress
    interface: int
    has_network: bool
    """False for a /32 or /128 address, such as a service address."""
    metric: int

    @property
    def counter(self) -> int:
        """The counter of the epoch in which the address was taken; 0 if gossipsa did not add it."""
        return METRIC_FIRST - self.metric if _METRIC_LAST <= self.metric <= METRIC_FIRST else 0


class HostAddresses:
    """Manages the host's addresses through an rtnetlink socket."""

    def __init__(self, *, timeout_s: float = 5.0) -> None:
        self._requests = RequestSocket(NETLINK_ROUTE, timeout_s=timeout_s)

    def close(self) -> None:
        self._requests.close()

    async def listed(self) -> list[PlacedAddress]:
        """Return all addresses of the host. Raises KernelError."""
        request = HEADER.pack(HEADER.size + _IFADDRMSG.size, _RTM_GETADDR, NLM_F_REQUEST, 0, 0)
        return await self._requests.dump(
            bytearray(request + bytes(_IFADDRMSG.size)), _decode, what="cannot list addresses"
        )

    async def among(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Return the candidates that the host has. Raises KernelError."""
        listed = {placed.address: placed for placed in await self.listed()}
        return tuple(listed[address] for address in candidates if address in listed)

    async def interface_towards(self, address: IpAddress) -> int:
        """Return the index of the interface whose network contains an address. Raises KernelError."""
        (found,) = await self._requests.ask([encode_lookup(address)], decode_next_hop)
        if isinstance(found, NetlinkRefusal) or found.gateway is not None:
            raise KernelError(
                f"{address} is not in the network of any interface; set `[addresses] interface`",
                errno=errno.ENETUNREACH,
            )
        return found.interface_index

    async def add(self, address: IpAddress, interface: int, epoch: Epoch) -> None:
        """Add an address to an interface, without a prefix route. Raises KernelError."""
        refusal = await self._execute(_RTM_NEWADDR, address, interface, metric=metric_of(epoch))
        if refusal is not None and refusal.errno != errno.EEXIST:
            raise refusal.to_error(f"cannot add {address}")

    @asynccontextmanager
    async def adding(self, address: IpAddress, interface: int, epoch: Epoch) -> AsyncIterator[None]:
        """Add an address, and remove it again if the block that announces it fails. Raises KernelError.

        Another gateway takes the address after such a failure, so it must not remain here. An address that
        the host already had stays, because clients are using it.
        """
        was_here = await self.among((address,))
        await self.add(address, interface, epoch)
        try:
            yield
        except GossipsaError:
            if not was_here:
                await self.remove(address)
            raise

    async def remove(self, address: IpAddress) -> None:
        """Remove an address from every interface that has it. Raises KernelError."""
        for placed in await self.listed():
            if placed.address == address:
                refusal = await self._execute(_RTM_DELADDR, address, placed.interface)
                if refusal is not None and refusal.errno != errno.EADDRNOTAVAIL:
                    raise refusal.to_error(f"cannot remove {address}")

    async def make_device(self, name: str) -> None:
        """Create a dummy device unless it exists, and bring it up. Raises KernelError."""
        message = ifinfmsg()
        message["header"]["type"] = _RTM_NEWLINK
        message["header"]["flags"] = NLM_F_REQUEST | NLM_F_CREATE
        message["flags"] = message["change"] = _IFF_UP
        message["attrs"] = [
            ("IFLA_IFNAME", name),
            ("IFLA_LINKINFO", {"attrs": [("IFLA_INFO_KIND", "dummy")]}),
        ]
        message.encode()
        (refusal,) = await self._requests.execute([message.data])
        if refusal is not None and refusal.errno != errno.EEXIST:
            raise refusal.to_error(f"cannot create the device {name}")

    async def route(
        self, address: IpAddress, interface: int, *, protocol: int, table: int, metric: int
    ) -> None:
        """Replace the host route to an address, which a routing daemon announces. Raises KernelError."""
        await self.unroute(address, protocol=protocol, table=table)
        message = _route(_RTM_NEWROUTE, address, protocol=protocol, table=table)
        message["header"]["flags"] |= NLM_F_CREATE | NLM_F_REPLACE
        message["type"] = _RTN_UNICAST
        message["scope"] = _SCOPE_LINK if address.version == 4 else 0
        message["attrs"] += [("RTA_OIF", interface), ("RTA_PRIORITY", metric)]
        message.encode()
        (refusal,) = await self._requests.execute([message.data])
        if refusal is not None:
            raise refusal.to_error(f"cannot add a route to {address}")

    async def is_routed(self, placed: PlacedAddress, *, protocol: int, table: int) -> bool:
        """Tell whether the route that `route` adds is there. Raises KernelError."""
        message = rtmsg()
        message["header"]["type"] = _RTM_GETROUTE
        message["header"]["flags"] = NLM_F_REQUEST
        message["family"] = family_of(placed.address)
        message["proto"] = protocol
        message["attrs"] = [("RTA_OIF", placed.interface)]
        message.encode()
        decode = partial(decode_own_route, protocol=protocol, table=table)
        return placed.address in await self._requests.dump(message.data, decode, what="cannot list routes")

    async def unroute(self, address: IpAddress, *, protocol: int, table: int) -> None:
        """Delete all of gossipsa's host routes to an address. Raises KernelError."""
        while True:
            # Without a metric, each request deletes the first route of this protocol.
            message = _route(_RTM_DELROUTE, address, protocol=protocol, table=table)
            message["scope"] = _SCOPE_NOWHERE
            message.encode()
            (refusal,) = await self._requests.execute([message.data])
            if refusal is not None:
                if refusal.errno == errno.ESRCH:
                    return
                raise refusal.to_error(f"cannot delete the route to {address}")

    async def _execute(
        self, message_type: int, address: IpAddress, interface: int, *, metric: int = 0
    ) -> NetlinkRefusal | None:
        message = ifaddrmsg()
        message["header"]["type"] = message_type
        message["header"]["flags"] = NLM_F_REQUEST | NLM_F_CREATE | NLM_F_REPLACE
        message["family"] = family_of(address)
        message["prefixlen"] = address.max_prefixlen
        message["index"] = interface
        lifetime = {"ifa_preferred": 0, "ifa_valid": _FOREVER_S, "cstamp": 0, "tstamp": 0}
        is_old = address.version == 4
        message["attrs"] = [
            ("IFA_LOCAL", str(address)),
            ("IFA_ADDRESS", str(address)),
            ("IFA_FLAGS", _IFA_F_NOPREFIXROUTE | (0 if is_old else _IFA_F_NODAD)),
            *([] if is_old else [("IFA_CACHEINFO", lifetime)]),
            *([("IFA_RT_PRIORITY", metric)] if metric else []),
        ]
        message.encode()
        (refusal,) = await self._requests.execute([message.data])
        return refusal


def interface_index(name: str) -> int:
    """Return the index of a named interface. Raises KernelError."""
    try:
        return socket.if_nametoindex(name)
    except OSError as error:
        raise KernelError(f'there is no interface "{name}"', errno=error.errno or 0) from None


def has_interface(index: int) -> bool:
    """Tell whether an interface with this index exists."""
    try:
        socket.if_indextoname(index)
    except OSError:
        return False
    return True


def _route(message_type: int, address: IpAddress, *, protocol: int, table: int) -> Any:
    message = rtmsg()
    message["header"]["type"] = message_type
    message["header"]["flags"] = NLM_F_REQUEST
    message["family"] = family_of(address)
    message["dst_len"] = address.max_prefixlen
    message["proto"] = protocol
    message["attrs"] = [("RTA_DST", str(address)), ("RTA_TABLE", table)]
    return message


def _decode(buffer: bytes | bytearray | memoryview, start: int, end: int) -> PlacedAddress | None:
    family, prefix_bits, _, _, interface = _IFADDRMSG.unpack_from(buffer, start)
    values = {
        kind: bytes(buffer[value:value_end])
        for kind, value, value_end in split_attributes(buffer, start + _IFADDRMSG.size, end)
    }
    # On a point-to-point link, IFA_ADDRESS is the peer's address.
    packed = values.get(_IFA_LOCAL, values.get(_IFA_ADDRESS))
    if packed is None or family not in (socket.AF_INET, socket.AF_INET6):
        return None
    address = unpack_address(packed, family)
    metric = int.from_bytes(values.get(_IFA_RT_PRIORITY, b""), sys.byteorder)
    return PlacedAddress(address, interface, prefix_bits < address.max_prefixlen, metric)
