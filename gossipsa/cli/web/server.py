"""Serves the web page over HTTP.

Each URL must contain an access key, because other local users, and any site that the operator's browser has
open, can also connect to loopback. Host names in the `Host` header are refused, which prevents DNS rebinding.
"""

import hmac
import logging
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from importlib.resources import files
from ipaddress import ip_address
from socket import AF_INET6
from socketserver import ThreadingTCPServer
from typing import Any, Protocol
from urllib.parse import parse_qs, urlsplit

import msgspec

from gossipsa.cli.web.shared_answer import LateAnswerError
from gossipsa.cli.web.watch import MeshWatch
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import Endpoint

logger = logging.getLogger(__name__)

_TYPES = {
    "index.html": "text/html; charset=utf-8",
    "page.css": "text/css; charset=utf-8",
    "page.js": "text/javascript; charset=utf-8",
    "dom.js": "text/javascript; charset=utf-8",
    "map.js": "text/javascript; charset=utf-8",
    "graphs.js": "text/javascript; charset=utf-8",
    "clients.js": "text/javascript; charset=utf-8",
    "events.js": "text/javascript; charset=utf-8",
    "film.js": "text/javascript; charset=utf-8",
    "icon.svg": "image/svg+xml",
}
_JSON = "application/json"
_TEXT = "text/plain; charset=utf-8"
_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cache-Control": "no-store",
}
_IDLE_S = 30.0
_CONNECTIONS_MAX = 64
"""A browser opens about six."""
_SAMPLING_S = 5.0
_BODY_BYTES_MAX = 4_096
_SEARCH_CHARACTERS_MAX = 512


class Playground(Protocol):
    """A demo or simulated mesh whose gateways the page may kill or pause. Real gateways have none."""

    def actions(self) -> Mapping[str, tuple[str, ...]]:
        """By gateway, the actions that are possible now."""

    def act(self, action: str, gateway: str) -> None:
        """Perform an action. Raises GossipsaError."""


