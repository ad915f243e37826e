"""For how long others hear nothing of a gateway that is restarted, and of one that is handed over.

    python -m tests.releases.absence [--restarts 9]

Somebody introduces himself to it all the time. What counts is the time from the last answer to the next one.
"""

import argparse
import compileall
import os
import socket
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import product
from pathlib import Path
from statistics import median

import trio

from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_mesh
from gossipsa.daemon.config import load_configuration
from gossipsa.identifiers import Endpoint
from gossipsa.wire.introduction import (
    ANSWER,
    INTRODUCTION,
    INTRODUCTION_BYTES,
    NONCE_BYTES,
    Introduction,
    encode_introduction,
)
from tests.releases.gateway_process import ROOT, Gateway

_INTERVAL_S = 0.01
"""Gateways answer twice as many."""


class Caller:
    """Asks one gateway who it is, over and over.

    Args:
        files: of a gateway of the mesh that does not run: whose identity it shows.
    """

    def __init__(self, files: GatewayFiles) -> None:
        keyring = load_configuration(files.configuration).keyring(unix_s=int(time.time()))
        self._introduction = encode_introduction(
            INTRODUCTION,
            Introduction(
                nonce=os.urandom(NONCE_BYTES),
                trust_version=keyring.trust.version,
                identity=keyring.identity,
                endpoint=files.mesh,
                signature=keyring.sign_endpoint(files.mesh),
            ),
        )
        self._own = files.mesh
        self._answered = trio.Event()
        self._last_s = 0.0
        self.longest_s = 0.0
        """The longest silence between two answers."""

    @asynccontextmanager
    async def calling(self, gateway: Endpoint) -> AsyncIterator[None]:
        """Within the block it asks; at both ends the gateway answers."""
        self._last_s = self.longest_s = 0.0
        with trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            async with trio.open_nursery() as nursery:
                await udp.bind((str(self._own.address), 0))
                place = (str(gateway.address), gateway.port)
                nursery.start_soon(self._ask, udp, place)
                nursery.start_soon(self._hear, udp)
                await self._next_answer()
                yield
                await self._next_answer()
                nursery.cancel_scope.cancel()

    async def _next_answer(self) -> None:
        self._answered = trio.Event()
        await self._answered.wait()

    async def _ask(self, udp: trio.socket.SocketType, place: tuple[str, int]) -> None:
        while True:
            await udp.sendto(self._introduction, place)
            await trio.sleep(_INTERVAL_S)

    async def _hear(self, udp: trio.socket.SocketType) -> None:
        while True:
            data = await udp.recv(INTRODUCTION_BYTES + 1)
            if data[1:2] != bytes((ANSWER,)):
                continue
            now_s = time.monotonic()
            self.longest_s = max(self.longest_s, now_s - (self._last_s or now_s))
            self._last_s = now_s
            self._answered.set()


async def measure(directory: Path, *, restarts: int) -> Mapping[str, Sequence[float]]:
    """How long a gateway among three was silent each time, in seconds, by the way of its restart."""
    *files, caller = write_mesh(directory, count=4, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    mesh = [Gateway(each) for each in files]
    calls = Caller(caller)
    silences_s: dict[str, list[float]] = {"replaced": [], "restarted": []}
    try:
        for gateway in mesh:
            await gateway.start(ROOT)
        for way, _ in product(silences_s, range(restarts)):
            await mesh[0].until_it_sees(len(mesh) - 1)
            async with calls.calling(files[0].mesh):
                if way == "replaced":
                    await mesh[0].replace(ROOT)
                else:
                    await mesh[0].stop()
                    await mesh[0].start(ROOT)
            silences_s[way].append(calls.longest_s)
    finally:
        for gateway in mesh:
            gateway.kill()
    return silences_s


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.releases.absence")
    parser.add_argument("--restarts", type=int, default=9)
    options = parser.parse_args()
    # As an installation does.
    compileall.compile_dir(ROOT / "gossipsa", quiet=1)
    with tempfile.TemporaryDirectory(prefix="absence-") as directory:
        silences_s = trio.run(lambda: measure(Path(directory), restarts=options.restarts))
    for way, found_s in silences_s.items():
        print(
            f"{way} {len(found_s)} times: silent for {median(found_s):.2f} s "
            f"({min(found_s):.2f} to {max(found_s):.2f})"
        )
    return 0


if __name__ == "__main__":
    sys.exit(main())
