"""One gateway as a process, of whatever release it is started with."""

import base64
import json
import os
import select
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

import trio

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.cli.demo.mesh_files import GatewayFiles
from gossipsa.daemon.admin.admin_client import DaemonUnreachableError, ask_daemon
from gossipsa.daemon.process.graceful_restart import listening_process
from gossipsa.daemon.process.pidfd import end_process, open_process
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ipsec.security_association import ClientState
from gossipsa.wire.codec import encode
from tests.daemon.test_three_gateways import until

ROOT = Path(__file__).parents[2]
"""The source of this release."""
WITHIN_S = 60.0


class Gateway:
    """One gateway.

    Args:
        within: a command that runs others, as in another namespace.
    """

    def __init__(self, files: GatewayFiles, *, within: tuple[str, ...] = ()) -> None:
        self.files = files
        self._within = within
        self._children: list[subprocess.Popen[bytes]] = []

    async def start(self, source: Path) -> None:
        """Runs the release whose source is there."""
        self._run(source)
        await until(self._answers, within_s=WITHIN_S)

    async def replace(self, source: Path) -> None:
        """The same, in the place of the one that runs, which goes on until the new one has loaded all."""
        before = open_process(self._running())
        self._run(source, "--replace")
        await trio.to_thread.run_sync(_wait_for_end, before)
        await until(self._answers, within_s=WITHIN_S)

    async def restart(self, program: Path) -> None:
        """Types `gossipsa restart --program`, with this release, which runs."""
        command = (*self._within, sys.executable, "-m", "gossipsa", "restart")
        options = ("--config", self.files.configuration, "--program", program)
        await trio.run_process((*command, *options), cwd=ROOT, capture_stdout=True)

    def _run(self, source: Path, *options: str) -> None:
        # The directory that it runs in comes first in Python's path.
        command = (sys.executable, "-m", "gossipsa", "run", "--config", self.files.configuration, *options)
        with self.files.log.open("ab") as log:
            self._children.append(
                subprocess.Popen((*self._within, *command), cwd=source, stdout=log, stderr=subprocess.STDOUT)
            )

    def _running(self) -> int:
        """The process that serves now, whoever started it."""
        pid = listening_process(self.files.admin_socket)
        assert pid is not None, f"{self.files.name} does not run"
        return pid

    async def _answers(self) -> bool:
        try:
            await self.ask({"op": "status"})
        except DaemonUnreachableError:
            return False
        return True

    async def stop(self) -> None:
        await trio.to_thread.run_sync(end_process, self._running(), signal.SIGTERM)

    def kill(self) -> None:
        """Whatever runs of it."""
        if listening_process(self.files.admin_socket) is not None:
            end_process(self._running(), signal.SIGKILL)
        for child in self._children:
            child.kill()
            child.wait()

    async def ask(self, request: dict[str, str]) -> dict[str, Any]:
        return await trio.to_thread.run_sync(ask_daemon, self.files.admin_socket, request)

    async def offer(self, index: int, client: Endpoint) -> tuple[ClientId, ClientState]:
        """Gives it a client that is there, as if its IKE daemon had negotiated it."""
        name, state = invent_client(index=index, client=client, gateway=self.files.ike, draw=os.urandom)
        encoded = base64.b64encode(encode(state)).decode()
        await self.ask({"op": "offer", "client": name.hex(), "state": encoded})
        return name, state

    async def until_it_sees(self, others: int) -> None:
        await until(lambda: self.sees(others), within_s=WITHIN_S)

    async def sees(self, others: int) -> bool:
        members = (await self.ask({"op": "status"}))["members"]
        return [member["state"] for member in members].count("alive") == others

    async def has_copies(self, expected: dict[str, int]) -> bool:
        return bool((await self.ask({"op": "status"}))["copies"] == expected)

    def events(self) -> Counter[tuple[str, str]]:
        """How often what was reported, with the details of refusals."""
        found: Counter[tuple[str, str]] = Counter()
        for event in self._lines():
            detail = event.get("detail", "").partition(",")[0] if event["event"].endswith("refused") else ""
            found[event["event"], detail] += event.get("count", 1)
        return found

    def _lines(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.files.events.read_text().splitlines()]


def _wait_for_end(process: int) -> None:
    """Of a process, by its descriptor, which is closed."""
    select.select([process], [], [])
    os.close(process)
