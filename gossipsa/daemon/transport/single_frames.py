"""First contact over TCP: sends one frame to an address, on a connection of its own.

The address is unverified and may have no gateway behind it. So each connection is tried once and closed after
its frame, and the number of concurrent connections is limited.
"""

import socket
from collections.abc import Callable

import trio

from gossipsa.core.model.effects import Report
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.request_boundary import RequestBoundary, log_failure
from gossipsa.daemon.transport.framing import encode_frame
from gossipsa.daemon.transport.send_failures import QUEUE_FULL, is_local
from gossipsa.daemon.transport.udp import family_of
from gossipsa.identifiers import Endpoint

AT_ONCE_MAX = 64
"""The limit on concurrent connections. Further frames are dropped."""
PATIENCE_S = 3.0
"""The timeout for connecting and sending the frame."""


class SingleFrames:
    """Sends one-off frames on a best-effort basis."""

    def __init__(
        self,
        *,
        counts: Counts,
        patience_s: float = PATIENCE_S,
        report: Callable[[Report], None] = log_failure,
    ) -> None:
        self._report = report
        self._counts = counts
        self._patience_s = patience_s
        self._nursery: trio.Nursery | None = None
        self._in_flight = 0

    def in_flight(self) -> int:
        return self._in_flight

    async def run(self) -> None:
        """Serve until cancelled. Frames submitted while this is not running are dropped."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            try:
                await trio.sleep_forever()
            finally:
                self._nursery = None

    def send(self, destination: Endpoint, data: bytes) -> None:
        """Send a frame in the background. Never blocks."""
        if self._nursery is None:
            self._counts.add(Count.FRAMES_DROPPED)
            return
        if self._in_flight >= AT_ONCE_MAX:
            self._counts.unsent(Count.FRAMES_DROPPED, destination, QUEUE_FULL)
            return
        self._in_flight += 1
        self._nursery.start_soon(self._send, destination, encode_frame(data))

    async def _send(self, destination: Endpoint, frame: bytes) -> None:
        try:
            with RequestBoundary(f"connection to {destination}", self._report):
                await self._connect_and_send(destination, frame)
        finally:
            self._in_flight -= 1

    async def _connect_and_send(self, destination: Endpoint, frame: bytes) -> None:
        connected = False
        try:
            # Opening fails if the host lacks the address family, or the process has no descriptor left.
            with (
                trio.socket.socket(family_of(destination), socket.SOCK_STREAM) as tcp,
                trio.fail_after(self._patience_s),
            ):
                await tcp.connect((str(destination.address), destination.port))
                connected = True
                await trio.SocketStream(tcp).send_all(frame)
            self._counts.add(Count.FRAMES_SENT)
        except (OSError, trio.TooSlowError, trio.BrokenResourceError) as error:
            self._counts.add(Count.FRAMES_LOST if connected else Count.STREAM_CONNECTS_FAILED)
            if is_local(error):
                self._counts.send_failures.add("TCP SYN", destination, error)
