"""A TCP connection over which the server keeps sending, in full-sized packets."""

import contextlib
import socket
import struct
import time

from tests.lab.acceptance.clients import Client
from tests.lab.namespaces import socket_in

_CHUNK = bytes(3000)
_CONNECT_S = 8.0
_STALL_S = 60.0
"""TCP's back-off can double the longest outage, which is a switch's 30 s."""


class Download:
    def __init__(self, device: Client, server: str) -> None:
        """Raises OSError if it cannot connect."""
        family = socket.AF_INET6 if device.user.is_ipv6 else socket.AF_INET
        with socket_in("server", lambda: socket.create_server((server, 0), family=family)) as listener:
            listener.settimeout(_CONNECT_S)
            address = listener.getsockname()[:2]
            self._receiver = socket_in(
                device.name, lambda: socket.create_connection(address, _CONNECT_S, (device.address, 0))
            )
            self._sender, _ = listener.accept()
        for each in (self._sender, self._receiver):
            each.setblocking(False)
            each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_384)
            # Otherwise the server would retransmit to a client that has left.
            each.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.is_broken = False
        self.received_s = time.monotonic()

    def advance(self) -> None:
        try:
            with contextlib.suppress(BlockingIOError):
                self._sender.send(_CHUNK)
            if self._receiver.recv(1 << 16):
                self.received_s = time.monotonic()
        except BlockingIOError:
            self.is_broken |= time.monotonic() > self.received_s + _STALL_S
        except OSError:
            self.is_broken = True

    def close(self) -> None:
        self._sender.close()
        self._receiver.close()
