"""The socket for the kernel's events about connection tracking entries."""

import socket

from gossipsa.backends.netlink.framing import NETLINK_NETFILTER
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.backends.packets import bpf
from gossipsa.daemon.features.conntrack.messages import CT_DELETE, EVENT_GROUPS

_BUFFER_BYTES = 16 << 20
"""Room for about 25,000 events."""

_FIND_ATTRIBUTE = 0xFFFFF00C
"""SKF_AD_NLATTR: the offset of the attribute of type X, searched from offset A; 0 if there is none."""

_WITHOUT_BRIEF_TCP_STATES = (
    (bpf.LOAD_HALF, 0, 0, 4),  # The message type.
    (bpf.JUMP_IF_EQUAL, 10, 0, socket.htons(CT_DELETE)),
    (bpf.LOAD_CONSTANT, 0, 0, 20),  # The first attribute.
    (bpf.SET_X, 0, 0, 4),  # CTA_PROTOINFO
    (bpf.LOAD_WORD, 0, 0, _FIND_ATTRIBUTE),
    (bpf.JUMP_IF_EQUAL, 6, 0, 0),
    (bpf.SET_X_TO_A, 0, 0, 0),
    (bpf.LOAD_BYTE_AFTER_X, 0, 0, 12),  # The TCP state.
    (bpf.JUMP_IF_EQUAL, 4, 0, 1),  # SYN_SENT
    (bpf.JUMP_IF_EQUAL, 3, 0, 2),  # SYN_RECV
    (bpf.JUMP_IF_EQUAL, 2, 0, 4),  # FIN_WAIT
    (bpf.JUMP_IF_EQUAL, 1, 0, 6),  # LAST_ACK
    bpf.ACCEPT,
    bpf.DROP,
)
"""A classic BPF program. These states last one round trip, but cause most of a connection's events."""


class EventSocket(NetlinkSocket):
    """Receives one event in each datagram. Raises KernelError on construction."""

    def __init__(self) -> None:
        super().__init__(
            NETLINK_NETFILTER,
            receive_buffer_bytes=_BUFFER_BYTES,
            groups=EVENT_GROUPS,
            only=_WITHOUT_BRIEF_TCP_STATES,
        )
