"""Finds the XFRM interface or VTI to which an SA belongs, on route-based gateways.

An XFRM interface uses the SAs with its ID (strongSwan's if_id). A VTI uses those whose mark is its key.
"""

import struct
from collections.abc import Iterable, Sequence
from socket import ntohl
from typing import NamedTuple

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.sa_record import decode_usersa_info
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    IPPROTO_ESP,
    Mark,
    MarkField,
    UserSaInfoField,
    XfrmAttribute,
    unpack_address,
)
from gossipsa.backends.netlink.framing import (
    NetlinkFormatError,
    encode_request,
    split_attributes,
    split_payload,
)
from gossipsa.backends.netlink.links import IFF_UP, IFINFOMSG
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.identifiers import IpAddress

_RTM_GETLINK = 18
_IFLA_IFNAME = 3
_IFLA_LINKINFO = 18
_IFLA_EXT_MASK = 29
_RTEXT_FILTER_SKIP_STATS = 8
_IFLA_INFO_KIND = 1
_IFLA_INFO_DATA = 2
_IFLA_INFO_SLAVE_KIND = 4
_IFLA_INFO_SLAVE_DATA = 5
_IFLA_VRF_PORT_TABLE = 1
_IFLA_XFRM_IF_ID = 2
_IFLA_VTI_OKEY = 3
_IFLA_VTI_LOCAL = 4
_IFLA_VTI_REMOTE = 5

_VTI_VERSIONS = {"vti": 4, "vti6": 6}
_KINDS = (b"xfrm\0", b"vti\0", b"vti6\0")


class Carrier(NamedTuple):
    """The fields of an outbound SA that tie it to an interface."""

    id: SaId
    source: IpAddress
    mark: Mark | None
    interface_id: int


class TunnelInterface(NamedTuple):
    """An XFRM interface, or a VTI."""

    name: str
    number: int
    """ifindex."""
    is_up: bool
    interface_id: int = 0
    """An XFRM interface's ID; 0 for a VTI."""
    version: int = 0
    """A VTI's outer IP version."""
    key: int = 0
    """The mark that a VTI sets on outbound packets."""
    local: IpAddress | None = None
    remote: IpAddress | None = None
    """With `local`, the endpoints that a VTI's SAs must have. None matches any."""
    vrf_table: int = 0
    """The routing table of its VRF; 0 if it is in none."""

    def has(self, carrier: Carrier) -> bool:
        """True if the SA encrypts traffic that is routed into this interface."""
        if carrier.interface_id or self.interface_id:
            return self.interface_id == carrier.interface_id
        mark = carrier.mark
        return (
            mark is not None
            and self.version == carrier.source.version
            and self.key & mark.mask == mark.value
            and self.local in (None, carrier.source)
            and self.remote in (None, carrier.id.destination)
        )


class NoInterfaceError(Exception):
    """The SAs of a route do not have exactly one usable interface."""


def interface_for(
    carriers: Iterable[Carrier], interfaces: Sequence[TunnelInterface]
) -> TunnelInterface | None:
    """Return the interface into which traffic for these SAs must be routed; None if they are policy-based.

    Raises:
        NoInterfaceError: the interface is missing or down, or the SAs belong to several.
    """
    found: dict[TunnelInterface | None, None] = {}
    for carrier in carriers:
        own = next((interface for interface in interfaces if interface.has(carrier)), None)
        if own is None and carrier.interface_id:
            raise NoInterfaceError(
                f"no XFRM interface has the if_id {carrier.interface_id} of the client's SAs"
            )
        found[own] = None
    if len(found) > 1:
        names = ", ".join("none" if interface is None else interface.name for interface in found)
        raise NoInterfaceError(f"the client's SAs belong to several interfaces ({names})")
    interface = next(iter(found), None)
    if interface is not None and not interface.is_up:
        raise NoInterfaceError(f"interface {interface.name}, which the client's SAs use, is down")
    return interface


async def dump_tunnel_interfaces(route: RequestSocket) -> list[TunnelInterface]:
    """Return all XFRM interfaces and VTIs. Raises KernelError."""
    without_statistics = (_IFLA_EXT_MASK, struct.pack("=I", _RTEXT_FILTER_SKIP_STATS))
    request = encode_request(_RTM_GETLINK, bytes(IFINFOMSG.size), [without_statistics])
    return await route.dump(request, decode_tunnel_interface, what="cannot list interfaces")


def decode_tunnel_interface(
    buffer: bytes | bytearray | memoryview, start: int, end: int
) -> TunnelInterface | None:
    """Decode an RTM_NEWLINK message. Returns None unless it is an XFRM interface or a VTI.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    # Skip other interfaces cheaply: there may be thousands, with some 50 attributes each.
    message = bytes(buffer[start:end])
    if not any(kind in message for kind in _KINDS):
        return None
    (_, _, index, flags, _), attributes = split_payload(IFINFOMSG, buffer, start, end)
    info = attributes.nested(_IFLA_LINKINFO)
    kind, data = info.text(_IFLA_INFO_KIND), info.nested(_IFLA_INFO_DATA)
    found = TunnelInterface(attributes.text(_IFLA_IFNAME), index, bool(flags & IFF_UP))
    if info.text(_IFLA_INFO_SLAVE_KIND) == "vrf":
        found = found._replace(vrf_table=info.nested(_IFLA_INFO_SLAVE_DATA).number(_IFLA_VRF_PORT_TABLE))
    # An XFRM interface without an ID takes it from each packet's route. gossipsa adds no such routes.
    if kind == "xfrm" and (interface_id := data.number(_IFLA_XFRM_IF_ID)):
        return found._replace(interface_id=interface_id)
    if kind not in _VTI_VERSIONS:
        return None
    ends = map(data.address, (_IFLA_VTI_LOCAL, _IFLA_VTI_REMOTE))
    local, remote = (None if each is None or not int(each) else each for each in ends)
    key = ntohl(data.number(_IFLA_VTI_OKEY))
    return found._replace(version=_VTI_VERSIONS[kind], key=key, local=local, remote=remote)


def decode_carrier(buffer: bytes | bytearray | memoryview, start: int, end: int) -> Carrier | None:
    """Decode a NEWSA message. None if it is not an ESP SA.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    info = decode_usersa_info(buffer, start, end)
    if info.protocol != IPPROTO_ESP:
        return None
    mark, interface_id = None, 0
    try:
        for kind, value, _ in split_attributes(buffer, start + UserSaInfoField.layout.size, end):
            if kind == XfrmAttribute.MARK:
                mark = Mark(*MarkField.layout.unpack_from(buffer, value))
            elif kind == XfrmAttribute.IF_ID:
                (interface_id,) = struct.unpack_from("=I", buffer, value)
    except struct.error as error:
        raise NetlinkFormatError("attribute of an SA is truncated") from error
    return Carrier(
        id=SaId(int.from_bytes(info.spi, "big"), unpack_address(info.destination, info.family)),
        source=unpack_address(info.source, info.family),
        mark=mark if mark is not None and mark.mask else None,
        interface_id=interface_id,
    )
