"""The admin socket: one JSON object a line in each direction, for the operator on this host alone.

Requests: {"op": "status"}, {"op": "metrics"}, {"op": "drain"}, {"op": "undrain"}, {"op": "leave"},
{"op": "restart"}, perhaps with the "program" of another release, whose answer is the end of the connection
if it succeeds,
{"op": "trust", "trust": "<base64 of a trust list>"}, {"op": "renew", "identities": "<as `gossipsa authority
renew` wrote them>"}, {"op": "offer", "client": "<hex>", "state": "<base64 of the state as it travels>"}.
Answers: the status; {"text": "..."}; {"ok": true}, perhaps with a "warning"; {"error": "..."}.
{"op": "summary"} is answered with the status without its clients.

Read-only, and answered for the whole mesh unless "alone" is true: {"op": "members"}, {"op": "doctor"},
{"op": "explain", "about": "<name or address of a client>"}, {"op": "rehearse", "about": "<gateway>"},
{"op": "events", "since": {"<gateway>": <number>}}, {"op": "unserved"}, {"op": "takeovers"}.

One client is moved to the gateway that would take it over by {"op": "move", "client": "<hex>"}, and back by
{"op": "call-back", "client": "<hex>", "about": "<gateway>"}. docs/commands.md has the fields of all answers.
"""

from __future__ import annotations

import base64
import binascii
import errno
import os
import socket
import stat
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Annotated, Any

import msgspec
import trio

from gossipsa.core.effects import Report
from gossipsa.daemon.counts import Count, Counts
from gossipsa.daemon.gateway_answers import EVENT_NUMBER_MAX
from gossipsa.daemon.mesh_questions import MeshQuestions
from gossipsa.daemon.request_boundary import RequestBoundary, log_failure
from gossipsa.daemon.version import release
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import CLIENT_ID_BYTES, ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.key_files import take_identities
from gossipsa.plain_text import encodable
from gossipsa.status import ClientStatus, GatewayStatus
from gossipsa.wire.codec import Decoder, MessageDecodeError
from gossipsa.wire.identity import Identity

REQUEST_BYTES_MAX = 256 << 10
_CONNECTIONS_MAX = 32
"""Further ones wait for their turn."""
_IDLE_S = 60.0
"""How long a client may take to send a request or to read an answer, and the daemon to carry one out."""
_BACKLOG = 256
_CLIENTS_AT_ONCE = 64
"""Some 3 ms of work."""
_STATE_DECODER: Decoder[ClientState] = Decoder(ClientState)


class RequestError(GossipsaError):
    """A request that cannot be carried out. The text is the answer."""


