"""Starts gateway daemons as child processes, and queries them through their admin sockets."""

import base64
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec
import trio

from gossipsa.cli.demo.mesh_files import GatewayFiles
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.status import GatewayStatus
from gossipsa.wire.codec import encode

_ANSWER_BYTES_MAX = 16 << 20
_STOP_GRACE_S = 3.0
_LOG_LINES_SHOWN = 15
_OFFERED_AT_ONCE = 64
_POLL_S = 0.1
_COPIES = 2


class GatewayDiedError(GossipsaError):
    """A daemon exited unexpectedly."""


class AdminError(GossipsaError):
    """A daemon refused a request, or did not understand it."""


async def comes_true(holds: Callable[[], Awaitable[bool]], timeout_s: float) -> bool:
    """Poll a condition until it is true. Returns False after the timeout."""
    with trio.move_on_after(timeout_s):
        while True:
            with suppress(OSError):  # A daemon that is starting does not listen yet.
                if await holds():
                    return True
            await trio.sleep(_POLL_S)
    return False


class GatewayProcess:
    """One daemon."""

    def __init__(self, files: GatewayFiles, process: trio.Process) -> None:
        self.files = files
        self.is_killed = False
        self._process = process

    def kill(self) -> None:
        """Send SIGKILL, so that the daemon cannot notify the mesh."""
        self.is_killed = True
        self._process.kill()

    def terminate(self) -> None:
        """Send SIGTERM if the daemon is still running."""
        if self._process.returncode is None:
            self._process.terminate()

    async def shut_down(self) -> None:
        """Drain the gateway and stop its daemon, as the systemd units do. Raises the same errors as `ask`."""
        while not (await self.ask("drain-for-stop"))["done"]:  # noqa: ASYNC110 - the daemon must be polled
            await trio.sleep(_POLL_S)
        self.terminate()
        await self.wait()

    @property
    def pid(self) -> int:
        return self._process.pid

    async def wait(self) -> None:
        """Wait for the process to exit."""
        await self._process.wait()

    def check_alive(self) -> None:
        """Raise GatewayDiedError, with the end of its log, if the daemon exited unexpectedly."""
        if self._process.poll() is None or self.is_killed:
            return
        lines = self.files.log.read_text(encoding="utf-8", errors="replace").splitlines()
        raise GatewayDiedError(
            "\n".join(
                (
                    f"{self.files.name} exited with status {self._process.returncode}. Its log ends with:",
                    *lines[-_LOG_LINES_SHOWN:],
                )
            )
        )

    async def ask(self, op: str, **arguments: object) -> dict[str, Any]:
        """Send one request to the admin socket and return the answer.

        Raises:
            AdminError: refused.
            OSError: the daemon does not listen (yet, or any more).
        """
        (answer,) = await self._ask_all(op, [arguments])
        return answer

    async def _ask_all(self, op: str, requests: Sequence[dict[str, object]]) -> list[dict[str, Any]]:
        """Send several requests of one kind back to back, and return their answers."""
        lines = b"".join(json.dumps({"op": op, **request}).encode() + b"\n" for request in requests)
        received = bytearray()
        left = len(requests)
        async with await trio.open_unix_socket(self.files.admin_socket) as stream:
            with suppress(trio.BrokenResourceError):
                await stream.send_all(lines)
                while left and len(received) <= _ANSWER_BYTES_MAX and (chunk := await stream.receive_some()):
                    received += chunk
                    left -= chunk.count(b"\n")
        if not received:
            raise ConnectionResetError(f"{self.files.name} closed its admin socket without an answer")
        answers = [json.loads(line) for line in received.splitlines()]
        for answer in answers:
            if not isinstance(answer, dict) or "error" in answer or not answer:
                raise AdminError(f"{self.files.name}: {op}: {answer}")
        return answers

    async def status(self) -> GatewayStatus:
        """The daemon's status. Raises the same errors as `ask`."""
        return msgspec.convert(await self.ask("status"), GatewayStatus)

    async def summary(self) -> GatewayStatus:
        """The daemon's status without the list of clients. Raises the same errors as `ask`."""
        return msgspec.convert(await self.ask("summary"), GatewayStatus)

    async def offer(self, clients: Sequence[tuple[ClientId, ClientState]]) -> None:
        """Add clients as if the gateway's IKE daemon had negotiated them. Raises the same errors as `ask`."""
        for start in range(0, len(clients), _OFFERED_AT_ONCE):
            part = clients[start : start + _OFFERED_AT_ONCE]
            await self._ask_all(
                "offer",
                [
                    {"client": client.hex(), "state": base64.b64encode(encode(state)).decode()}
                    for client, state in part
                ],
            )


async def know_each_other(gateways: Sequence[GatewayProcess]) -> bool:
    """True if every gateway considers all the others alive."""
    for gateway in gateways:
        status = await gateway.summary()
        alive = {member.name for member in status.members if member.state == "alive"}
        if len(alive | {status.name}) < len(gateways):
            return False
    return True


async def have_copies(gateways: Sequence[GatewayProcess]) -> bool:
    """True if every gateway has clients, and each client has as many replicas as it can have."""
    wanted = min(_COPIES, len(gateways) - 1)
    for gateway in gateways:
        status = await gateway.summary()
        if not status.owned or any(
            int(count) < wanted and clients for count, clients in status.copies.items()
        ):
            return False
    return True


@asynccontextmanager
async def run_gateways(
    places: Sequence[GatewayFiles], *, python: Sequence[str] = (sys.executable,)
) -> AsyncIterator[tuple[GatewayProcess, ...]]:
    """Start a daemon for each gateway, and stop the remaining ones when the block ends.

    Args:
        python: the command that starts the interpreter, optionally with a wrapper such as a profiler.
    """
    gateways: list[GatewayProcess] = []
    try:
        for files in places:
            gateways.append(GatewayProcess(files, await _start(files, python)))
        yield tuple(gateways)
    finally:
        for gateway in gateways:
            gateway.terminate()
        with trio.move_on_after(_STOP_GRACE_S, shield=True) as grace:
            for gateway in gateways:
                await gateway.wait()
        if grace.cancelled_caught:
            for gateway in gateways:
                gateway.kill()


async def _start(files: GatewayFiles, python: Sequence[str]) -> trio.Process:
    with files.log.open("wb") as log:
        return await trio.lowlevel.open_process(
            [*python, "-m", "gossipsa", "run", "--config", str(files.configuration)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=_environment(),
        )


def _environment() -> dict[str, str]:
    """Makes a daemon import this very copy of gossipsa, and nothing from the working directory.

    The Debian package keeps gossipsa and its dependencies in a directory that Python does not search.
    """
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not (sys.flags.ignore_environment and name.startswith("PYTHON"))
    }
    path = os.pathsep.join(filter(None, (str(Path(__file__).parents[3]), inherited.get("PYTHONPATH"))))
    user_site = {"PYTHONNOUSERSITE": "1"} if sys.flags.no_user_site else {}
    return {**inherited, **user_site, "PYTHONPATH": path, "PYTHONSAFEPATH": "1"}
