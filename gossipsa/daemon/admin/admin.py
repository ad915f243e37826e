"""The admin socket: one JSON object per line in each direction, for the operator on this host only.

`admin_operations.py` lists the requests, and docs/reference/json.md describes them and their answers.
"""

import base64
import binascii
import errno
import os
import socket
import stat
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any

import msgspec
import trio

from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.core.model.effects import Report
from gossipsa.daemon.admin.admin_operations import OPERATIONS
from gossipsa.daemon.admin.mesh_questions import MeshQuestions
from gossipsa.daemon.admin.request import Request, RequestError, RequestHandler, StreamHandler, client_of
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.process.version import own_version
from gossipsa.daemon.request_boundary import RequestBoundary, log_failure
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import CLIENT_ID_BYTES, ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.key_files import take_identities
from gossipsa.plain_text import encodable
from gossipsa.status import ClientStatus, GatewayStatus
from gossipsa.wire.codec import Decoder, MessageDecodeError
from gossipsa.wire.identity import MeshIdentity

REQUEST_BYTES_MAX = 256 << 10
_CONNECTIONS_MAX = 32
"""Further connections wait in the listen backlog."""
_IDLE_S = 60.0
"""The timeout for receiving a request, for processing it, and for sending the answer."""
_BACKLOG = 256
_CLIENTS_AT_ONCE = 64
"""Clients encoded between two checkpoints; about 3 ms of work."""
_STATE_DECODER: Decoder[ClientState] = Decoder(ClientState)


_QUESTIONS = frozenset(
    {"explain", "rehearse", "move", "call-back", "events", "members", "doctor", "unserved", "takeovers"}
)

type Send = Callable[[bytearray], Awaitable[None]]


class AdminActions(msgspec.Struct, frozen=True, kw_only=True):
    """The callbacks that implement the admin operations."""

    status: Callable[[], GatewayStatus]
    clients: Callable[[ClientChoice], Iterable[ClientStatus | None]] | None = None
    """Yields each client, or None for one that is not chosen. None if `status` already includes them."""
    metrics: Callable[[], str]
    leave: Callable[[], None]
    trust: Callable[[bytes], Awaitable[None]]
    """Installs an encoded trust list. Raises GossipsaError."""
    drain: Callable[[bool], Awaitable[str]]
    """Starts (True) or ends (False) a drain. Returns why that could not be saved, or an empty string."""
    offer: Callable[[ClientId, ClientState], Awaitable[None]] | None
    """Adds a client directly; None if clients come from the IKE daemon. Raises GossipsaError."""
    drain_until_restart: Callable[[], Awaitable[None]] | None = None
    renew: Callable[[tuple[MeshIdentity, ...]], Awaitable[None]] | None = None
    """Distributes renewed mesh identities of any gateways; None if unsupported."""
    address: Callable[[str, str, str], Awaitable[None]] | None = None
    """Takes a service address, `move`, `pin` or `unpin`, and the target gateway. Raises GossipsaError."""
    restart: Callable[[Path | None], Awaitable[None]] | None = None
    """Replaces this process with the given program, or with the current one. Does not return on success.
    Raises GossipsaError.
    """
    questions: MeshQuestions | None = None
    """Handles queries to the whole mesh; None if unsupported."""
    reconnect_unprotected: Callable[[], Awaitable[None]] | None = None
    requests: Mapping[str, RequestHandler] = msgspec.field(default_factory=dict)
    """The handlers of the features' operations."""
    streams: Mapping[str, StreamHandler] = msgspec.field(default_factory=dict)
    """The same for operations whose answer does not end."""


_REQUEST_DECODER = msgspec.json.Decoder(Request)