class Request(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One line from the operator."""

    op: str
    client: str | None = None
    state: str | None = None
    trust: str | None = None
    identities: str | None = None
    address: str | None = None
    action: str | None = None
    to: str | None = None
    # The core sends these two to other gateways, so they must fit the fields of `AskGateway`.
    about: Annotated[str, msgspec.Meta(max_length=512)] | None = None
    since: dict[str, Annotated[int, msgspec.Meta(ge=0, le=EVENT_NUMBER_MAX)]] | None = None
    alone: bool = False
    program: str | None = None


_ARGUMENTS = {
    "offer": ("client", "state"),
    "trust": ("trust",),
    "renew": ("identities",),
    "address": ("address", "action", "to"),
    "explain": ("about", "alone"),
    "rehearse": ("about", "alone"),
    "move": ("client",),
    "call-back": ("client", "about"),
    "events": ("since", "alone"),
    "members": ("alone",),
    "doctor": ("alone",),
    "unserved": ("alone",),
    "takeovers": ("alone",),
    "restart": ("program",),
}
"""What each op takes; the others take nothing."""
_QUESTIONS = frozenset(
    {"explain", "rehearse", "move", "call-back", "events", "members", "doctor", "unserved", "takeovers"}
)


class AdminActions(msgspec.Struct, frozen=True, kw_only=True):
    """What requests lead to."""

    status: Callable[[], GatewayStatus]
    clients: Callable[[], Iterable[ClientStatus]] | None = None
    """The clients of the status, which may be many: then `status` leaves them out. None: it has them."""
    metrics: Callable[[], str]
    leave: Callable[[], None]
    trust: Callable[[bytes], Awaitable[None]]
    """Raises GossipsaError."""
    drain: Callable[[bool], Awaitable[str]]
    """True: empty this gateway. False: use it again. Returns why a restart would undo that, or nothing."""
    offer: Callable[[ClientId, ClientState], Awaitable[None]] | None
    """None: clients come from the IKE daemon. Raises GossipsaError."""
    renew: Callable[[tuple[Identity, ...]], Awaitable[None]] | None = None
    """Takes renewed identities, of any gateways; None: takes none."""
    address: Callable[[str, str, str], Awaitable[None]] | None = None
    """Does something about a service address: which, `move`, `pin` or `unpin`, and where to. Raises
    GossipsaError."""
    restart: Callable[[Path | None], Awaitable[None]] | None = None
    """Has a new process take the place of this one, of the program that is named or of ours, and does not
    return. Raises GossipsaError."""
    questions: MeshQuestions | None = None
    """What is asked of the whole mesh. None: nothing can be."""


_REQUEST_DECODER = msgspec.json.Decoder(Request)


class AdminRequests:
    """Carries out requests, one line each.

    Attributes:
        report: takes the event about a request that failed unexpectedly.
    """

    def __init__(
        self, actions: AdminActions, *, counts: Counts, report: Callable[[Report], None] = log_failure
    ) -> None:
        self.report = report
        self._actions = actions
        self._counts = counts

    async def answer(self, line: bytes) -> bytes:
        """The answer to one line, without the end of the line. Never raises for what the line says."""
        self._counts.add(Count.ADMIN_REQUESTS)
        reason = f"the request did not finish within {_IDLE_S:.0f} s: see the daemon's log"
        with RequestBoundary("admin request", self.report) as boundary, trio.move_on_after(_IDLE_S):
            try:
                return msgspec.json.encode(await self._carry_out(_decode_request(line)))
            except GossipsaError as error:
                reason = str(error)
        self._counts.add(Count.ADMIN_REQUESTS_BAD)
        return msgspec.json.encode({"error": boundary.failure or encodable(reason)})

    async def _carry_out(self, request: Request) -> Any:
        _check_arguments(request)
        match request.op:
            case "status":
                return await self._whole_status()
            case "summary":
                return msgspec.structs.replace(self._actions.status(), clients=(), version=release())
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
            case "drain" | "undrain":
                forgetful = await self._actions.drain(request.op == "drain")
                if forgetful:
                    return {"ok": True, "warning": f"not kept over a restart of gossipsa yet: {forgetful}"}
            case "offer":
                if self._actions.offer is None:
                    raise RequestError('offer needs ike = "none": here clients come from the IKE daemon')
                client, state = _decode_offer(request)
                await self._actions.offer(client, state)
            case op if op in _QUESTIONS and self._actions.questions is not None:
                return await self._ask(self._actions.questions, request)
            case _:
                raise RequestError(
                    f"no such op: {request.op[:64]}; there are status, summary, metrics, offer, trust, "
                    "renew, address, drain, undrain, leave, restart, explain, rehearse, move, call-back, "
                    "events, members, doctor, unserved, takeovers"
                )
        return {"ok": True}

    async def _ask(self, questions: MeshQuestions, request: Request) -> object:
        """What changes nothing, and other gateways may know better."""
        match request.op:
            case "explain":
                if not request.about:
                    raise RequestError("explain needs about: the name or an address of a client")
                return await questions.ask_mesh("explain", subject=request.about, alone=request.alone)
            case "rehearse":
                return await questions.rehearse_death(request.about, alone=request.alone)
            case "move":
                await questions.move(_decode_client(request.client or ""))
                return {"ok": True}
            case "call-back":
                client = _decode_client(request.client or "")
                if not await questions.call_back(client, gateway=request.about or ""):
                    raise RequestError(f"{request.about} does not give that client back")
                return {"ok": True}
            case "events":
                return await questions.ask_mesh("events", since=request.since, alone=request.alone)
            case "doctor" | "unserved" | "takeovers" as topic:
                return await questions.ask_mesh(topic, alone=request.alone)
            case _:
                return await questions.ask_mesh("status", alone=request.alone)

    async def _whole_status(self) -> GatewayStatus:
        """Some clients at a time: others take a gateway that is silent for long for a dead one."""
        status = msgspec.structs.replace(self._actions.status(), version=release())
        if self._actions.clients is None:
            return status
        parts: list[bytes] = []
        clients = iter(self._actions.clients())
        while part := tuple(islice(clients, _CLIENTS_AT_ONCE)):
            parts.append(msgspec.json.encode(part)[1:-1])
            await trio.lowlevel.checkpoint()
        listed: Any = msgspec.Raw(b"[" + b",".join(parts) + b"]")
        return msgspec.structs.replace(status, clients=listed)


class AdminServer:
    """Answers requests on a unix socket.

    Args:
        path: of the socket; made for its owner alone.

    Raises:
        ConfigurationError: the socket cannot be made, or another daemon answers there.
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
                answer = await self._requests.answer(line)
                with trio.fail_after(_IDLE_S):
                    await stream.send_all(answer + b"\n")
            if len(buffer) > REQUEST_BYTES_MAX:
                too_long = msgspec.json.encode({"error": f"a request has at most {REQUEST_BYTES_MAX} bytes"})
                with trio.fail_after(_IDLE_S):
                    await stream.send_all(too_long + b"\n")
                return


def _check_arguments(request: Request) -> None:
    taken = _ARGUMENTS.get(request.op, ())
    for field in msgspec.structs.fields(Request)[1:]:
        if getattr(request, field.name) != field.default and field.name not in taken:
            raise RequestError(f"{request.op[:64]} takes no {field.name}")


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
    except (ValueError, binascii.Error):
        raise RequestError("trust is base64") from None


def _decode_client(text: str) -> ClientId:
    try:
        client = bytes.fromhex(text)
    except ValueError:
        client = b""
    if len(client) != CLIENT_ID_BYTES:
        raise RequestError(f"client: must be {2 * CLIENT_ID_BYTES} hexadecimal digits")
    return ClientId(client)


def _decode_offer(request: Request) -> tuple[ClientId, ClientState]:
    if request.client is None or request.state is None:
        raise RequestError("offer needs client and state")
    try:
        client = bytes.fromhex(request.client)
        state = base64.b64decode(request.state, validate=True)
    except (ValueError, binascii.Error):
        raise RequestError("client is hexadecimal, state is base64") from None
    if len(client) != CLIENT_ID_BYTES:
        raise RequestError(f"client has {len(client)} bytes, but must have {CLIENT_ID_BYTES}")
    try:
        decoded = _STATE_DECODER.decode(state)
    except MessageDecodeError as error:
        raise RequestError(f"state: {error}") from None
    if not decoded.ike_sas:
        raise RequestError("state: no IKE_SA")
    return ClientId(client), decoded


def _listen(path: Path) -> socket.socket:
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    # Nobody may connect in the moment between bind and chmod.
    former_mask = os.umask(0o177)
    try:
        path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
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
    """Remove the socket of a daemon that died.

    Raises:
        ConfigurationError: a daemon answers there, or it is no socket.
    """
    try:
        if not stat.S_ISSOCK(path.lstat().st_mode):
            raise ConfigurationError(f"admin.socket: {path} is there and no socket")
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
            code = probe.connect_ex(str(path))
        if code == errno.ECONNREFUSED:
            path.unlink()
        elif code == 0:
            raise ConfigurationError(f"admin.socket: another gossipsa answers on {path}")
    except FileNotFoundError:
        return
    except OSError as error:
        raise ConfigurationError(f"admin.socket: {path}: {error.strerror or error}") from None
