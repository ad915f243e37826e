"""Long-lived TCP and UDP sessions between a client and the server, each with data in one direction."""

import contextlib
import itertools
import socket
import threading
import time
from functools import partial

from tests.lab import topology
from tests.lab.namespaces import socket_in

INTERVAL_S = 0.05
_TIMEOUT_S = 20.0


class Session:
    """Opened by the client. One end sends every `INTERVAL_S`, and the other notes when data arrives.

    Args:
        is_idle: nothing is sent until `speak` is called.

    Attributes:
        seen_as: the client's address and port, as the server sees them.
        error: the first error of either end.
    """

    def __init__(self, source: str, *, is_udp: bool = False, is_down: bool, is_idle: bool = False) -> None:
        version = 6 if ":" in source else 4
        family = socket.AF_INET6 if version == 6 else socket.AF_INET
        make = partial(socket.socket, family, socket.SOCK_DGRAM if is_udp else socket.SOCK_STREAM)
        server, client = socket_in(topology.SERVER, make), socket_in(topology.CLIENT.name, make)
        for end in (server, client):
            end.settimeout(_TIMEOUT_S)
        server.bind((topology.server_address(version), 0))
        client.bind((source, 0))
        if is_udp:
            client.connect(server.getsockname())
            client.send(b"start")
            server.connect(server.recvfrom(16)[1])
        else:
            with server as listener:
                listener.listen()
                client.connect(listener.getsockname())
                server = listener.accept()[0]
        self.seen_as = server.getpeername()[:2]
        self.error: str | None = None
        self._is_udp = is_udp
        self._arrivals_ns: list[int] = []
        self._stopped = threading.Event()
        self._sender, self._receiver = (server, client) if is_down else (client, server)
        self._receiver.settimeout(None)
        threading.Thread(target=self._receive, daemon=True).start()
        if not is_idle:
            threading.Thread(target=self._keep_speaking, daemon=True).start()

    def speak(self) -> None:
        """Send one message."""
        try:
            self._sender.send(bytes(1000))
        except OSError as error:
            # A router reports a dead gateway by ICMP. A UDP application sends again.
            if not self._is_udp:
                self.error = self.error or repr(error)

    def has_data_since(self, wall_ns: int) -> bool:
        return bool(self._arrivals_ns) and self._arrivals_ns[-1] >= wall_ns

    def stall_s(self, start_ns: int, end_ns: int) -> float:
        """Return the longest time without data between two moments."""
        times = [start_ns, *(each for each in self._arrivals_ns if start_ns < each < end_ns), end_ns]
        return round(max(later - earlier for earlier, later in itertools.pairwise(times)) / 1e9, 3)

    def close(self) -> None:
        self._stopped.set()
        for end in (self._receiver, self._sender):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
            end.close()

    def _keep_speaking(self) -> None:
        while not self._stopped.wait(INTERVAL_S):
            self.speak()

    def _receive(self) -> None:
        try:
            while self._receiver.recv(1 << 16):
                self._arrivals_ns.append(time.time_ns())
        except OSError as error:
            if not self._stopped.is_set():
                self.error = self.error or repr(error)