class Wish(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A playground action that the user clicked."""

    action: str
    gateway: str


_WISH_DECODER = msgspec.json.Decoder(Wish)


class _RefusedError(GossipsaError):
    def __init__(self, status: HTTPStatus, text: str) -> None:
        super().__init__(text)
        self.status = status


class PageServer(ThreadingTCPServer):
    """The page's HTTP server. It listens once it is created, and answers in `serve_forever`.

    Args:
        key: the access key in the page's URL.
        playground: without it the page is read-only.

    Raises:
        ConfigurationError: cannot listen on the address.
    """

    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 64

    def __init__(
        self, listen: Endpoint, watch: MeshWatch, *, key: str, playground: Playground | None = None
    ) -> None:
        if listen.address.version == 6:
            self.address_family = AF_INET6
        self._listen = listen
        self._free = threading.Semaphore(_CONNECTIONS_MAX)
        self.watch = watch
        self.key = key
        self.playground = playground
        self.assets = {
            name: files("gossipsa.cli.web").joinpath("assets", name).read_bytes() for name in _TYPES
        }
        try:
            super().__init__((str(listen.address), listen.port), _Handler)
        except OSError as error:
            raise ConfigurationError(
                f"cannot listen on {listen}: {error.strerror}. Choose another address or port with --listen"
            ) from None

    @property
    def port(self) -> int:
        """The actual port, which differs from the requested one if that was 0."""
        port: int = self.socket.getsockname()[1]
        return port

    @property
    def address(self) -> str:
        """The URL of the page."""
        return f"http://{Endpoint(self._listen.address, self.port)}/{self.key}/"

    def serve_forever(self, poll_interval: float = 0.5) -> None:
        """Answer requests until `shutdown`, and record the history even while no browser is open."""
        stopped = threading.Event()
        threading.Thread(target=self._record_history, args=(stopped,), daemon=True).start()
        try:
            super().serve_forever(poll_interval)
        finally:
            stopped.set()

    def _record_history(self, stopped: threading.Event) -> None:
        while not stopped.is_set():
            # If the daemon does not answer, the history records that.
            with suppress(GossipsaError):
                self.watch.sample()
            stopped.wait(_SAMPLING_S)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Limit the number of connections, because connecting needs no access key."""
        if self._free.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._free.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Browsers often close connections early, so log errors at debug level only."""
        logger.debug("error on the connection from %s", client_address, exc_info=True)


class _Handler(BaseHTTPRequestHandler):
    server: PageServer
    protocol_version = "HTTP/1.1"
    server_version = "gossipsa"
    sys_version = ""
    timeout = _IDLE_S

    def do_GET(self) -> None:
        self._respond(self._get)

    def do_POST(self) -> None:
        self._respond(self._post)

    def log_message(self, *_: object) -> None:
        """Log nothing: every URL contains the access key."""

    def _respond(self, answer: Callable[[str, dict[str, list[str]]], tuple[str, bytes]]) -> None:
        status = HTTPStatus.OK
        try:
            kind, body = answer(*self._own_path())
        except _RefusedError as error:
            status, kind, body = error.status, _TEXT, f"{error}\n".encode()
            self.close_connection = True
        except GossipsaError as error:
            is_late = isinstance(error, LateAnswerError)
            status, kind = HTTPStatus.GATEWAY_TIMEOUT if is_late else HTTPStatus.SERVICE_UNAVAILABLE, _JSON
            body = msgspec.json.encode({"error": str(error)})
        self.send_response(status)
        headers = {**_HEADERS, "Content-Type": kind, "Content-Length": str(len(body))}
        for name, value in headers.items():
            self.send_header(name, value)
        if status is HTTPStatus.FOUND:
            self.send_header("Location", f"/{self.server.key}/")
        if status is HTTPStatus.METHOD_NOT_ALLOWED:
            self.send_header("Allow", "GET")
        self.end_headers()
        self.wfile.write(body)

    def _own_path(self) -> tuple[str, dict[str, list[str]]]:
        """Check the host and the access key. Returns the rest of the path, and the query."""
        if not _is_address(self.headers.get("Host", "")):
            raise _RefusedError(
                HTTPStatus.MISDIRECTED_REQUEST,
                "Open this page by IP address or as localhost. Other host names are refused.",
            )
        target = urlsplit(self.path)
        _, key, *rest = (*target.path.split("/"), "")
        if not hmac.compare_digest(key.encode(), self.server.key.encode()):
            raise _RefusedError(
                HTTPStatus.FORBIDDEN,
                "The access key in this URL is missing or out of date. Open the full URL that "
                "`gossipsa page` printed. The key changes each time the command starts.",
            )
        if target.path == f"/{key}":
            # The page's other URLs are relative.
            raise _RefusedError(HTTPStatus.FOUND, "The page's URL ends with a slash.")
        return "/".join(rest).strip("/") or "index.html", parse_qs(target.query)

    def _get(self, path: str, query: dict[str, list[str]]) -> tuple[str, bytes]:
        if path in self.server.assets:
            return _TYPES[path], self.server.assets[path]
        watch = self.server.watch
        match path:
            case "outlook":
                found: object = watch.outlook()
            case "films":
                found = watch.films()
            case "clients":
                found = watch.clients()
            case "events":
                found = watch.events(_after(query))
            case "history":
                found = watch.history(_after(query))
            case "client":
                about = query.get("about", [""])[0].strip()
                if not 0 < len(about) <= _SEARCH_CHARACTERS_MAX:
                    raise _RefusedError(HTTPStatus.BAD_REQUEST, "about: expected an identity or an address")
                found = watch.explain(about)
            case "playground":
                playground = self.server.playground
                found = playground.actions() if playground is not None else None
            case _:
                raise _RefusedError(HTTPStatus.NOT_FOUND, "There is no such page.")
        return _JSON, msgspec.json.encode(found)

    def _post(self, path: str, _: dict[str, list[str]]) -> tuple[str, bytes]:
        playground = self.server.playground
        if playground is None or path != "playground":
            raise _RefusedError(HTTPStatus.METHOD_NOT_ALLOWED, "This page is read-only.")
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or len(length) > 5 or int(length) > _BODY_BYTES_MAX:
            raise _RefusedError(HTTPStatus.BAD_REQUEST, f"Content-Length must be 0 to {_BODY_BYTES_MAX}.")
        wish = decode_wish(self.rfile.read(int(length)))
        playground.act(wish.action, wish.gateway)
        return _JSON, b"{}"


def _after(query: dict[str, list[str]]) -> int:
    after = query.get("after", ["0"])[0]
    return int(after) if after.isdecimal() and len(after) < 16 else 0


def decode_wish(body: bytes) -> Wish:
    """Decode a playground request. Raises GossipsaError."""
    try:
        return _WISH_DECODER.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise _RefusedError(HTTPStatus.BAD_REQUEST, str(error)) from None


def _is_address(host: str) -> bool:
    """True for an IP address or `localhost`, with or without a port."""
    name = host.rpartition("]")[0].removeprefix("[") if host.startswith("[") else host.partition(":")[0]
    if name.lower() == "localhost":
        return True
    try:
        ip_address(name)
    except ValueError:
        return False
    return True
