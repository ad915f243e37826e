"""A page that is served from a thread, as `gossipsa page` does it."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_address

from gossipsa.cli.web.server import PageServer, Playground
from gossipsa.cli.web.watch import Ask, MeshWatch
from gossipsa.identifiers import Endpoint

KEY = "the-key"


@contextmanager
def served(ask: Ask, playground: Playground | None = None) -> Iterator[PageServer]:
    listen = Endpoint(ip_address("127.0.0.1"), 0)
    with PageServer(listen, MeshWatch(ask), key=KEY, playground=playground) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
