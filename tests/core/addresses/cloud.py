"""A small stand-in for the API of the cloud that `examples/addresses/hetzner.py` is for.

It answers as the provider documents it: errors with a code, pages, actions that run for a while.
"""

import json
import socket
import threading
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

PROGRAM = Path(__file__).parents[3] / "examples" / "addresses" / "hetzner.py"
TOKEN = "secret"


class Cloud:
    """One project with Floating IPs, each on a page of its own.

    Args:
        listener: where it answers, until `close`.
        floating_ips: to which server each leads at first.
        assign: has an address lead to a server.
    """

    def __init__(
        self,
        listener: socket.socket,
        floating_ips: Mapping[str, int | None],
        *,
        assign: Callable[[str, int], None] | None = None,
    ) -> None:
        self.floating_ips: list[dict[str, Any]] = [
            {"id": number, "ip": address, "server": server}
            for number, (address, server) in enumerate(floating_ips.items(), start=1)
        ]
        self.refusals: list[tuple[int, str]] = []
        """What the next requests to assign an address are answered with."""
        self.polls_until_done = 1
        self.asked: list[str] = []
        self._assign = assign
        host, port = listener.getsockname()
        self.endpoint = f"http://{host}:{port}"
        self._server = ThreadingHTTPServer((host, port), _handler_of(self), bind_and_activate=False)
        self._server.socket.close()
        self._server.socket = listener
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def answer(self, method: str, path: str, query: Mapping[str, list[str]], body: Any) -> tuple[int, Any]:
        """Return the status and the body."""
        self.asked.append(f"{method} {path}")
        if path == "/floating_ips":
            page = int(query["page"][0])
            following = page + 1 if page < len(self.floating_ips) else None
            return 200, {
                "floating_ips": self.floating_ips[page - 1 : page],
                "meta": {"pagination": {"next_page": following}},
            }
        if path.startswith("/actions/"):
            self.polls_until_done -= 1
            return 200, {"action": self._action()}
        if self.refusals:
            status, code = self.refusals.pop(0)
            return status, {"error": {"code": code, "message": "refused"}}
        floating_ip = self.floating_ips[int(path.split("/")[2]) - 1]
        floating_ip["server"] = body["server"]
        if self._assign is not None:
            self._assign(floating_ip["ip"], body["server"])
        return 201, {"action": self._action()}

    def _action(self) -> dict[str, Any]:
        return {"id": 7, "status": "success" if self.polls_until_done <= 0 else "running", "error": None}


def _handler_of(cloud: Cloud) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urlsplit(self.path)
            length = int(self.headers.get("Content-Length") or 0)
            body = json.loads(self.rfile.read(length) or "null")
            if self.headers["Authorization"] != f"Bearer {TOKEN}":
                status, answer = 401, {"error": {"code": "unauthorized", "message": "unable to authenticate"}}
            else:
                status, answer = cloud.answer(self.command, url.path, parse_qs(url.query), body)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

        do_POST = do_GET  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    return Handler
