"""The daemon under test on one gateway, with a supervisor in the place of systemd.

The supervisor is this process: it holds the HA socket of the gateway, passes it to every start of the
daemon as descriptor 3 (the LISTEN_FDS protocol of sd_listen_fds(3)), and starts a killed daemon again
when told to. So the socket never closes over a restart, and datagrams queue in it meanwhile.
"""

import contextlib
import dataclasses
import itertools
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from gossipsa.cli.common.asking import admin_socket
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.errors import GossipsaError
from tests.lab import topology
from tests.lab.forks import Fork, fork_module, is_other_release
from tests.lab.namespaces import socket_in

HA_PORT = 4510
HA_SIDECAR_ADDRESS = "127.0.0.1"
HA_CHARON_ADDRESS = "127.0.0.2"
MESH_PORT = 7946
PROFILE_ENVIRONMENT_NAME = "GOSSIPSA_LAB_PROFILE"
FAILED_EVENT = "gateway-failed"
_HA_RECEIVE_BUFFER_BYTES = 16 << 20
# asm-generic/socket.h; Python has no name for it.
_SO_RCVBUFFORCE = 33
_STOP_TIMEOUT_S = 90.0
"""As in systemd."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """One line of the daemon's log."""

    wall_ns: int
    event: str
    gateway: str | None
    client: str | None
    detail: str
    count: int = 1

    @property
    def about(self) -> str:
        return " ".join(part for part in (self.gateway, self.client, self.detail) if part)


