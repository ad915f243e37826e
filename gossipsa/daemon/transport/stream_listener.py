"""Accepts the mesh's TCP connections. Peers are untrusted here: the core authenticates each frame."""

import errno
import resource
import socket
from collections.abc import Callable

import msgspec
import trio

from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import FrameReceived, Input
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.daemon.transport.framing import FrameError, FrameReader
from gossipsa.daemon.transport.tcp_segments import keep_small
from gossipsa.daemon.transport.udp import endpoint_of, family_of, socket_address
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint

_BACKLOG = 64
_CHUNK_BYTES = 64 << 10
_FRAMES_A_TURN = 16
"""A busy daemon has only some dozen turns a second, and a drain sends a frame for each client."""
_KEEPALIVE_IDLE_S = 15
_KEEPALIVE_INTERVAL_S = 5
_KEEPALIVE_PROBES = 3
_ACCEPT_PAUSE_S = 0.1


class StreamLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits on the resources that unauthenticated peers can use."""

    connections_max: int
    """The limit on incoming connections, capped at half of the process's limit on open files. A further
    connection evicts the one that has been idle longest.
    """
    frame_s: float = 20.0
    """How long a frame may take from its first byte to its last."""
    idle_s: float = 900.0
    """How long a connection may be silent between frames."""
    unfinished_bytes_max: int = 64 << 20
    """The limit on all incomplete frames together. Beyond it, the connection with the largest one is
    closed, preferring connections that never delivered a frame.
    """


def open_listener(listen: Endpoint) -> socket.socket:
    """Open the mesh's listening TCP socket.

    Raises:
        ConfigurationError: the address cannot be bound.
    """
    family = family_of(listen)
    tcp = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        keep_small(tcp)
        if family == socket.AF_INET6:
            tcp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        tcp.bind(socket_address(listen, family))
        tcp.listen(_BACKLOG)
    except OSError as error:
        tcp.close()
        raise ConfigurationError(f"gateway.listen: cannot bind {listen} (TCP): {error.strerror}") from None
    return tcp


class _Connection(msgspec.Struct, kw_only=True, eq=False):
    stream: trio.SocketStream
    peer: Endpoint
    scope: trio.CancelScope
    heard_s: float
    has_delivered: bool = False
    held_bytes: int = 0
    """The buffered size of its incomplete frame."""


class StreamListener:
    """Accepts connections and passes their frames to the core.

    Args:
        tcp: a listening, non-blocking socket, which the caller closes.
    """

    def __init__(
        self,
        tcp: socket.socket,
        *,
        limits: StreamLimits,
        counts: Counts,
        report: Callable[[Report], None],
    ) -> None:
        self._listener = trio.socket.from_stdlib_socket(tcp)
        self._limits = limits
        self._counts = counts
        self._report = report
        self._connections: dict[_Connection, None] = {}
        self._held_bytes = 0

    def open_connections(self) -> int:
        return len(self._connections)

    async def run(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Serve until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    accepted, address = await self._listener.accept()
                except OSError as error:
                    # Out of descriptors, or a connection that was gone before it was accepted.
                    if error.errno in (errno.EMFILE, errno.ENFILE) and self._connections:
                        self._evict_silent()
                    self._report(Report(event="stream-accept-failed", detail=str(error.strerror)))
                    await trio.sleep(_ACCEPT_PAUSE_S)
                    continue
                self._counts.add(Count.STREAMS_ACCEPTED)
                connection = _Connection(
                    stream=trio.SocketStream(accepted),
                    peer=endpoint_of(address),
                    scope=trio.CancelScope(),
                    heard_s=trio.current_time(),
                )
                self._make_room()
                self._connections[connection] = None
                nursery.start_soon(self._serve, connection, inputs)

    def _make_room(self) -> None:
        files_max, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if len(self._connections) >= min(self._limits.connections_max, max(1, files_max // 2)):
            self._evict_silent()

    def _evict_silent(self) -> None:
        """Close the connection that has been idle longest, preferring those that never delivered a frame."""
        silent = min(self._connections, key=lambda other: (other.has_delivered, other.heard_s))
        self._evict(silent, "closed to make room for a new connection")

    def _hold(self, connection: _Connection, held_bytes: int) -> None:
        """Account for a connection's incomplete frame, and evict a connection if the total is too large."""
        self._held_bytes += held_bytes - connection.held_bytes
        connection.held_bytes = held_bytes
        if self._held_bytes > self._limits.unfinished_bytes_max:
            longest = max(self._connections, key=lambda other: (not other.has_delivered, other.held_bytes))
            self._evict(longest, f"closed while holding {longest.held_bytes} bytes of an incomplete frame")

    def _evict(self, victim: _Connection, why: str) -> None:
        self._counts.add(Count.STREAMS_REFUSED)
        self._report(Report(event="stream-evicted", detail=f"{victim.peer}, {why}"))
        victim.scope.cancel()
        self._forget(victim)

    def _forget(self, connection: _Connection) -> None:
        self._connections.pop(connection, None)
        self._held_bytes -= connection.held_bytes
        connection.held_bytes = 0

    async def _serve(self, connection: _Connection, inputs: trio.MemorySendChannel[Input]) -> None:
        try:
            with RequestBoundary(f"connection from {connection.peer}", self._report), connection.scope:
                await self._read_until_broken(connection, inputs)
        finally:
            self._forget(connection)
            connection.stream.socket.close()

    async def _read_until_broken(
        self, connection: _Connection, inputs: trio.MemorySendChannel[Input]
    ) -> None:
        try:
            _set_keepalive(connection.stream.socket)
            await self._read(connection, inputs)
        except FrameError as error:
            self._counts.add(Count.STREAMS_BROKEN)
            self._report(Report(event="stream-refused", detail=f"{connection.peer}: {error}"))
        except trio.BrokenResourceError, OSError:
            self._counts.add(Count.STREAMS_BROKEN)

    async def _read(self, connection: _Connection, inputs: trio.MemorySendChannel[Input]) -> None:
        reader = FrameReader()
        deadline_s = trio.current_time() + self._limits.idle_s
        while True:
            with trio.move_on_at(deadline_s) as waited:
                chunk = await connection.stream.receive_some(_CHUNK_BYTES)
            if waited.cancelled_caught:
                self._counts.add(Count.STREAMS_BROKEN)
                what = "idle" if reader.is_between_frames else "incomplete frame"
                self._report(Report(event="stream-timeout", detail=f"{connection.peer}: {what}"))
                return
            if not chunk:
                return
            was_between_frames = reader.is_between_frames
            frames = reader.feed(chunk)
            connection.heard_s = trio.current_time()
            self._hold(connection, reader.held_bytes)
            for number, frame in enumerate(frames, 1):
                connection.has_delivered = True
                self._counts.add(Count.FRAMES_RECEIVED)
                try:
                    inputs.send_nowait(FrameReceived(data=frame))
                except trio.WouldBlock:
                    await inputs.send(FrameReceived(data=frame))
                if number % _FRAMES_A_TURN == 0:
                    await trio.lowlevel.checkpoint()
            if reader.is_between_frames:
                deadline_s = trio.current_time() + self._limits.idle_s
            elif frames or was_between_frames:
                # A new frame has begun. Further bytes of the same frame do not extend the deadline.
                deadline_s = trio.current_time() + self._limits.frame_s


def _set_keepalive(stream: trio.socket.SocketType) -> None:
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_S)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_INTERVAL_S)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _KEEPALIVE_PROBES)
