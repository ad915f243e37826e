"""A netlink request without trio and without privileges, for threads and commands."""

import errno
import socket

from gossipsa.backends.netlink.framing import (
    HEADER,
    NLM_F_ACK,
    NLMSG_DONE,
    NLMSG_ERROR,
    NetlinkRefusal,
    read_answer,
    split_messages,
)

_RECEIVE_BYTES = 64 * 1024


def exchange(
    protocol: int, request: bytearray, *, timeout_s: float, what: str
) -> list[bytes] | NetlinkRefusal:
    """Send a request. Returns the payloads of the answers, or the kernel's refusal.

    Raises:
        KernelError: the socket failed or timed out. The message starts with `what`.
    """
    length, kind, flags, _, _ = HEADER.unpack_from(request)
    payloads: list[bytes] = []
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol) as kernel:
            kernel.settimeout(timeout_s)
            kernel.send(HEADER.pack(length, kind, flags | NLM_F_ACK, 1, 0) + request[HEADER.size :])
            while True:
                datagram = kernel.recv(_RECEIVE_BYTES)
                for message in split_messages(datagram):
                    if message.type in (NLMSG_DONE, NLMSG_ERROR):
                        return read_answer(datagram, message) or payloads
                    payloads.append(datagram[message.start : message.end])
    except OSError as error:
        raise NetlinkRefusal(error.errno or errno.ETIMEDOUT, "").to_error(what) from error
