"""Checks that a host answers an ICMP echo request, or accepts a TCP connection."""

import os
import socket
import struct

import trio

from gossipsa.backends.packets.ip import ECHO_REPLY, ECHO_REQUEST, FAMILIES, ICMP, checksum
from gossipsa.identifiers import Endpoint, IpAddress

_HEADER = struct.Struct("!BBH")
"""ICMP type, code and checksum."""
_TOKEN_BYTES = 12
"""Identifier, sequence number and data are random, and the reply must repeat them."""
PING_LABEL = b"gossipsa"
"""Ends the data, so that a capture shows who pings."""
_RECEIVE_BYTES = 256


async def check_ping(address: IpAddress, *, timeout_s: float) -> str:
    """Send one echo request. Returns the problem, or an empty string if the host answered."""
    version, token = address.version, os.urandom(_TOKEN_BYTES) + PING_LABEL
    try:
        raw = trio.socket.socket(FAMILIES[version], socket.SOCK_RAW, ICMP[version])
    except OSError as error:
        return f"cannot open an ICMP socket, which needs CAP_NET_RAW: {error.strerror}"
    try:
        with raw, trio.move_on_after(timeout_s):
            await raw.connect((str(address), 0))
            await raw.send(_echo_request(token, version))
            while decode_echo_reply(await raw.recv(_RECEIVE_BYTES), version=version) != token:
                pass
            return ""
    except OSError as error:
        return _in_words(error)
    return _no_answer(timeout_s)


async def check_tcp(endpoint: Endpoint, *, timeout_s: float) -> str:
    """Open a connection and close it. Returns the problem, or an empty string if the host accepted it."""
    try:
        with (
            trio.socket.socket(FAMILIES[endpoint.address.version], socket.SOCK_STREAM) as stream,
            trio.move_on_after(timeout_s),
        ):
            await stream.connect((str(endpoint.address), endpoint.port))
            return ""
    except OSError as error:
        return _in_words(error)
    return _no_answer(timeout_s)


def decode_echo_reply(packet: bytes, *, version: int) -> bytes | None:
    """What an echo reply repeats; None for any other packet. IPv4 packets start with the IP header."""
    message = packet[4 * (packet[0] & 0x0F) :] if version == 4 and packet else packet
    return message[_HEADER.size :] if message[:2] == bytes([ECHO_REPLY[version], 0]) else None


def _echo_request(token: bytes, version: int) -> bytes:
    """The kernel replaces the checksum of ICMPv6, which also covers the addresses."""
    blank = _HEADER.pack(ECHO_REQUEST[version], 0, 0) + token
    return _HEADER.pack(ECHO_REQUEST[version], 0, checksum(blank)) + token


def _in_words(error: OSError) -> str:
    return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)


def _no_answer(timeout_s: float) -> str:
    return f"no answer within {timeout_s:g} s"