class GossipsaNode:
    """One daemon, whose configuration has to be there before it is started.

    Args:
        charon_settings: strongswan.conf of the charon beside it.
    """

    def __init__(self, gateway: topology.Gateway, configuration: Path, *, charon_settings: Path) -> None:
        self.gateway = gateway
        self._environment = {**os.environ, "STRONGSWAN_CONF": str(charon_settings)}
        self.configuration = configuration
        self.log = configuration.parent / "gossipsa.log"
        self.profile = configuration.parent / "gossipsa.prof"
        self.python: tuple[str, ...] = ()
        """A module that runs gossipsa as `python` would, and measures it."""
        self._ha_socket = socket_in(gateway.name, ha_socket)
        self._process: Fork | subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process else None

    @property
    def earlier_log(self) -> Path:
        """The log of earlier releases. It is separate because their tracebacks do not fail a scenario."""
        return self.log.with_name(f"earlier-{self.log.name}")

    def start(self, *options: str) -> None:
        """Start the daemon, for the first time or again, and return at once."""
        words = ["run", "--config", str(self.configuration), *options]
        log = self.earlier_log if is_other_release("gossipsa") else self.log
        if PROFILE_ENVIRONMENT_NAME not in os.environ:
            module, *arguments = (
                (*self.python, "-m", "gossipsa", *words) if self.python else ("gossipsa", *words)
            )
            self._process = fork_module(
                self.gateway.name,
                module,
                arguments,
                environment=self._environment,
                output=log,
                passed=self._ha_socket.fileno(),
            )
            return
        descriptor = self._ha_socket.fileno()
        # bash and not sh: dash knows no descriptors of two digits. LISTEN_PID has to be the daemon's own.
        pass_socket = f'exec 3<&{descriptor} {descriptor}<&-; LISTEN_FDS=1 LISTEN_PID=$$ exec "$@"'
        profiler = ["-m", "tests.lab.profiled_gossipsa", "-o", str(self.profile)]
        daemon = [sys.executable, *profiler, "-m", "gossipsa", *words]
        self._process = subprocess.Popen(
            ["ip", "netns", "exec", self.gateway.name, "bash", "-c", pass_socket, "bash", *daemon],
            env=self._environment,
            pass_fds=(descriptor,),
            stdin=subprocess.DEVNULL,
            stdout=log.open("ab"),
            stderr=subprocess.STDOUT,
        )

    def kill(self) -> None:
        """Kill it outright. The HA socket stays open here."""
        if self._process is not None:
            self._process.send_signal(signal.SIGKILL)
            self._process.wait()
            self._process = None

    def stop(self) -> None:
        """End it as its service does."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait(_STOP_TIMEOUT_S)
            self._process = None

    def replace(self) -> None:
        """Have a new one take its place as soon as it is ready."""
        before = self._process
        self.start("--replace")
        if before is not None:
            before.wait(_STOP_TIMEOUT_S)

    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def status(self) -> dict[str, Any] | None:
        """Return what `gossipsa status --json` says, or None while the daemon does not answer.

        The daemon is asked from here: scenarios ask often, and a process for each question takes the one
        processor away from the daemons.
        """
        try:
            return ask_daemon(admin_socket(self.configuration), {"op": "status"})
        except GossipsaError:
            return None

    def command(self, name: str, *options: str, timeout_s: float) -> subprocess.CompletedProcess[str]:
        """Run a command of `gossipsa` on the gateway, as an operator would, and return how it ended."""
        words = [name, "--config", str(self.configuration), *options]
        with tempfile.TemporaryDirectory() as directory:
            output, errors = Path(directory, "output"), Path(directory, "errors")
            process = fork_module(
                self.gateway.name,
                "gossipsa",
                words,
                environment=self._environment,
                output=output,
                errors=errors,
            )
            try:
                status = process.wait(timeout_s)
            except subprocess.TimeoutExpired:
                process.kill()
                raise
            return subprocess.CompletedProcess(words, status, output.read_text(), errors.read_text())

    def sees_all_members(self, without_power: Sequence[str] = ()) -> bool:
        """Tell whether it answers and holds every gateway of the lab that has power for alive."""
        status = self.status()
        if status is None:
            return False
        alive = {member["name"] for member in status["members"] if member["state"] == "alive"}
        return alive | {self.gateway.name} >= set(topology.GATEWAY) - set(without_power)

    def clients_with_copies(self, copies: int) -> int:
        """Count the clients it owns of which at least so many copies are acknowledged."""
        status = self.status()
        if status is None:
            return 0
        return sum(count for number, count in status["copies"].items() if int(number) >= copies)

    def records_held(self) -> int:
        """Count the clients of other gateways of which it holds a copy."""
        status = self.status()
        return 0 if status is None else sum(client["role"] == "replica" for client in status["clients"])

    def count_logged(self, event: str) -> int:
        """Count the lines of an event, at next to no cost to the processor that the daemons need."""
        return self._logged().count(f'"event":"{event}"'.encode())

    def reports(self, event: str = "") -> list[Report]:
        """Return what it logged so far, all its starts together; by default, every event."""
        found = []
        for line in self._logged().decode(errors="replace").splitlines():
            if event and f'"event":"{event}"' not in line:
                continue
            with contextlib.suppress(ValueError, KeyError, TypeError):
                entry = json.loads(line)
                found.append(
                    Report(
                        wall_ns=int(float(entry["time"]) * 1e9),
                        event=entry["event"],
                        gateway=entry.get("gateway"),
                        client=entry.get("client"),
                        detail=entry.get("detail", ""),
                        count=entry.get("count", 1),
                    )
                )
        return sorted(found, key=lambda report: report.wall_ns)

    def _logged(self) -> bytes:
        return b"\n".join(log.read_bytes() for log in (self.earlier_log, self.log) if log.exists())

    def close(self) -> None:
        if PROFILE_ENVIRONMENT_NAME in os.environ and self.running():
            self.stop()
        self.kill()
        self._ha_socket.close()


def filter_mesh(gateway: topology.Gateway, *, port: int = MESH_PORT) -> None:
    """Drop all mesh traffic of a gateway, UDP and TCP, both ways; IKE and ESP pass."""
    # The legacy one: kernels of user-mode Linux have no IPv4 tables of nftables.
    for chain, protocol, match in itertools.product(
        ("INPUT", "OUTPUT"), ("tcp", "udp"), ("--dport", "--sport")
    ):
        rule = ["iptables-legacy", "-w", "-A", chain, "-p", protocol, match, str(port), "-j", "DROP"]
        topology.in_namespace(gateway.name, rule)


def ha_socket() -> socket.socket:
    link = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    link.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _HA_RECEIVE_BUFFER_BYTES)
    link.bind((HA_SIDECAR_ADDRESS, HA_PORT))
    # Charon's end is connected, so its address must match; connecting ours keeps everyone else out.
    link.connect((HA_CHARON_ADDRESS, HA_PORT))
    return link
