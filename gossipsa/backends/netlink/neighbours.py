"""Reads the kernel's ARP and neighbour discovery caches."""

from ipaddress import ip_address
from typing import NamedTuple

from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import Buffer
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.identifiers import IpAddress

NUD_INCOMPLETE, NUD_REACHABLE, NUD_FAILED, NUD_NOARP, NUD_PERMANENT = 0x01, 0x02, 0x20, 0x40, 0x80


class Neighbour(NamedTuple):
    """An address on a link, with its NUD_ state."""

    address: IpAddress
    state: int


async def list_neighbours(requests: RequestSocket, interface: int) -> list[Neighbour]:
    """Return the neighbours on one interface. Raises KernelError."""
    request = rtnl.request("RTM_GETNEIGH", NDA_IFINDEX=interface)
    return await requests.dump(request, decode_neighbour, what="cannot list neighbours")


async def neighbour_state(requests: RequestSocket, interface: int, address: IpAddress) -> int:
    """Return the NUD_ state of a neighbour; 0 if it has no entry. Raises KernelError."""
    request = rtnl.request(
        "RTM_GETNEIGH", family=FAMILIES[address.version], ifindex=interface, NDA_DST=address
    )
    (found,) = await requests.ask([request], decode_neighbour)
    return found.state if isinstance(found, Neighbour) else 0


def decode_neighbour(buffer: Buffer, start: int, end: int) -> Neighbour:
    """Decode an RTM_NEWNEIGH message. Raises NetlinkFormatError."""
    with rtnl.decoded("RTM_NEWNEIGH", buffer[start:end]) as neighbour:
        return Neighbour(ip_address(neighbour.get_attr("NDA_DST")), neighbour["state"])
