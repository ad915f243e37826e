"""Captures the packets of one drill on all interfaces, outside the firewall, as tcpdump would."""

from __future__ import annotations

import socket
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.xfrm.ike_sockets import Instruction, attach_filter
from gossipsa.daemon._features.verify.packets import TOKEN_MASK
from gossipsa.identifiers import IpAddress

_ALL_PROTOCOLS = 0x0003
_ETHERTYPES = {4: 0x0800, 6: 0x86DD}
_BYTES_MAX = 2_048
# Classic BPF (linux/filter.h). An instruction is the opcode, two jump distances and an operand.
_LOAD_WORD, _LOAD_WORD_AFTER_X, _SET_X, _SET_X_TO_HEADER_LENGTH = 0x20, 0x40, 0x01, 0xB1
_AND, _JUMP_IF_EQUAL, _RETURN = 0x54, 0x15, 0x06
_ETHERTYPE_OFFSET = 0xFFFF_F000
_Instruction = tuple[int, int, int, int]
_ACCEPT: _Instruction = (_RETURN, 0, 0, _BYTES_MAX)


class Captured(NamedTuple):
    """An IP packet that this host received or sent."""

    data: bytes
    interface: str
    is_outgoing: bool


class Tap:
    """A packet socket. The kernel passes it only packets that carry a token or go to the client's address.

    Raises:
        OSError: the socket cannot be opened.
    """

    def __init__(self, token: int, address: IpAddress) -> None:
        self._ethertype = _ETHERTYPES[address.version]
        self._socket = socket.socket(
            socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(_ALL_PROTOCOLS)
        )
        try:
            attach_filter(self._socket, [Instruction(*each) for each in _filter(token, address)])
            # Discard the unfiltered packets that arrived in between.
            while self._receive_nowait() is not None:
                pass
        except OSError:
            self._socket.close()
            raise

    async def aclose(self) -> None:
        """Close the socket in a thread: the kernel waits for all processors, which can take a while."""
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self._socket.close)

    async def receive(self) -> Captured:
        """Return the next packet. Raises OSError."""
        await trio.lowlevel.checkpoint()
        while (captured := self._receive_nowait()) is None:
            await trio.lowlevel.wait_readable(self._socket)
        return captured

    def pass_on(self, captured: Captured, hardware: bytes) -> None:
        """Send a packet unchanged to another host on the link where it arrived. Raises OSError."""
        self._socket.sendto(captured.data, (captured.interface, self._ethertype, 0, 0, hardware))

    def _receive_nowait(self) -> Captured | None:
        while True:
            try:
                data, (interface, _, kind, *_) = self._socket.recvfrom(_BYTES_MAX)
            except BlockingIOError:
                return None
            if kind in (socket.PACKET_HOST, socket.PACKET_OUTGOING):
                return Captured(data, interface, kind == socket.PACKET_OUTGOING)


def hardware_address(interface: str) -> bytes:
    """Return an interface's link-layer address. Raises OSError."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as link:
        link.bind((interface, 0))
        hardware: bytes = link.getsockname()[4]
        return hardware


def _filter(token: int, address: IpAddress) -> list[_Instruction]:
    program: list[_Instruction] = []
    for version, ethertype in _ETHERTYPES.items():
        tests = _accept_destination(address) if version == address.version else []
        tests.append((_SET_X_TO_HEADER_LENGTH, 0, 0, 0) if version == 4 else (_SET_X, 0, 0, 40))
        # The TCP sequence number, and then the acknowledgement number, an echo's data or the SPI in UDP.
        for offset in (4, 8):
            tests += [(_LOAD_WORD_AFTER_X, 0, 0, offset), (_AND, 0, 0, TOKEN_MASK)]
            tests += [(_JUMP_IF_EQUAL, 0, 1, token), _ACCEPT]
        program += [(_LOAD_WORD, 0, 0, _ETHERTYPE_OFFSET), (_JUMP_IF_EQUAL, 0, len(tests), ethertype), *tests]
    return [*program, (_RETURN, 0, 0, 0)]


def _accept_destination(address: IpAddress) -> list[_Instruction]:
    """Covers ICMP errors and later fragments, which have no token."""
    start = 16 if address.version == 4 else 24
    tests = [_ACCEPT]
    for offset in range(0, len(address.packed), 4):
        word = int.from_bytes(address.packed[offset : offset + 4], "big")
        tests = [(_LOAD_WORD, 0, 0, start + offset), (_JUMP_IF_EQUAL, 0, len(tests), word), *tests]
    return tests
