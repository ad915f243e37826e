import struct

from gossipsa.backends.kernel.xfrm.netlink import NetlinkFormatError

_NDMSG = struct.Struct("=B3xiH2x")


def decode_neighbour_state(buffer: memoryview, start: int, end: int) -> int:
    """Decode the NUD_ state of a neighbour. Raises NetlinkFormatError."""
    if end - start < _NDMSG.size:
        raise NetlinkFormatError("neighbour message is truncated")
    state: int = _NDMSG.unpack_from(buffer, start)[2]
    return state
