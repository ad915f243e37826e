"""The daemon as a process, under a supervisor and an operator that speak to it by signals and sockets."""

import contextlib
import json
import os
import pty
import queue
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from gossipsa.cli.commands import EXIT_FAILED
from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_mesh
from tests.daemon.loopback import unused_endpoint

WAIT_S = 60.0
WATCHDOG_S = 2.0


class Supervisor:
    """Hears what the daemon tells by NOTIFY_SOCKET."""

    def __init__(self, path: Path) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self.environment = {
            "NOTIFY_SOCKET": str(path),
            "WATCHDOG_USEC": str(int(WATCHDOG_S * 1_000_000)),
        }
        self._said: queue.SimpleQueue[str] = queue.SimpleQueue()
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self) -> None:
        """The socket holds only ten messages, and the daemon drops what does not fit."""
        while True:
            self._said.put(self._socket.recv(1000).decode())

    def wait_for(self, state: str) -> str:
        """Returns what began with that."""
        until_s = time.monotonic() + WAIT_S
        while not (said := self._said.get(timeout=max(0, until_s - time.monotonic()))).startswith(state):
            pass
        return said

    def hears_within(self, seconds: float) -> bool:
        try:
            return bool(self._said.get(timeout=seconds))
        except queue.Empty:
            return False

    def forget(self) -> None:
        """What was said until now."""
        while self.hears_within(0):
            pass


@pytest.fixture
def files(tmp_path: Path) -> GatewayFiles:
    (gateway,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    return gateway


@pytest.fixture
def supervisor(tmp_path: Path) -> Supervisor:
    return Supervisor(tmp_path / "notify")


@contextlib.contextmanager
def running(
    files: GatewayFiles, supervisor: Supervisor, **options: object
) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, "-m", "gossipsa", "run", "--config", str(files.configuration)]
    with files.log.open("wb") as log:
        daemon = subprocess.Popen(
            command, **{"stderr": log, "env": {**os.environ, **supervisor.environment}, **options}
        )
    try:
        supervisor.wait_for("READY=1")
        yield daemon
    finally:
        daemon.kill()
        daemon.wait()


def until(condition: Callable[[], object]) -> None:
    end_s = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < end_s
        time.sleep(0.02)


def events(file: Path) -> list[str]:
    return [json.loads(line)["event"] for line in file.read_text().splitlines()]


def change(files: GatewayFiles, before: str, after: str) -> None:
    text = files.configuration.read_text()
    assert before in text
    files.configuration.write_text(text.replace(before, after))


def reload(daemon: subprocess.Popen[bytes], supervisor: Supervisor) -> None:
    supervisor.forget()
    daemon.send_signal(signal.SIGHUP)
    supervisor.wait_for("RELOADING=1")
    supervisor.wait_for("READY=1")


def test_hangup_reloads_what_can_be_and_says_what_cannot(files: GatewayFiles, supervisor: Supervisor) -> None:
    with running(files, supervisor) as daemon:
        other = files.events.with_suffix(".other")
        change(files, files.events.name, other.name)
        change(files, "[gateway]", "[gateway]\nleave_on_stop = false\ncapacity = 50")
        metrics = unused_endpoint()
        change(files, "[gateway]", f'[metrics]\nlisten = "{metrics}"\n[gateway]')
        reload(daemon, supervisor)
        # The log and the events file are written by threads of their own.
        until(lambda: "event=restart-needed" in files.log.read_text())
        said = files.log.read_text()
        assert 'event=reloaded detail="gateway.leave_on_stop, log.events_file, metrics.listen"' in said
        assert (
            'level=warning event=restart-needed detail="run `gossipsa restart` to apply: gateway.capacity"'
            in said
        )
        until(lambda: socket.socket().connect_ex((str(metrics.address), metrics.port)) == 0)

        # A bad configuration changes nothing: not even what is right in it.
        change(files, other.name, files.events.name)
        change(files, "[gateway]", "[gateway]\ncapacities = 3")
        reload(daemon, supervisor)
        refusal = "gateway.capacities: is not a known setting (did you mean `capacity`?); nothing was changed"
        until(lambda: refusal in files.log.read_text())
        until(lambda: "reload-refused" in events(other))

        # Rotated by renaming, as logrotate does: no signal is needed.
        rotated = other.with_suffix(".1")
        other.rename(rotated)
        reload(daemon, supervisor)
        until(lambda: other.exists() and events(other) == ["reload-refused"])
        assert events(rotated).count("reload-refused") == 1

        daemon.terminate()
        assert daemon.wait(WAIT_S) == 0
        assert events(other)[-1] == "daemon-stopping"


def test_watchdog_is_fed_only_while_the_daemon_works(files: GatewayFiles, supervisor: Supervisor) -> None:
    with running(files, supervisor) as daemon:
        supervisor.wait_for("WATCHDOG=1")
        assert supervisor.hears_within(WATCHDOG_S)
        daemon.send_signal(signal.SIGSTOP)
        supervisor.forget()
        assert not supervisor.hears_within(WATCHDOG_S)
        # As systemd ends it then: it says where it stood.
        daemon.send_signal(signal.SIGABRT)
        daemon.send_signal(signal.SIGCONT)
        assert daemon.wait(WAIT_S) == -signal.SIGABRT
        assert "Fatal Python error: Aborted" in files.log.read_text()


def test_daemon_ends_with_the_terminal_that_started_it(files: GatewayFiles, supervisor: Supervisor) -> None:
    ours, terminal = pty.openpty()
    with running(files, supervisor, stderr=terminal, start_new_session=True) as daemon:
        os.close(terminal)
        os.close(ours)
        daemon.send_signal(signal.SIGHUP)
        assert daemon.wait(WAIT_S) == 0


def test_healthy_mesh_warns_of_nothing(tmp_path: Path) -> None:
    addresses = LoopbackAddresses(os.urandom)
    gateways = write_mesh(tmp_path, count=3, addresses=addresses, draw=os.urandom)
    with contextlib.ExitStack() as stack:
        for index, files in enumerate(gateways):
            stack.enter_context(running(files, Supervisor(tmp_path / f"notify-{index}")))
        until(lambda: all(events(files.events).count("gateway-alive") == 2 for files in gateways))
    lines = [line for files in gateways for line in files.log.read_text().splitlines()]
    warnings = [line for line in lines if "level=info" not in line]
    if os.geteuid() != 0:
        # This warning is true for a user with the usual limits.
        warnings = [line for line in warnings if "memory cannot be locked" not in line]
    assert warnings == []


def test_address_that_is_not_there_yet_is_no_fault_of_the_configuration(files: GatewayFiles) -> None:
    # A supervisor does not start again what ends with EXIT_CONFIGURATION. 192.0.2.0/24 is nobody's.
    absent = f'listen = "192.0.2.1:{files.mesh.port}"'
    change(files, f'listen = "{files.mesh}"', f'{absent}\nadvertise = "{files.mesh}"')
    command = [sys.executable, "-m", "gossipsa", "run", "--config", str(files.configuration)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.returncode == EXIT_FAILED
    assert "this host does not have the address 192.0.2.1; bring its interface up" in done.stderr
