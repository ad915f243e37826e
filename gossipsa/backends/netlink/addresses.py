"""Lists the addresses of the host's interfaces.

A takeover waits for this list, and a route-based gateway has addresses for each of its tunnels.
"""

import struct
from ipaddress import ip_network
from typing import NamedTuple

from gossipsa.backends.netlink.blocking import exchange
from gossipsa.backends.netlink.framing import (
    NETLINK_ROUTE,
    NLM_F_DUMP,
    Buffer,
    NetlinkFormatError,
    NetlinkRefusal,
    encode_request,
    split_payload,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.identifiers import IpAddress, IpNetwork

IFA_F_SECONDARY, IFA_F_DADFAILED, IFA_F_DEPRECATED, IFA_F_TENTATIVE = 0x01, 0x08, 0x20, 0x40

_RTM_GETADDR = 22
_IFA_ADDRESS, _IFA_LOCAL, _IFA_RT_PRIORITY = 1, 2, 9
_IFADDRMSG = struct.Struct("=4BI")
_WHAT = "cannot list the host's addresses"


class AddressEntry(NamedTuple):
    """An address of an interface."""

    interface: int
    address: IpAddress
    peer: IpAddress
    """The other end of a point-to-point link; otherwise the same as `address`."""
    prefix_bits: int
    flags: int
    is_global: bool
    metric: int

    @property
    def network(self) -> IpNetwork:
        """The network that the address connects the host to."""
        return ip_network((self.peer.packed, self.prefix_bits), strict=False)


async def list_addresses(requests: RequestSocket) -> list[AddressEntry]:
    """Return all IP addresses of the host. Raises KernelError."""
    return await requests.dump(_encode_dump(), decode_address, what=_WHAT)


def list_addresses_blocking(*, timeout_s: float) -> list[AddressEntry]:
    """Like `list_addresses`, without trio and without privileges."""
    payloads = exchange(NETLINK_ROUTE, _encode_dump(), timeout_s=timeout_s, what=_WHAT)
    if isinstance(payloads, NetlinkRefusal):
        raise payloads.to_error(_WHAT)
    return [entry for each in payloads if (entry := decode_address(each, 0, len(each)))]


def decode_address(buffer: Buffer, start: int, end: int) -> AddressEntry | None:
    """Decode an RTM_NEWADDR message. None unless it has an IP address. Raises NetlinkFormatError."""
    (family, prefix_bits, flags, scope, interface), attributes = split_payload(_IFADDRMSG, buffer, start, end)
    if family not in FAMILIES.values():
        return None
    local = attributes.address(_IFA_LOCAL)
    if (peer := attributes.address(_IFA_ADDRESS) or local) is None:
        return None
    if prefix_bits > peer.max_prefixlen:
        raise NetlinkFormatError("address has an impossible prefix length")
    metric = attributes.number(_IFA_RT_PRIORITY)
    return AddressEntry(interface, local or peer, peer, prefix_bits, flags, scope == 0, metric)


def _encode_dump() -> bytearray:
    return encode_request(_RTM_GETADDR, bytes(_IFADDRMSG.size), flags=NLM_F_DUMP)
