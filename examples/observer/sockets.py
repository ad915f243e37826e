"""The observer's only IO: UDP and TCP on the mesh port (section 3), and UDP for a standby's IKE and ESP."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, closing, suppress
from typing import TYPE_CHECKING

from examples.observer.introductions import Endpoint
from examples.observer.observer import TICK_S, Observer
from examples.observer.sessions import DATAGRAM

if TYPE_CHECKING:
    from examples.observer.standby.roles import Roles

_FRAME_BYTES_MAX, _DATAGRAM_BYTES_MAX, _SEGMENT_BYTES, _HEAD_BYTES = 1 << 20, 1_400, 1_200, 10
_CONNECTIONS_MAX, _WAITING_MAX = 256, 4_096
_CONNECT_S, _FRAME_S, _IDLE_S = 5.0, 20.0, 60.0
_GOODBYES = 3


class Sockets:
    """Runs an observer, and its `roles` if it is a standby. `show` is called after every tick."""

    def __init__(
        self, observer: Observer, listen: Endpoint, show: Callable[[float], None], roles: Roles | None = None
    ) -> None:
        self._observer, self._listen, self._show, self._roles = observer, listen, show, roles
        self._frames: dict[Endpoint, asyncio.Queue[bytes]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._incoming = 0

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set. Raises OSError if a port cannot be bound."""
        observer, roles = self._observer, self._roles
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._cancel_tasks)
            self._mesh = self._bind(stack, self._listen, observer.hear)
            self._ike = self._bind(stack, roles.ike, roles.hear_datagram) if roles else self._mesh
            stack.enter_context(closing(await asyncio.start_server(self._accept, *self._listen)))
            while not stop.is_set() and not observer.end_reason:
                observer.tick(time.monotonic())
                if roles:
                    roles.tick(time.monotonic())
                self._flush()
                self._show(time.monotonic())
                await asyncio.sleep(TICK_S)
            # A member that leaves keeps its clients. To make them fail over, exit silently.
            for _ in range(0 if observer.end_reason or (roles and roles.owner.served) else _GOODBYES):
                observer.leave(time.monotonic())
                self._flush()
                await asyncio.sleep(TICK_S)

    def _bind(
        self, stack: AsyncExitStack, place: Endpoint, hear: Callable[[bytes, Endpoint, float], None]
    ) -> socket.socket:
        def receive() -> None:
            with suppress(BlockingIOError):
                data, source = udp.recvfrom(1 << 16)
                hear(data, Endpoint(*source[:2]), time.monotonic())
                self._flush()

        udp, loop = stack.enter_context(_socket(place, socket.SOCK_DGRAM)), asyncio.get_running_loop()
        udp.bind(place)
        loop.add_reader(udp, receive)
        stack.callback(loop.remove_reader, udp)
        return udp

    def _flush(self) -> None:
        """Send the queued packets. Those that cannot be sent are dropped: the protocol retransmits."""
        while self._roles and self._roles.link.datagrams:
            place, packet = self._roles.link.datagrams.popleft()
            with suppress(OSError):
                self._ike.sendto(packet, place)
        while self._observer.outgoing:
            place, way, packet = self._observer.outgoing.popleft()
            with suppress(OSError, asyncio.QueueFull):
                if way == DATAGRAM:
                    self._mesh.sendto(packet, place)
                elif place in self._frames or len(self._frames) < _CONNECTIONS_MAX:
                    if place not in self._frames:
                        self._frames[place] = asyncio.Queue(_WAITING_MAX)
                        self._keep(asyncio.create_task(self._write_frames(place)))
                    self._frames[place].put_nowait(len(packet).to_bytes(4, "big") + packet)

    async def _write_frames(self, place: Endpoint) -> None:
        """Open a connection and write frames to it. A connection carries data in one direction only."""
        loop = asyncio.get_running_loop()
        with suppress(OSError), _socket(place, socket.SOCK_STREAM) as tcp:
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, _SEGMENT_BYTES)
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            async with asyncio.timeout(_CONNECT_S) as timeout:
                await loop.sock_connect(tcp, place)
                while True:
                    timeout.reschedule(loop.time() + _IDLE_S)
                    await loop.sock_sendall(tcp, await self._frames[place].get())
        del self._frames[place]

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._keep(asyncio.create_task(self._read_frames(reader, writer)))

    async def _read_frames(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._incoming += 1
        with suppress(OSError, EOFError), closing(writer):
            while self._incoming <= _CONNECTIONS_MAX:
                length = int.from_bytes(await reader.readexactly(4), "big")
                async with asyncio.timeout(_FRAME_S):
                    head = await reader.readexactly(min(length, _HEAD_BYTES))
                    # Only a member knows a session index, so strangers cannot tie up memory.
                    is_member = head[2:] in self._observer.sessions.by_index
                    if not 0 < length <= (_FRAME_BYTES_MAX if is_member else _DATAGRAM_BYTES_MAX):
                        break
                    packet = head + await reader.readexactly(length - len(head))
                self._observer.hear(packet, None, time.monotonic())
                self._flush()
        self._incoming -= 1

    def _keep(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _cancel_tasks(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


def _socket(place: Endpoint, kind: int) -> socket.socket:
    return socket.socket(
        socket.AF_INET6 if ":" in place.address else socket.AF_INET, kind | socket.SOCK_NONBLOCK
    )
