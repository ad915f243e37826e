from __future__ import annotations

import errno
import socket

from gossipsa.backends._netlink.framing import NetlinkRefusal
from gossipsa.backends._netlink.routes import decode_next_hop, encode_lookup
from gossipsa.errors import KernelError


class HostAddresses:
    async def interface_towards(self, address: IpAddress) -> int:
        """Return the index of the interface whose network contains an address. Raises KernelError."""
        (found,) = await self.requests.ask([encode_lookup(address)], decode_next_hop)
        if isinstance(found, NetlinkRefusal) or found.gateway is not None:
            raise KernelError(
                f"{address} is not in the network of any interface; set `[addresses] interface`",
                errno=errno.ENETUNREACH,
            )
        return found.interface_index


def has_interface(index: int) -> bool:
    """Tell whether an interface with this index exists."""
    try:
        socket.if_indextoname(index)
    except OSError:
        return False
    return True
