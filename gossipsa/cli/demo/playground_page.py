"""Serves the web page of a playground."""

import secrets
import threading
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import Any, Protocol

from gossipsa.cli.web.server import PageServer, Playground
from gossipsa.cli.web.watch import MeshWatch
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import Endpoint


class Mesh(Playground, Protocol):
    """A playground whose gateways can also be queried."""

    def ask(self, op: str, **arguments: Any) -> dict[str, Any]:
        """Answer a request as a gateway's admin socket would."""

    def prepare(self) -> None:
        """Called after the page's socket is open and before any thread starts."""

    def run(self, ready: Callable[[], None] = ...) -> None:
        """Run until interrupted. Calls `ready` once the clients are connected and protected."""


def serve_playground(mesh: Mesh, *, port: int) -> None:
    """Run the mesh and its page until interrupted. Raises GossipsaError."""
    listen = Endpoint(IPv4Address("127.0.0.1"), port)
    try:
        server = PageServer(listen, MeshWatch(mesh.ask), key=secrets.token_urlsafe(16), playground=mesh)
    except ConfigurationError:
        raise GossipsaError(
            f"cannot listen on {listen}: the port is in use or needs root. Choose another with --port"
        ) from None

    def ready() -> None:
        thread.start()
        print(f"\nOpen {server.address} in a browser.")
        print(
            "Kill or reboot a gateway there, and watch its clients fail over. Ctrl-C stops everything.",
            flush=True,
        )

    with server:
        mesh.prepare()
        thread = threading.Thread(target=server.serve_forever, daemon=True)
        try:
            mesh.run(ready)
        finally:
            if thread.is_alive():
                server.shutdown()