class AdminRequests:
    """Decodes and executes admin requests, one for each line.

    Attributes:
        report: takes the event about a request that failed unexpectedly.
    """

    def __init__(
        self, actions: AdminActions, *, counts: Counts, report: Callable[[Report], None] = log_failure
    ) -> None:
        self.report = report
        self._actions = actions
        self._counts = counts
        self._describing = trio.Lock()
        """Limits a turn of the loop to one batch of clients, however many commands are asking."""

    async def answer(self, line: bytes, send_ahead: Send | None = None) -> bytes:
        """Return the answer to one request, without a newline. An invalid request gets an error answer.

        Args:
            send_ahead: takes the beginning of a long answer in parts. Only the rest is then returned.
        """
        self._counts.add(Count.ADMIN_REQUESTS)
        reason = f"the request did not finish within {_IDLE_S:.0f} s: see the daemon's log"
        with RequestBoundary("admin request", self.report) as boundary, trio.move_on_after(_IDLE_S):
            try:
                request = _decode_request(line)
                _check_arguments(request)
                if request.op == "status":
                    return await self._whole_status(request.clients or ClientChoice(), send_ahead)
                return msgspec.json.encode(await self._carry_out(request))
            except trio.BrokenResourceError:
                reason = "the connection was closed"
            except GossipsaError as error:
                reason = str(error)
        self._counts.add(Count.ADMIN_REQUESTS_BAD)
        return msgspec.json.encode({"error": boundary.failure or encodable(reason)})

    async def stream(self, line: bytes, stream: trio.SocketStream) -> bool:
        """Serve a request for a stream until its connection ends. Return False at once for any other line."""
        try:
            request = _decode_request(line)
        except RequestError:
            return False
        if request.op not in self._actions.streams or request != Request(op=request.op):
            return False
        self._counts.add(Count.ADMIN_REQUESTS)
        try:
            await self._actions.streams[request.op](stream)
        except GossipsaError as error:
            self._counts.add(Count.ADMIN_REQUESTS_BAD)
            with trio.fail_after(_IDLE_S):
                await stream.send_all(msgspec.json.encode({"error": str(error)}) + b"\n")
        return True

    async def _carry_out(self, request: Request) -> Any:
        if request.op == "drain" and request.reconnect and self._actions.reconnect_unprotected is not None:
            await self._actions.reconnect_unprotected()
        match request.op:
            case "summary":
                return msgspec.structs.replace(self._actions.status(), clients=(), version=own_version())
            case "metrics":
                return {"text": self._actions.metrics()}
            case "leave":
                self._actions.leave()
            case "restart" if self._actions.restart is not None:
                await self._actions.restart(_decode_program(request))
            case "trust":
                await self._actions.trust(_decode_trust(request))
            case "renew" if self._actions.renew is not None:
                await self._actions.renew(take_identities(request.identities or "", whence="identities"))
            case "address" if self._actions.address is not None:
                await self._actions.address(request.address or "", request.action or "", request.to or "")
            case "drain" if request.until_restart and self._actions.drain_until_restart is not None:
                await self._actions.drain_until_restart()
            case "drain" | "undrain":
                forgetful = await self._actions.drain(request.op == "drain")
                if forgetful:
                    return {
                        "ok": True,
                        "warning": f"applied, but could not be saved, so a restart would "
                        f"undo it: {forgetful}",
                    }
            case "offer":
                if self._actions.offer is None:
                    raise RequestError(
                        'the request `offer` needs ike = "none"; on this gateway, clients come from the '
                        "IKE daemon"
                    )
                client, state = _decode_offer(request)
                await self._actions.offer(client, state)
            case op if op in self._actions.requests:
                return await self._actions.requests[op](request)
            case op if op in _QUESTIONS and self._actions.questions is not None:
                return await self._ask(self._actions.questions, request)
            case _:
                raise RequestError(f"no such op: {request.op[:64]}; valid ops are {', '.join(OPERATIONS)}")
        return {"ok": True}

    async def _ask(self, questions: MeshQuestions, request: Request) -> object:
        """Handle a request that may involve other gateways."""
        match request.op:
            case "explain":
                if not request.about:
                    raise RequestError(
                        "the request `explain` needs the field `about`: a client's name or address"
                    )
                return await questions.ask_mesh("explain", subject=request.about, alone=request.alone)
            case "rehearse":
                return await questions.rehearse_death(request.about, alone=request.alone)
            case "move":
                await questions.move(client_of(request))
                return {"ok": True}
            case "call-back":
                client = client_of(request)
                if not await questions.request_failback(client, gateway=request.about or ""):
                    raise RequestError(f"{request.about} refused to move the client back, or did not answer")
                return {"ok": True}
            case "events":
                return await questions.ask_mesh("events", since=request.since, alone=request.alone)
            case "doctor" | "unserved" | "takeovers" as topic:
                return await questions.ask_mesh(topic, subject=request.about or "", alone=request.alone)
            case _:
                return await questions.ask_mesh("status", alone=request.alone)

    async def _whole_status(self, choice: ClientChoice, send_ahead: Send | None) -> bytes:
        """Describe and send the clients in batches, so that no stall gets this gateway declared dead."""
        status = msgspec.structs.replace(self._actions.status(), version=own_version())
        if self._actions.clients is None:
            return msgspec.json.encode(status)
        # JSON has no NUL of its own.
        gap: Any = msgspec.Raw(b"[\0]")
        head, tail = msgspec.json.encode(msgspec.structs.replace(status, clients=gap)).split(b"\0")
        unsent, count = bytearray(head), 0
        clients = iter(self._actions.clients(choice))
        while count != choice.most:
            async with self._describing:
                if not (batch := list(islice(clients, _CLIENTS_AT_ONCE))):
                    break
            if part := list(islice(filter(None, batch), choice.most and choice.most - count)):
                unsent += b"," * bool(count) + msgspec.json.encode(part)[1:-1]
                count += len(part)
            if send_ahead is not None:
                # A space keeps the reader from timing out during a long search.
                await send_ahead(unsent or bytearray(b" "))
                unsent = bytearray()
        return bytes(unsent + tail)


