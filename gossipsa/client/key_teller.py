"""What a client and its gateway alone know: a key that follows from those of their ESP SA.

To see the kernel's SAs takes CAP_NET_ADMIN. So a small process has that, and answers one question: what is
the key for tickets under this SPI? It reads nothing from the network, and tells no ESP key. The helper, which
does read, has no rights.
"""

from __future__ import annotations

import errno
import logging
import os
import signal
import socket
import struct
from typing import NoReturn

import trio

from gossipsa.backends.kernel.xfrm.netlink import (
    HEADER,
    NETLINK_XFRM,
    NLM_F_REQUEST,
    NetlinkRefusal,
    split_attributes,
)
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.uapi import (
    ALGORITHM_NAME_BYTES,
    IPPROTO_ESP,
    UserSaInfo,
    UserSaInfoField,
    XfrmAttribute,
    XfrmMessageType,
    pack_address,
)
from gossipsa.client.privileges import CAP_NET_ADMIN, keep_capabilities
from gossipsa.core.model.ticket_datagrams import channel_key
from gossipsa.daemon.hardening import harden_process
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress, Secret

HIDDEN = "tickets are unavailable: the kernel hides SA keys even from root (lockdown in confidentiality mode)"

_WHAT = "cannot read the keys of SAs"
_TIMEOUT_S = 5.0
_QUESTION = struct.Struct("=16s4sHBx")
"""xfrm_usersa_id: the gateway's address, SPI, address family, protocol."""
_KEY, _NONE, _REFUSED = b"k", b"n", b"r"
_ANSWER_BYTES_MAX = 4096
_KEY_BITS = struct.Struct(f"={ALGORITHM_NAME_BYTES}xI")
_HEADER_BYTES = {
    # xfrm_algo, and those that have the length of the ICV as well.
    XfrmAttribute.ALG_CRYPT: ALGORITHM_NAME_BYTES + 4,
    XfrmAttribute.ALG_AEAD: ALGORITHM_NAME_BYTES + 8,
    XfrmAttribute.ALG_AUTH_TRUNC: ALGORITHM_NAME_BYTES + 8,
}

logger = logging.getLogger(__name__)


class KeyTeller:
    """The helper's end.

    Args:
        channel: to the process that `start_key_teller` started.
    """

    def __init__(self, channel: socket.socket) -> None:
        channel.setblocking(False)
        self._channel = trio.socket.from_stdlib_socket(channel)
        self._lock = trio.Lock()

    async def key_of(self, spi: int, gateway: IpAddress) -> Secret | None:
        """The key that belongs to the SA under which this computer sends to a gateway. None if there is none.

        Raises:
            KernelError: the kernel does not tell, or nobody answers.
        """
        family = socket.AF_INET if gateway.version == 4 else socket.AF_INET6
        question = _QUESTION.pack(pack_address(gateway), spi.to_bytes(4, "big"), family, IPPROTO_ESP)
        async with self._lock:
            try:
                with trio.fail_after(2 * _TIMEOUT_S):
                    await self._channel.send(question)
                    # The answer to one that was cancelled may still come.
                    while answer := await self._channel.recv(_ANSWER_BYTES_MAX):
                        if answer.startswith(question):
                            break
            except (OSError, trio.TooSlowError):
                answer = b""
        if not answer:
            raise KernelError(
                "the process that reads SA keys does not answer; restart the client agent", errno=0
            )
        kind, told = answer[_QUESTION.size : _QUESTION.size + 1], answer[_QUESTION.size + 1 :]
        if kind == _REFUSED:
            raise KernelError(told.decode(errors="replace"), errno=0)
        return Secret(told) if kind == _KEY else None


def start_key_teller() -> socket.socket:
    """Starts the other process, which ends with this one. Call it before there are threads.

    Returns:
        The channel to it, for a `KeyTeller`.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork() == 0:
        ours.close()
        _serve_and_exit(theirs)
    theirs.close()
    return ours


def _serve_and_exit(channel: socket.socket) -> NoReturn:
    status = 1
    try:
        # The helper decides when it is over.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        harden_process()
        keep_capabilities(CAP_NET_ADMIN)
        trio.run(serve_keys, channel)
        status = 0
    except BaseException as error:  # Nothing of the parent's is to run here.
        logger.warning("tickets are unavailable: the process that reads SA keys exited: %s", error)
    finally:
        os._exit(status)


async def serve_keys(channel: socket.socket) -> None:
    """Answer until the other end is closed."""
    channel.setblocking(False)
    questions = trio.socket.from_stdlib_socket(channel)
    with RequestSocket(NETLINK_XFRM, timeout_s=_TIMEOUT_S) as kernel:
        while question := await questions.recv(_QUESTION.size + 1):
            if len(question) != _QUESTION.size:
                return
            try:
                key = await _read_key(kernel, question)
                answer = _NONE if key is None else _KEY + key
            except KernelError as error:
                answer = _REFUSED + str(error).encode()
            await questions.send(question + answer)


async def _read_key(kernel: RequestSocket, sa_id: bytes) -> Secret | None:
    """Raises KernelError."""
    size = HEADER.size + len(sa_id)
    request = bytearray(HEADER.pack(size, XfrmMessageType.GETSA, NLM_F_REQUEST, 0, 0) + sa_id)
    (found,) = await kernel.ask([request], _derived)
    if not isinstance(found, NetlinkRefusal):
        return found
    if found.errno != errno.ESRCH:
        raise found.to_error(_WHAT)

    def decode(buffer: memoryview, start: int, end: int) -> Secret | None:
        info = UserSaInfo(*UserSaInfoField.layout.unpack_from(buffer, start))
        known_id = _QUESTION.pack(info.destination, info.spi, info.family, info.protocol)
        return _derived(buffer, start, end) if known_id == sa_id else None

    # One with a mark is not found by its SPI.
    request = bytearray(HEADER.pack(HEADER.size, XfrmMessageType.GETSA, NLM_F_REQUEST, 0, 0))
    all_found = await kernel.dump(request, decode, what=_WHAT)
    return all_found[0] if all_found else None


def _derived(buffer: memoryview, start: int, end: int) -> Secret | None:
    """From an SA as the kernel shows it. None if it has no keys yet."""
    keys: dict[int, bytes] = {}
    for kind, value, value_end in split_attributes(buffer, start + UserSaInfoField.layout.size, end):
        if kind in _HEADER_BYTES:
            (bits,) = _KEY_BITS.unpack_from(buffer, value)
            first = value + _HEADER_BYTES[XfrmAttribute(kind)]
            keys[kind] = bytes(buffer[first : min(first + (bits + 7) // 8, value_end)])
    encryption = keys.get(XfrmAttribute.ALG_AEAD) or keys.get(XfrmAttribute.ALG_CRYPT, b"")
    integrity = keys.get(XfrmAttribute.ALG_AUTH_TRUNC, b"")
    if not encryption + integrity:
        return None
    if not any(encryption + integrity):
        raise KernelError(HIDDEN, errno=0)
    return channel_key(encryption, integrity)
