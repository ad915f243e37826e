"""Creates and queries network devices."""

import struct
from typing import NamedTuple

from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import NLM_F_CREATE, NLM_F_EXCL, Buffer, split_payload
from gossipsa.backends.netlink.sockets import RequestSocket

IFF_UP, IFF_RUNNING, IFF_NOARP, IFF_LOWER_UP = 0x1, 0x40, 0x80, 0x10000
IFINFOMSG = struct.Struct("=BxHiII")
"""Family, device type, index, flags, and the mask of the flags to change."""
_IFLA_CARRIER_CHANGES = 35
_IFLA_MASTER, _IFLA_LINKINFO, _IFLA_INFO_KIND = 10, 18, 1


class LinkState(NamedTuple):
    """A device's IFF_ flags, and how often its carrier has come or gone."""

    flags: int
    carrier_changes: int


def encode_device(name: str, kind: str, *, mtu: int, is_new: bool) -> bytearray:
    """Create a device that is up and does not use ARP, or bring an existing one into that state."""
    return rtnl.request(
        "RTM_NEWLINK",
        NLM_F_CREATE | NLM_F_EXCL if is_new else 0,
        flags=IFF_UP | IFF_NOARP,
        change=IFF_UP | IFF_NOARP,
        IFLA_IFNAME=name,
        IFLA_MTU=mtu,
        IFLA_LINKINFO={"attrs": [("IFLA_INFO_KIND", kind)]} if is_new else None,
    )


def encode_link_query(name: str) -> bytearray:
    """Ask for the device with this name."""
    # As bytes, because pyroute2 would size the attribute by the number of characters.
    return rtnl.request("RTM_GETLINK", IFLA_IFNAME=name.encode())


def decode_link_state(buffer: Buffer, start: int, end: int) -> LinkState:
    """Decode the response to a link query. Raises NetlinkFormatError."""
    (_, _, _, flags, _), attributes = split_payload(IFINFOMSG, buffer, start, end)
    return LinkState(flags, attributes.number(_IFLA_CARRIER_CHANGES))


async def host_only_bridges(requests: RequestSocket) -> set[int]:
    """Return the bridges whose ports lead only to containers and virtual machines. Raises KernelError."""

    def decode(buffer: Buffer, start: int, end: int) -> tuple[int, str, int]:
        (_, _, index, _, _), attributes = split_payload(IFINFOMSG, buffer, start, end)
        return index, attributes.nested(_IFLA_LINKINFO).text(_IFLA_INFO_KIND), attributes.number(_IFLA_MASTER)

    links = await requests.dump(rtnl.request("RTM_GETLINK"), decode, what="cannot list interfaces")
    with_uplink = {master for _, kind, master in links if kind not in ("veth", "tun")}
    return {index for index, kind, _ in links if kind == "bridge"} - with_uplink
