"""UDP and TCP on one port, and a connection to each gateway that frames are sent to."""

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress

from examples.observer.form import Garbage
from examples.observer.introductions import Endpoint
from examples.observer.observer import TICK_S, Observer
from examples.observer.sessions import DATAGRAM
lazy from examples.observer.standby.roles import Roles

_FRAME_BYTES_MAX = 1 << 20
_HEAD_BYTES, _SHORT_BYTES_MAX = 10, 1_400
_LONG_FRAMES_MAX = 8
"""How many long frames are read at once. This bounds their memory."""
_SEGMENT_BYTES = 1_200
_CONNECTIONS_MAX = 256
_WAITING_MAX = 64
_CONNECT_S, _FRAME_S, _IDLE_S = 5.0, 20.0, 60.0
_GOODBYES = 3


class _IkeSocket(asyncio.DatagramProtocol):
    """The UDP socket for IKE and ESP."""

    def __init__(self, roles: Roles) -> None:
        self.roles = roles
        self.transport: asyncio.DatagramTransport | None = None

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.roles.hear_datagram(data, Endpoint(*addr[:2]), asyncio.get_running_loop().time())
        self.flush()

    def flush(self) -> None:
        while self.transport is not None and self.roles.link.datagrams:
            destination, data = self.roles.link.datagrams.popleft()
            self.transport.sendto(data, destination)


class Sockets(asyncio.DatagramProtocol):
    """Runs an observer until `stop` is set.

    Args:
        show: called after everything that may have changed something.
        roles: makes the observer a standby.
    """

    def __init__(
        self, observer: Observer, listen: Endpoint, show: Callable[[float], None], roles: Roles | None = None
    ) -> None:
        self._ike = _IkeSocket(roles) if roles else None
        self._observer = observer
        self._listen = listen
        self._show = show
        self._udp: asyncio.DatagramTransport | None = None
        self._frames: dict[Endpoint, asyncio.Queue[bytes]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._connections: dict[asyncio.Task[None] | None, asyncio.StreamWriter] = {}
        """The incoming connections, by the task that reads each."""
        self._long_frames = asyncio.Semaphore(_LONG_FRAMES_MAX)

    async def run(self, stop: asyncio.Event) -> None:
        """Run the observer. Raises OSError if a port cannot be bound."""
        loop = asyncio.get_running_loop()
        self._udp, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=self._listen)
        server = await asyncio.start_server(self._read_frames, *self._listen)
        ike = self._ike
        try:
            if ike:
                ike.transport, _ = await loop.create_datagram_endpoint(lambda: ike, local_addr=ike.roles.ike)
            while not stop.is_set() and not self._observer.end_reason:
                self._observer.tick(loop.time())
                if ike:
                    ike.roles.tick(loop.time())
                self._flush()
                with suppress(TimeoutError):
                    await asyncio.wait_for(stop.wait(), TICK_S)
            # A member that leaves keeps its clients. To make them fail over, exit without a word.
            is_silent = self._observer.end_reason or (ike and ike.roles.owner.served)
            for _ in range(0 if is_silent else _GOODBYES):
                self._observer.leave(loop.time())
                self._flush()
                await asyncio.sleep(TICK_S)
        finally:
            server.close()
            self._udp.close()
            if ike and ike.transport:
                ike.transport.close()
            for task in self._tasks:
                task.cancel()
            readers = [task for task in self._connections if task]
            for writer in self._connections.values():
                writer.transport.abort()
            # Cancelled ones would be reported as errors by some releases of Python.
            await asyncio.gather(*readers)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._hear(data, Endpoint(*addr[:2]))

    def error_received(self, exc: Exception) -> None:
        """Ignore ICMP errors: failure detection notices a gateway that is down."""

    def _hear(self, packet: bytes, source: Endpoint | None) -> None:
        self._observer.hear(packet, source, asyncio.get_running_loop().time())
        self._flush()

    def _flush(self) -> None:
        """Send the observer's queued packets. Frames are dropped if a gateway's queue is full."""
        assert self._udp is not None
        if self._ike:
            self._ike.flush()
        while self._observer.outgoing:
            place, way, packet = self._observer.outgoing.popleft()
            if way == DATAGRAM:
                self._udp.sendto(packet, place)
                continue
            if place not in self._frames:
                if len(self._frames) >= _CONNECTIONS_MAX:
                    continue
                self._frames[place] = asyncio.Queue(_WAITING_MAX)
                task = asyncio.create_task(self._write_frames(place, self._frames[place]))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
            with suppress(asyncio.QueueFull):
                self._frames[place].put_nowait(packet)
        self._show(asyncio.get_running_loop().time())

    async def _write_frames(self, place: Endpoint, frames: asyncio.Queue[bytes]) -> None:
        """Open a connection and write frames to it. Connections carry data in one direction only."""
        writer = None
        try:
            _, writer = await asyncio.wait_for(_connect(place), _CONNECT_S)
            while True:
                packet = await asyncio.wait_for(frames.get(), _IDLE_S)
                writer.write(len(packet).to_bytes(4, "big") + packet)
                await asyncio.wait_for(writer.drain(), _IDLE_S)
        except OSError, TimeoutError:
            pass
        finally:
            del self._frames[place]
            if writer is not None:
                writer.close()

    async def _read_frames(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Read frames from an incoming connection."""
        task = asyncio.current_task()
        self._connections[task] = writer
        try:
            while len(self._connections) <= _CONNECTIONS_MAX:
                length = int.from_bytes(await reader.readexactly(4), "big")
                if not 1 <= length <= _FRAME_BYTES_MAX:
                    break
                # A connection may be idle between frames, but a started frame must arrive in time.
                self._hear(await asyncio.wait_for(self._read_frame(reader, length), _FRAME_S), None)
        except OSError, EOFError, TimeoutError, Garbage:
            pass
        finally:
            del self._connections[task]
            writer.close()

    async def _read_frame(self, reader: asyncio.StreamReader, length: int) -> bytes:
        """Read one frame. Raises Garbage if it is long and does not belong to a session."""
        if length <= _SHORT_BYTES_MAX:
            return await reader.readexactly(length)
        head = await reader.readexactly(_HEAD_BYTES)
        if not self._observer.may_send_long_frames(head):
            raise Garbage("a long frame of a stranger")
        async with self._long_frames:
            return head + await reader.readexactly(length - _HEAD_BYTES)


async def _connect(place: Endpoint) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect with a segment size that fits every path that datagrams fit. Raises OSError."""
    family = socket.AF_INET6 if ":" in place.address else socket.AF_INET
    connection = socket.socket(family, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, _SEGMENT_BYTES)
        await asyncio.get_running_loop().sock_connect(connection, place)
        return await asyncio.open_connection(sock=connection)
    except BaseException:
        connection.close()
        raise
