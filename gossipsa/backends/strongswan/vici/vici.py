"""A client for charon's VICI socket. Requests have no IDs, so a connection runs one command at a time."""

import select
from collections.abc import Callable, Coroutine, Iterable
from pathlib import Path
from typing import Any

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.vici.vici_codec import (
    LENGTH_FIELD,
    PACKET_BYTES_MAX,
    PacketType,
    ViciArguments,
    ViciDecodeError,
    ViciMessage,
    ViciPacket,
    decode_message,
    decode_packet,
    encode_message,
    encode_packet,
    text,
)

_RECEIVE_BYTES = 16 * 1024
"""About a dozen IKE_SAs, which are decoded without yielding to other tasks."""
_ANOTHER_USER = (
    "; if charon runs as a user other than root (charon.user), add charon's group to SupplementaryGroups= "
    "with `systemctl edit gossipsa`"
)


class ViciConnection:
    """A VICI connection, used either for commands or for events.

    An interrupted command closes the connection, because its response would be mistaken for the next one's.
    """

    def __init__(self, stream: trio.SocketStream, *, timeout_ns: int) -> None:
        self._stream = stream
        self._timeout_s = timeout_ns / 1e9
        self._received = bytearray()
        self._registered: set[str] = set()
        """The events that `stream` has registered for."""
        self._lock = trio.Lock()
        self._closed = False
        self._awaited_s: float | None = None
        self._timeout_scope = trio.CancelScope()
        """The timeout of the running command. Each event restarts it, since a listing can be very long."""

    @classmethod
    async def connect(cls, path: Path, *, timeout_ns: int) -> ViciConnection:
        """Connect to charon's socket. Raises CharonUnavailableError."""
        try:
            stream = await trio.open_unix_socket(str(path))
        except OSError as error:
            hint = _ANOTHER_USER if isinstance(error, PermissionError) else ""
            raise CharonUnavailableError(
                f"cannot connect to the VICI socket {path}: {error.strerror}{hint}"
            ) from error
        return cls(stream, timeout_ns=timeout_ns)

    @property
    def is_closed(self) -> bool:
        return self._closed

    @property
    def socket(self) -> trio.socket.SocketType:
        return self._stream.socket

    def silent_s(self) -> float:
        """How long charon has owed the next bytes. Time in which this process lags does not count."""
        if self._awaited_s is None or self._closed:
            return 0
        poller = select.poll()
        poller.register(self.socket, select.POLLIN)
        return 0 if poller.poll(0) else trio.current_time() - self._awaited_s

    def close(self) -> None:
        self._closed = True
        self._stream.socket.close()

    async def request(self, command: str, arguments: ViciArguments | None = None) -> ViciMessage:
        """Run a command and return its response.

        Raises:
            CharonRefusedError: charon does not know the command, or reports a failure.
            CharonUnavailableError: the connection ended, or the response was malformed or timed out.
        """
        async with self._lock:
            return await self._complete(self._request(command, arguments or {}, None))

    async def stream(
        self, command: str, event: str, arguments: ViciArguments, on_event: Callable[[bytes], None]
    ) -> ViciMessage:
        """Run a command that streams its results as events, and return its response. Raises like `request`.

        Args:
            on_event: called with each event's encoded message, which `message_of` decodes.
        """

        async def run() -> ViciMessage:
            if event not in self._registered:
                refused = await self._register(event)
                if refused:
                    return refused
                # No need to unregister: charon sends these events only to the command's caller.
                self._registered.add(event)
            return await self._request(command, arguments, on_event)

        async with self._lock:
            return await self._complete(run())

    async def register(self, events: Iterable[str]) -> None:
        """Subscribe to events. Raises like `request`."""
        async with self._lock:
            for event in events:
                await self._complete(self._register(event))

    async def mark(self) -> None:
        """Have `next_event` return an empty name after the events so far. Raises CharonUnavailableError."""
        async with self._lock:
            await self._send(ViciPacket(type=PacketType.CMD_REQUEST, name="version", body=b""))

    async def next_event(self) -> tuple[str, ViciMessage]:
        """Wait for an event and return its name and message.

        Raises:
            CharonUnavailableError: the connection ended, or a packet was malformed.
        """
        while (packet := await self._receive()).type is not PacketType.EVENT:
            if packet.type is PacketType.CMD_RESPONSE:
                return "", {}
        return packet.name, message_of(packet.body)

    async def _complete(self, exchange: Coroutine[Any, Any, ViciMessage]) -> ViciMessage:
        complete = False
        try:
            with trio.fail_after(self._timeout_s) as self._timeout_scope:
                answer = await exchange
            complete = True
        except trio.TooSlowError:
            raise CharonUnavailableError("charon did not answer a VICI request in time") from None
        finally:
            if not complete:
                self.close()
        if text(answer, "success") == "no":
            raise CharonRefusedError(text(answer, "errmsg") or "charon refused the VICI request")
        return answer

    async def _request(
        self, command: str, arguments: ViciArguments, on_event: Callable[[bytes], None] | None
    ) -> ViciMessage:
        body = encode_message(arguments)
        await self._send(ViciPacket(type=PacketType.CMD_REQUEST, name=command, body=body))
        while True:
            packet = await self._receive()
            match packet.type:
                case PacketType.EVENT:
                    if on_event is not None:
                        self._timeout_scope.deadline = trio.current_time() + self._timeout_s
                        on_event(packet.body)
                case PacketType.CMD_RESPONSE:
                    return message_of(packet.body)
                case PacketType.CMD_UNKNOWN:
                    return {"success": "no", "errmsg": "unknown command"}
                case _:
                    raise CharonUnavailableError(f"VICI answered {command} with {packet.type.name}")

    async def _register(self, event: str) -> ViciMessage:
        """Subscribe to an event. Returns an empty message on success, otherwise an error response."""
        await self._send(ViciPacket(type=PacketType.EVENT_REGISTER, name=event))
        while (packet := await self._receive()).type is PacketType.EVENT:
            pass
        if packet.type is not PacketType.EVENT_CONFIRM:
            return {"success": "no", "errmsg": "unknown event"}
        return {}

    async def _send(self, packet: ViciPacket) -> None:
        if self._closed:
            raise CharonUnavailableError("VICI connection is closed")
        try:
            await self._stream.send_all(encode_packet(packet))
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise CharonUnavailableError("VICI connection ended") from error

    async def _receive(self) -> ViciPacket:
        (length,) = LENGTH_FIELD.unpack(await self._take(LENGTH_FIELD.size))
        if length > PACKET_BYTES_MAX:
            raise CharonUnavailableError("VICI packet is longer than the protocol allows")
        try:
            return decode_packet(await self._take(length))
        except ViciDecodeError as error:
            raise CharonUnavailableError(str(error)) from error

    async def _take(self, size: int) -> bytes:
        while len(self._received) < size:
            try:
                self._awaited_s = trio.current_time()
                data = await self._stream.receive_some(_RECEIVE_BYTES)
                self._awaited_s = None
            except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
                raise CharonUnavailableError("VICI connection ended") from error
            if not data:
                raise CharonUnavailableError("VICI connection ended")
            self._received += data
        taken = bytes(self._received[:size])
        del self._received[:size]
        return taken


