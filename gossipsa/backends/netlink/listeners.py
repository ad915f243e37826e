"""Lists the sockets that get rtnetlink's notifications (include/uapi/linux/netlink_diag.h)."""

import socket
import struct
from typing import NamedTuple

from gossipsa.backends.netlink.blocking import exchange
from gossipsa.backends.netlink.framing import (
    NETLINK_ROUTE,
    NLM_F_DUMP,
    NetlinkRefusal,
    encode_request,
    split_payload,
)

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY = 4, 20
_REQUEST = struct.Struct("=BB6xI8x")
"""Family, protocol, and the attributes to show."""
_SOCKET = struct.Struct("=4xI20x")
"""The port."""
_SHOW_MEMORY_AND_GROUPS = 0x3
_MEMORY, _GROUPS = 0, 1
_BUFFER_AND_DROPS = struct.Struct("=4xI24xI")
_TIMEOUT_S = 5.0


class Listener(NamedTuple):
    """A socket that has joined a multicast group."""

    port: int
    buffer_bytes: int
    drops: int
    """The notifications that did not fit into the buffer, since the socket was opened."""


def route_listeners() -> list[Listener]:
    """Return the listeners of this network namespace. Blocks, and raises KernelError."""
    what = "cannot list netlink sockets"
    header = _REQUEST.pack(socket.AF_NETLINK, NETLINK_ROUTE, _SHOW_MEMORY_AND_GROUPS)
    request = encode_request(_SOCK_DIAG_BY_FAMILY, header, flags=NLM_F_DUMP)
    answers = exchange(_NETLINK_SOCK_DIAG, request, timeout_s=_TIMEOUT_S, what=what)
    if isinstance(answers, NetlinkRefusal):
        raise answers.to_error(what)
    return [
        Listener(port, *_BUFFER_AND_DROPS.unpack_from(attributes[_MEMORY]))
        for (port,), attributes in (split_payload(_SOCKET, each, 0, len(each)) for each in answers)
        if any(attributes.get(_GROUPS, b""))
    ]
