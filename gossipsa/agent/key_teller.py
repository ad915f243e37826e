"""Derives the key that protects ticket messages from the ESP keys that a client shares with its gateway.

Reading the kernel's SAs needs CAP_NET_ADMIN, so a small separate process does it. That process answers one
request, for the derived key of an SPI. It reads nothing from the network and never reveals an ESP key. The
agent, which does parse network input, has no capabilities.
"""

import errno
import logging
import os
import signal
import socket
import struct
from typing import NoReturn

import trio

from gossipsa.agent.privileges import CAP_NET_ADMIN, keep_capabilities
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    ALGORITHM_NAME_BYTES,
    IPPROTO_ESP,
    UserSaInfo,
    UserSaInfoField,
    XfrmAttribute,
    XfrmMessageType,
    pack_address,
)
from gossipsa.backends.netlink.framing import (
    NETLINK_XFRM,
    NetlinkRefusal,
    encode_request,
    split_attributes,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.core.model.ticket_datagrams import channel_key
from gossipsa.daemon.process.hardening import harden_process
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress, Secret

HIDDEN = "tickets are unavailable: the kernel hides SA keys even from root (lockdown in confidentiality mode)"

_WHAT = "cannot read the keys of SAs"
_TIMEOUT_S = 5.0
_REQUEST = struct.Struct("=16s4sHBx")
"""xfrm_usersa_id: the gateway's address, SPI, address family, protocol."""
_KEY, _NONE, _REFUSED = b"k", b"n", b"r"
_ANSWER_BYTES_MAX = 4096
_KEY_BITS = struct.Struct(f"={ALGORITHM_NAME_BYTES}xI")
_HEADER_BYTES = {
    # Header size of xfrm_algo, and of the variants that add an ICV length.
    XfrmAttribute.ALG_CRYPT: ALGORITHM_NAME_BYTES + 4,
    XfrmAttribute.ALG_AEAD: ALGORITHM_NAME_BYTES + 8,
    XfrmAttribute.ALG_AUTH_TRUNC: ALGORITHM_NAME_BYTES + 8,
}

logger = logging.getLogger(__name__)


class KeyTeller:
    """The agent's end of the channel to the privileged process.

    Args:
        channel: the socket that `start_key_teller` returned.
    """

    def __init__(self, channel: socket.socket) -> None:
        channel.setblocking(False)
        self._channel = trio.socket.from_stdlib_socket(channel)
        self._lock = trio.Lock()

    async def key_of(self, spi: int, gateway: IpAddress) -> Secret | None:
        """Return the key derived from an outbound SA to a gateway, or None if there is no such SA.

        Raises:
            KernelError: the kernel refuses or hides the keys, or the privileged process does not answer.
        """
        family = socket.AF_INET if gateway.version == 4 else socket.AF_INET6
        question = _REQUEST.pack(pack_address(gateway), spi.to_bytes(4, "big"), family, IPPROTO_ESP)
        async with self._lock:
            try:
                with trio.fail_after(2 * _TIMEOUT_S):
                    await self._channel.send(question)
                    # Skip late responses to cancelled requests.
                    while answer := await self._channel.recv(_ANSWER_BYTES_MAX):
                        if answer.startswith(question):
                            break
            except OSError, trio.TooSlowError:
                answer = b""
        if not answer:
            raise KernelError(
                "the process that reads SA keys does not answer; restart the client agent", errno=0
            )
        kind, told = answer[_REQUEST.size : _REQUEST.size + 1], answer[_REQUEST.size + 1 :]
        if kind == _REFUSED:
            raise KernelError(told.decode(errors="replace"), errno=0)
        return Secret(told) if kind == _KEY else None


def start_key_teller() -> socket.socket:
    """Fork the privileged process, which exits when this one does. Call this before starting threads.

    Returns:
        The socket to pass to `KeyTeller`.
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
        # Ignore Ctrl-C: this process exits when the agent closes the channel.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        harden_process()
        keep_capabilities(CAP_NET_ADMIN)
        trio.run(serve_keys, channel)
        status = 0
    except BaseException as error:  # The forked child must never unwind into the parent's code.
        logger.warning("tickets are unavailable: the process that reads SA keys exited: %s", error)
    finally:
        os._exit(status)


async def serve_keys(channel: socket.socket) -> None:
    """Answer key requests until the channel is closed."""
    channel.setblocking(False)
    questions = trio.socket.from_stdlib_socket(channel)
    with RequestSocket(NETLINK_XFRM, timeout_s=_TIMEOUT_S) as kernel:
        while question := await questions.recv(_REQUEST.size + 1):
            if len(question) != _REQUEST.size:
                return
            try:
                key = await _read_key(kernel, question)
                answer = _NONE if key is None else _KEY + key
            except KernelError as error:
                answer = _REFUSED + str(error).encode()
            await questions.send(question + answer)


async def _read_key(kernel: RequestSocket, sa_id: bytes) -> Secret | None:
    """Look up an SA in the kernel and return its derived key, if any. Raises KernelError."""
    (found,) = await kernel.ask([encode_request(XfrmMessageType.GETSA, sa_id)], _derived)
    if not isinstance(found, NetlinkRefusal):
        return found
    if found.errno != errno.ESRCH:
        raise found.to_error(_WHAT)

    def decode(buffer: memoryview, start: int, end: int) -> Secret | None:
        info = UserSaInfo(*UserSaInfoField.layout.unpack_from(buffer, start))
        known_id = _REQUEST.pack(info.destination, info.spi, info.family, info.protocol)
        return _derived(buffer, start, end) if known_id == sa_id else None

    # A lookup by SPI misses an SA with a mark, so search a dump of all SAs.
    all_found = await kernel.dump(encode_request(XfrmMessageType.GETSA, b""), decode, what=_WHAT)
    return all_found[0] if all_found else None


def _derived(buffer: memoryview, start: int, end: int) -> Secret | None:
    """Derive the key from an SA's netlink message. Return None if the SA has no keys yet."""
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
