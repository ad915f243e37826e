"""Captures the packets of one drill on all interfaces, outside the firewall, as tcpdump would."""

import socket
from typing import NamedTuple

import trio

from gossipsa.backends.packets import bpf, ip
from gossipsa.backends.packets.link import ETH_P_ALL, open_packet_socket
from gossipsa.daemon.features.drills.packets import REDIRECT, TOKEN_MASK
from gossipsa.identifiers import IpAddress

_BYTES_MAX = 2_048
_PROTOCOL_AT = 9


class Captured(NamedTuple):
    """An IP packet that this host received or sent."""

    data: bytes
    interface: str
    is_outgoing: bool
    sender: bytes = b""
    """The hardware address of the previous hop."""


class Tap:
    """A packet socket for what carries a token or goes to the client's address, and for ICMP redirects.

    Raises:
        OSError: the socket cannot be opened.
    """

    def __init__(self, token: int, address: IpAddress) -> None:
        self._ethertype = ip.ETHERTYPES[address.version]
        self._socket = open_packet_socket(ETH_P_ALL, _filter(token, address))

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
                data, (interface, _, kind, _, sender) = self._socket.recvfrom(_BYTES_MAX)
            except BlockingIOError:
                return None
            if kind in (socket.PACKET_HOST, socket.PACKET_OUTGOING):
                return Captured(data, interface, kind == socket.PACKET_OUTGOING, sender)


def _filter(token: int, address: IpAddress) -> list[bpf.Instruction]:
    is_version = {version: (bpf.LOAD_WORD, bpf.ETHERTYPE_AT, kind) for version, kind in ip.ETHERTYPES.items()}
    # The address covers ICMP errors and later fragments, which have no token.
    is_for_client = bpf.has_address(ip.DESTINATION_AT[address.version], address)
    program = bpf.if_all([is_version[address.version], *is_for_client], bpf.ACCEPT)
    program += bpf.if_all(
        [is_version[4], (bpf.LOAD_BYTE, _PROTOCOL_AT, socket.IPPROTO_ICMP)],
        bpf.Instruction(bpf.SET_X_TO_HEADER_LENGTH, 0, 0, 0),
        *bpf.if_all([(bpf.LOAD_BYTE_AFTER_X, 0, REDIRECT)], bpf.ACCEPT),
    )
    accept_token = []
    # The TCP sequence number, and then the acknowledgement number, an echo's data or the SPI in UDP.
    for offset in (4, 8):
        accept_token += [
            bpf.Instruction(bpf.LOAD_WORD_AFTER_X, 0, 0, offset),
            bpf.Instruction(bpf.AND, 0, 0, TOKEN_MASK),
            bpf.Instruction(bpf.JUMP_IF_EQUAL, 0, 1, token),
            bpf.ACCEPT,
        ]
    for version, code, operand in ((4, bpf.SET_X_TO_HEADER_LENGTH, 0), (6, bpf.SET_X, ip.HEADER_BYTES[6])):
        program += bpf.if_all([is_version[version]], bpf.Instruction(code, 0, 0, operand), *accept_token)
    return [*program, bpf.DROP]