class AdminServer:
    """Serves admin requests on a Unix socket.

    Args:
        path: where to create the socket, with mode 0600.

    Raises:
        ConfigurationError: the socket cannot be created, or another daemon is listening on it.
    """

    def __init__(self, path: Path, requests: AdminRequests) -> None:
        self._path = path
        self._requests = requests
        self._socket = _listen(path)
        self._free = trio.Semaphore(_CONNECTIONS_MAX)

    def close(self) -> None:
        self._socket.close()
        self._path.unlink(missing_ok=True)

    async def run(self) -> None:
        """Serve until cancelled."""
        listener = trio.socket.from_stdlib_socket(self._socket)
        async with trio.open_nursery() as nursery:
            while True:
                await self._free.acquire()
                try:
                    accepted, _ = await listener.accept()
                except OSError:
                    self._free.release()
                    await trio.sleep(0.1)
                    continue
                nursery.start_soon(self._serve, accepted)

    async def _serve(self, accepted: trio.socket.SocketType) -> None:
        try:
            # A client that disconnects, or does not read its answer, only loses its connection.
            with (
                RequestBoundary("admin connection", self._requests.report),
                suppress(trio.BrokenResourceError, trio.TooSlowError),
            ):
                await self._converse(trio.SocketStream(accepted))
        finally:
            accepted.close()
            self._free.release()

    async def _converse(self, stream: trio.SocketStream) -> None:
        buffer = bytearray()
        while True:
            with trio.move_on_after(_IDLE_S) as waited:
                chunk = await stream.receive_some(REQUEST_BYTES_MAX)
            if waited.cancelled_caught or not chunk:
                return
            buffer += chunk
            while (end := buffer.find(b"\n")) >= 0:
                line = bytes(buffer[:end])
                del buffer[: end + 1]
                if await self._requests.stream(line, stream):
                    return
                answer = await self._requests.answer(line, stream.send_all)
                with trio.fail_after(_IDLE_S):
                    await stream.send_all(answer + b"\n")
            if len(buffer) > REQUEST_BYTES_MAX:
                too_long = msgspec.json.encode(
                    {"error": f"a request must have at most {REQUEST_BYTES_MAX} bytes"}
                )
                with trio.fail_after(_IDLE_S):
                    await stream.send_all(too_long + b"\n")
                return


def _check_arguments(request: Request) -> None:
    taken = OPERATIONS[request.op].arguments if request.op in OPERATIONS else ()
    for field in msgspec.structs.fields(Request)[1:]:
        if getattr(request, field.name) != field.default and field.name not in taken:
            raise RequestError(f"the request {request.op[:64]} does not accept the field {field.name}")


def _decode_request(line: bytes) -> Request:
    try:
        return _REQUEST_DECODER.decode(line)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise RequestError(f"bad request: {error}") from None


def _decode_program(request: Request) -> Path | None:
    if "\0" in (request.program or ""):
        raise RequestError("program: a path must not contain a NUL character")
    return Path(request.program) if request.program else None


def _decode_trust(request: Request) -> bytes:
    try:
        return base64.b64decode(request.trust or "", validate=True)
    except ValueError, binascii.Error:
        raise RequestError("trust: must be base64") from None


def _decode_offer(request: Request) -> tuple[ClientId, ClientState]:
    if request.client is None or request.state is None:
        raise RequestError("the request `offer` needs the fields `client` and `state`")
    try:
        client = bytes.fromhex(request.client)
        state = base64.b64decode(request.state, validate=True)
    except ValueError, binascii.Error:
        raise RequestError("client must be hexadecimal, and state must be base64") from None
    if len(client) != CLIENT_ID_BYTES:
        raise RequestError(f"client has {len(client)} bytes, but must have {CLIENT_ID_BYTES}")
    try:
        decoded = _STATE_DECODER.decode(state)
    except MessageDecodeError as error:
        raise RequestError(f"state: {error}") from None
    if not decoded.ike_sas:
        raise RequestError("state: must contain an IKE_SA")
    return ClientId(client), decoded


def _listen(path: Path) -> socket.socket:
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    former_mask = os.umask(0o077)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        # Use the umask: with chmod, another user could connect between bind and chmod.
        os.umask(0o177)
        listener.bind(str(path))
        listener.listen(_BACKLOG)
    except OSError as error:
        listener.close()
        reason = error.strerror or str(error)
        raise ConfigurationError(f"admin.socket: cannot listen on {path}: {reason}") from None
    finally:
        os.umask(former_mask)
    return listener


def _remove_stale(path: Path) -> None:
    """Remove the socket left by a daemon that died.

    Raises:
        ConfigurationError: a daemon is listening on it, or the file is not a socket.
    """
    try:
        if not stat.S_ISSOCK(path.lstat().st_mode):
            raise ConfigurationError(
                f"admin.socket: {path} exists and is not a socket; remove it, or choose another path"
            )
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
            code = probe.connect_ex(str(path))
        if code == errno.ECONNREFUSED:
            path.unlink()
        elif code == 0:
            raise ConfigurationError(
                f"admin.socket: another gossipsa is already running on {path}; stop it, or use `gossipsa "
                "restart`"
            )
    except FileNotFoundError:
        return
    except OSError as error:
        raise ConfigurationError(f"admin.socket: {path}: {error.strerror or error}") from None
