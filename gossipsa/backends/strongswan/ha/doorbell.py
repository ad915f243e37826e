"""Lets the reports of clients' liveness checks pile up in the HA socket, without delaying any other message.

Waking for each of them is a large part of what an idle client costs. While they are frequent, the daemon
waits on a second socket instead, which gets the first byte of every other message on the loopback interface.
"""

import math
import socket
from collections.abc import Sequence
from contextlib import suppress

import trio

from gossipsa.backends.packets import bpf
from gossipsa.backends.strongswan.ha.ha_attributes import MessageType

_PAUSE_S = 0.1
_FREQUENT = 20
"""Reports in one second."""
_CHECK = bytes([MessageType.IKE_MID_RESPONDER])
_HEADERS = {socket.AF_INET: (0x0800, 9, 20), socket.AF_INET6: (0x86DD, 6, 40)}
"""The EtherType, and the offsets of the protocol and of UDP. charon sends no IP options."""


class Doorbell:
    def __init__(self, family: socket.AddressFamily, port: int) -> None:
        self._family, self._port = family, port
        self._socket: socket.socket | None = None
        self._checks, self._second_s, self._frequent_until_s = 0, -math.inf, -math.inf
        self._has_only_checks = False

    def note(self, messages: Sequence[bytes]) -> None:
        """Take the messages of one reading."""
        if messages:
            self._has_only_checks = all(each[1:2] == _CHECK for each in messages)
            self._checks += len(messages) * self._has_only_checks

    async def pause(self) -> None:
        """If checks are frequent, wait a moment, but only until another message is sent."""
        now_s = trio.current_time()
        if now_s >= self._second_s + 1:
            self._checks, self._second_s = 0, now_s
        elif self._checks >= _FREQUENT:
            self._frequent_until_s = self._second_s + 2
        if not self._has_only_checks or now_s >= self._frequent_until_s:
            return
        # Without CAP_NET_RAW, each message wakes the daemon.
        with suppress(OSError):
            if self._socket is None:
                # It has missed the messages that are waiting now.
                self._socket = self._open()
                return
            with trio.move_on_after(_PAUSE_S):
                await trio.lowlevel.wait_readable(self._socket)
                while True:
                    self._socket.recv(1)

    def _open(self) -> socket.socket:
        kind, protocol_at, udp_at = _HEADERS[self._family]
        for_us = [(bpf.LOAD_BYTE, protocol_at, socket.IPPROTO_UDP), (bpf.LOAD_HALF, udp_at + 2, self._port)]
        unless_check = bpf.if_all([(bpf.LOAD_BYTE, udp_at + 9, _CHECK[0])], bpf.DROP)
        # The rest of a message may hold keys.
        program = [*bpf.if_all(for_us, *unless_check, bpf.Instruction(bpf.RETURN, 0, 0, 1)), bpf.DROP]
        bell = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, 0)
        bpf.attach_filter(bell, program)
        bell.bind(("lo", kind))
        return bell

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
