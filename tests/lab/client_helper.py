"""`gossipsa client` on the clients' host: one for all of them, since they share a strongSwan."""

import json
import subprocess
import sys
from collections.abc import Callable
from typing import Any

import gossipsa.agent.agent  # noqa: F401  Forks have it then.
from tests.lab import topology
from tests.lab.forks import Fork, fork_module
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_STOP_TIMEOUT_S = 20.0


class ClientHelper:
    """It runs while this is entered."""

    def __init__(self, lab: Laboratory) -> None:
        self._configuration = lab.scratch / "client.toml"
        self._status_file = lab.scratch / "client-status.json"
        self._configuration.write_text(
            f'vici_path = "{lab.client_host.vici_path}"\nstatus_file = "{self._status_file}"\n'
        )
        self._log = lab.results / "client-helper.log"
        self._process: Fork | None = None

    def __enter__(self) -> ClientHelper:
        words = ["client", "--config", str(self._configuration)]
        self._process = fork_module(topology.CLIENT.name, "gossipsa", words, output=self._log)
        return self

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(_STOP_TIMEOUT_S)

    @property
    def pids(self) -> dict[str, int]:
        """Of its process, for `Laboratory.cpu_seconds`; none before it runs."""
        return {"helper": self._process.pid} if self._process is not None else {}

    def status(self) -> str:
        """What it says to its user."""
        command = [sys.executable, "-m", "gossipsa", "client", "status", "--config", str(self._configuration)]
        in_namespace = ["ip", "netns", "exec", topology.CLIENT.name, *command]
        done = subprocess.run(in_namespace, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def wait_until_each(self, what: str, holds: Callable[[dict[str, Any]], bool], *, clients: int) -> None:
        """Wait until something holds for each connection, as the helper reports them."""

        def holds_for_all() -> bool:
            try:
                connections = json.loads(self._status_file.read_bytes())["connections"]
            except FileNotFoundError:
                return False
            return sum(map(holds, connections)) == clients

        wait_until(holds_for_all, timeout_s=120, what=what, interval_s=0.5)
