"""Outgoing mesh TCP connections. Each gateway has its own bounded queue, so none delays another."""

import contextlib
import random
import socket
from collections import deque
from collections.abc import Callable

import msgspec
import trio

from gossipsa.core.model.effects import Report
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.daemon.transport.framing import encode_frame
from gossipsa.daemon.transport.send_failures import QUEUE_FULL, is_local
from gossipsa.daemon.transport.tcp_segments import keep_small, stuck_segment_bytes
from gossipsa.daemon.transport.udp import family_of
from gossipsa.identifiers import Endpoint, GatewayName

_KEEPALIVE_IDLE_S = 15
"""Long, because failure detection is the membership protocol's job and has a constant cost there. At 2 s,
keepalives on 31 idle connections would cost 1,600 bytes a second.
"""
_KEEPALIVE_INTERVAL_S = 5
_GATEWAYS_MAX = 1024
_WRITE_BYTES_MAX = 64 << 10
_STUCK_CONNECTIONS = 2
_SHORT_BYTES = 536
"""The minimum MSS. A write up to this size cannot be lost to a path MTU problem."""


class SenderLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Timeouts and queue limits for the connection to one gateway."""

    frames_max: int = 1024
    """The limit on queued frames. Beyond it, the oldest is dropped."""
    bytes_max: int = 16 << 20
    """The limit on queued bytes."""
    connect_s: float = 3.0
    """The timeout for connecting."""
    send_s: float = 5.0
    """The timeout for unacknowledged data (TCP_USER_TIMEOUT), and for one write."""
    backoff_first_s: float = 0.05
    backoff_max_s: float = 2.0
    """The longest pause after a failed connection. The pause doubles each time, plus up to 50% jitter."""
    backoff_news_s: float = 0.25
    """The longest pause while frames are queued."""


class _Outbox:
    """The send queue and connection state for one gateway."""

    def __init__(self, name: GatewayName, destination: Endpoint) -> None:
        self.name = name
        self.destination = destination
        self.frames: deque[bytes] = deque()
        self.bytes = 0
        self.changed = trio.Event()
        self.is_connected = False
        self.written = trio.Event()
        self.stuck_bytes = 0
        """The size of the segments that are being lost; 0 if all arrive."""
        self.stuck_connections = 0
        """How many consecutive connections were accepted and then stalled."""
        self.scope = trio.CancelScope()

    def take_some(self) -> list[bytes]:
        """Dequeue the oldest frames, as many as fit one write and at least one."""
        frames = [self.frames.popleft()]
        size = len(frames[0])
        while self.frames and size + len(self.frames[0]) <= _WRITE_BYTES_MAX:
            frames.append(self.frames.popleft())
            size += len(frames[-1])
        self.bytes -= size
        return frames

    def wake(self) -> None:
        self.changed.set()
        self.changed = trio.Event()


class StreamSender:
    """Maintains a connection to each gateway that the core has opened one to, or sent a frame to.

    Args:
        report: writes an event to the log.
    """

    def __init__(
        self,
        *,
        limits: SenderLimits,
        counts: Counts,
        report: Callable[[Report], None],
    ) -> None:
        self._limits = limits
        self._counts = counts
        self._report = report
        self._lanes: dict[GatewayName, _Outbox] = {}
        self._nursery: trio.Nursery | None = None
        # Used only for retry jitter.
        self._random = random.Random()

    def connected(self) -> int:
        """The number of established connections."""
        return sum(lane.is_connected for lane in self._lanes.values())

    def waiting_frames(self) -> int:
        return sum(len(lane.frames) for lane in self._lanes.values())

    async def run(self) -> None:
        """Serve until cancelled. Frames submitted earlier stay queued until then."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            for name, lane in self._lanes.items():
                nursery.start_soon(self._serve, lane, name=f"stream to {name}")
            try:
                await trio.sleep_forever()
            finally:
                # The core may still be running. Frames that it sends from now on are queued but never sent.
                self._nursery = None

    def open(self, to: GatewayName, destination: Endpoint) -> None:
        """Connect in advance, so that the first frame is not delayed."""
        self._lane(to, destination)

    def close(self, to: GatewayName) -> None:
        """Close the connection to a gateway, and drop its queued frames."""
        lane = self._lanes.pop(to, None)
        if lane is not None:
            self._counts.add(Count.FRAMES_DROPPED, len(lane.frames))
            lane.scope.cancel()

    def send(self, to: GatewayName, destination: Endpoint, data: bytes) -> None:
        """Queue a frame, dropping the oldest ones if the queue is full. Never blocks."""
        lane = self._lane(to, destination)
        if lane is None:
            self._counts.unsent(Count.FRAMES_DROPPED, destination, QUEUE_FULL)
            return
        frame = encode_frame(data)
        lane.frames.append(frame)
        lane.bytes += len(frame)
        while len(lane.frames) > self._limits.frames_max or lane.bytes > self._limits.bytes_max:
            lane.bytes -= len(lane.frames.popleft())
            self._counts.unsent(Count.FRAMES_DROPPED, destination, QUEUE_FULL)
        lane.wake()

    def _lane(self, name: GatewayName, destination: Endpoint) -> _Outbox | None:
        lane = self._lanes.get(name)
        if lane is not None and lane.destination != destination:
            lane.destination = destination
            lane.wake()
        if lane is None:
            if len(self._lanes) >= _GATEWAYS_MAX:
                return None
            lane = self._lanes[name] = _Outbox(name, destination)
            if self._nursery is not None:
                self._nursery.start_soon(self._serve, lane, name=f"stream to {name}")
        return lane

    async def _serve(self, lane: _Outbox) -> None:
        with lane.scope:
            while True:
                with RequestBoundary(f"connection to {lane.destination}", self._report, gateway=lane.name):
                    await self._keep_connected(lane)
                await trio.sleep(self._limits.backoff_max_s)

    async def _keep_connected(self, lane: _Outbox) -> None:
        backoff_s = self._limits.backoff_first_s
        while True:
            destination = lane.destination
            stream = await self._connect(destination)
            if stream is None:
                self._counts.add(Count.STREAM_CONNECTS_FAILED)
                await self._pause(lane, backoff_s * (1 + self._random.random() / 2))
                backoff_s = min(2 * backoff_s, self._limits.backoff_max_s)
                continue
            lane.is_connected = True
            lane.stuck_bytes = 0
            try:
                sent_any = await self._use(lane, stream, destination)
            finally:
                lane.is_connected = False
                stream.socket.close()
            if sent_any:
                backoff_s = self._limits.backoff_first_s
            # Back off here too, in case the gateway accepts connections and closes them at once.
            await self._pause(lane, backoff_s)
            backoff_s = min(2 * backoff_s, self._limits.backoff_max_s)

    async def _pause(self, lane: _Outbox, pause_s: float) -> None:
        """Wait before reconnecting, but only briefly if frames are queued or arrive meanwhile.

        A gateway that returns after a long outage has much to catch up on, and should not wait out the
        backoff.
        """
        if lane.frames:
            pause_s = min(pause_s, self._limits.backoff_news_s)
        changed = lane.changed
        at_least_s = min(pause_s, self._limits.backoff_first_s)
        await trio.sleep(at_least_s)
        with trio.move_on_after(pause_s - at_least_s):
            await changed.wait()

    async def _connect(self, destination: Endpoint) -> trio.SocketStream | None:
        try:
            plain = trio.socket.socket(family_of(destination), socket.SOCK_STREAM)
        except OSError as error:
            # The host lacks the address family, or the process has no descriptor left.
            self._counts.send_failures.add("TCP SYN", destination, error)
            return None
        try:
            keep_small(plain)
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_S)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_INTERVAL_S)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(self._limits.send_s * 1000))
            with trio.fail_after(self._limits.connect_s):
                await plain.connect((str(destination.address), destination.port))
        except (OSError, trio.TooSlowError) as error:
            plain.close()
            if is_local(error):
                self._counts.send_failures.add("TCP SYN", destination, error)
            return None
        except BaseException:
            plain.close()
            raise
        return trio.SocketStream(plain)  # Sets TCP_NODELAY.

    async def _look_for_stuck(self, lane: _Outbox, stream: trio.SocketStream) -> None:
        """Report a path MTU black hole when consecutive connections are accepted and then stall."""
        while True:
            await lane.written.wait()
            lane.written = trio.Event()
            await trio.sleep(self._limits.send_s / 2)
            was_stuck, lane.stuck_bytes = lane.stuck_bytes, stuck_segment_bytes(stream.socket)
            if not lane.stuck_bytes:
                lane.stuck_connections = 0
            elif not was_stuck:
                lane.stuck_connections += 1
                if lane.stuck_connections == _STUCK_CONNECTIONS:
                    detail = (
                        f"{lane.destination} accepts connections, but TCP segments of {lane.stuck_bytes} "
                        "bytes are lost: path MTU discovery fails. Allow ICMP on the path, or lower the MTU"
                    )
                    self._report(Report(event="stream-stuck", gateway=lane.name, detail=detail))

    async def _use(self, lane: _Outbox, stream: trio.SocketStream, destination: Endpoint) -> bool:
        """Send queued frames until the connection breaks or the address changes. True if any were sent."""
        sent_any = False

        async def watch(scope: trio.CancelScope) -> None:
            """Cancel `scope` when the connection ends. The peer never sends data, so any read means the
            end.
            """
            with contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError, OSError):
                await stream.receive_some(1)
            scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch, nursery.cancel_scope)
            nursery.start_soon(self._look_for_stuck, lane, stream)
            while lane.destination == destination:
                if not lane.frames:
                    await lane.changed.wait()
                    continue
                frames = lane.take_some()
                data = b"".join(frames)
                if len(data) > _SHORT_BYTES:
                    lane.written.set()
                try:
                    with trio.fail_after(self._limits.send_s):
                        await stream.send_all(data)
                except trio.BrokenResourceError, trio.TooSlowError, OSError:
                    self._counts.add(Count.FRAMES_LOST, len(frames))
                    break
                except trio.Cancelled:
                    self._counts.add(Count.FRAMES_LOST, len(frames))
                    raise
                sent_any = True
                self._counts.add(Count.FRAMES_SENT, len(frames))
            nursery.cancel_scope.cancel()
        return sent_any