class ViciCommands:
    """Runs VICI commands, and reconnects if the connection has been closed."""

    def __init__(self, path: Path, *, timeout_ns: int) -> None:
        self._path = path
        self._timeout_ns = timeout_ns
        self._connection: ViciConnection | None = None
        self._connecting = trio.Lock()

    async def connection(self) -> ViciConnection:
        """Return the connection in use. Raises CharonUnavailableError."""
        async with self._connecting:
            if self._connection is None or self._connection.is_closed:
                self._connection = await ViciConnection.connect(self._path, timeout_ns=self._timeout_ns)
            return self._connection

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()

    async def request(self, command: str, arguments: ViciArguments | None = None) -> ViciMessage:
        """As `ViciConnection.request`."""
        return await (await self.connection()).request(command, arguments)

    async def stream(
        self, command: str, event: str, arguments: ViciArguments, on_event: Callable[[bytes], None]
    ) -> ViciMessage:
        """As `ViciConnection.stream`."""
        return await (await self.connection()).stream(command, event, arguments, on_event)


def message_of(body: bytes) -> ViciMessage:
    """Decode a VICI message. Raises CharonUnavailableError if it is malformed."""
    try:
        return decode_message(body)
    except ViciDecodeError as error:
        raise CharonUnavailableError(str(error)) from error
