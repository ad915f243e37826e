"""The socket for the kernel's events about connection tracking entries."""

from __future__ import annotations

import socket

from gossipsa.backends.kernel.xfrm.ike_sockets import attach_filter
from gossipsa.backends.kernel.xfrm.netlink import NetlinkRefusal
from gossipsa.backends.kernel.xfrm.request_socket import NetlinkSocket
from gossipsa.daemon._features.connections.messages import CT_DELETE, EVENT_GROUPS, NETLINK_NETFILTER

_BUFFER_BYTES = 16 << 20
"""Room for about 25,000 events."""

_LOAD_HALF, _LOAD_WORD, _LOAD_CONSTANT, _LOAD_X, _LOAD_BYTE_AT_X = 0x28, 0x20, 0x00, 0x01, 0x50
_A_TO_X, _JUMP_IF_EQUAL, _RETURN = 0x07, 0x15, 0x06
_FIND_ATTRIBUTE = 0xFFFFF00C
"""SKF_AD_NLATTR: the offset of the attribute of type X, searched from offset A; 0 if there is none."""

_WITHOUT_BRIEF_TCP_STATES = (
    (_LOAD_HALF, 0, 0, 4),  # The message type.
    (_JUMP_IF_EQUAL, 10, 0, socket.htons(CT_DELETE)),
    (_LOAD_CONSTANT, 0, 0, 20),  # The first attribute.
    (_LOAD_X, 0, 0, 4),  # CTA_PROTOINFO
    (_LOAD_WORD, 0, 0, _FIND_ATTRIBUTE),
    (_JUMP_IF_EQUAL, 6, 0, 0),
    (_A_TO_X, 0, 0, 0),
    (_LOAD_BYTE_AT_X, 0, 0, 12),  # The TCP state.
    (_JUMP_IF_EQUAL, 4, 0, 1),  # SYN_SENT
    (_JUMP_IF_EQUAL, 3, 0, 2),  # SYN_RECV
    (_JUMP_IF_EQUAL, 2, 0, 4),  # FIN_WAIT
    (_JUMP_IF_EQUAL, 1, 0, 6),  # LAST_ACK
    (_RETURN, 0, 0, 0xFFFFFFFF),
    (_RETURN, 0, 0, 0),
)
"""A classic BPF program. These states last one round trip, but cause most of a connection's events."""


class EventSocket(NetlinkSocket):
    """Receives one event in each datagram. Raises KernelError on construction."""

    def __init__(self) -> None:
        super().__init__(NETLINK_NETFILTER, receive_buffer_bytes=_BUFFER_BYTES, groups=EVENT_GROUPS)
        try:
            attach_filter(self._plain, _WITHOUT_BRIEF_TCP_STATES)
        except OSError as error:
            self.close()
            raise NetlinkRefusal(error.errno or 0, "").to_error("cannot filter connection events") from None
