"""`gossipsa restart`: a new process takes the place of the running one, if it can."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from gossipsa.cli import main
from gossipsa.cli.commands import EXIT_CONFIGURATION, EXIT_FAILED
from gossipsa.cli.demo.mesh_files import GatewayFiles
from tests.daemon.process.test_process import (
    WAIT_S,
    Supervisor,
    change,
    events,
    files,
    running,
    supervisor,
    until,
)

__all__ = ["files", "supervisor"]

_SLOW_TO_STOP = """
import os, pathlib, sys, trio
from gossipsa.cli import main
from gossipsa.daemon.features.running import RunningFeatures
RunningFeatures.finish = lambda _: trio.to_thread.run_sync(sys.stdin.read)
pathlib.Path(sys.argv[3]).with_suffix(".pid").write_text(str(os.getpid()))
sys.exit(main())
"""
"""A daemon whose stop lasts until its standard input ends."""


@pytest.mark.skipif(os.geteuid() != 0, reason="only root sees the files of a process that is not dumpable")
def test_new_process_takes_over_with_the_supervisors_socket(
    files: GatewayFiles, supervisor: Supervisor, capsys: pytest.CaptureFixture[str]
) -> None:
    # Without a watchdog, whose messages would fill the socket that nobody reads meanwhile.
    del supervisor.environment["WATCHDOG_USEC"]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as held:
        run = [sys.executable, "-m", "gossipsa", "run", "--config", str(files.configuration)]
        daemon = subprocess.Popen(
            ["sh", "-c", 'LISTEN_PID=$$ exec "$@" 3<&0', "sh", *run],
            env={**os.environ, **supervisor.environment, "LISTEN_FDS": "1", "LISTEN_FDNAMES": "ha"},
            stdin=held,
        )
        supervisor.wait_for("READY=1")
        assert main(["restart", "--config", str(files.configuration)]) == 0
        assert "The daemon has restarted" in capsys.readouterr().out
        successor = int(supervisor.wait_for("MAINPID=").partition("=")[2])
        try:
            supervisor.wait_for("READY=1")
            assert daemon.wait(WAIT_S) == 0
            held_there = Path(f"/proc/{successor}/fd/3").readlink()
            assert held_there == Path(f"/proc/self/fd/{held.fileno()}").readlink()
        finally:
            os.kill(successor, signal.SIGKILL)


def test_process_that_cannot_start_takes_nobodys_place(
    files: GatewayFiles, supervisor: Supervisor, capsys: pytest.CaptureFixture[str]
) -> None:
    with running(files, supervisor) as daemon:
        change(files, "[gateway]", "[gateway]\ncapacities = 3")
        assert main(["restart", "--config", str(files.configuration)]) == EXIT_FAILED
        assert f"exited with status {EXIT_CONFIGURATION}" in capsys.readouterr().err
        assert "capacities: is not a known setting" in files.log.read_text()
        assert daemon.poll() is None
        assert "daemon-stopping" not in events(files.events)
        assert main(["status", "--config", str(files.configuration)]) == 0


@pytest.mark.parametrize(
    "stop_s", [pytest.param(None, id="successor-dies"), pytest.param(62, marks=pytest.mark.long)]
)
def test_slow_stop_ends_with_a_successor_or_with_a_failure_that_systemd_restarts(
    files: GatewayFiles,
    supervisor: Supervisor,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    stop_s: int | None,
) -> None:
    del supervisor.environment["WATCHDOG_USEC"]
    monkeypatch.setattr("gossipsa.cli.system.restarting._WITHIN_S", 1)
    config = ["--config", str(files.configuration)]
    daemon = subprocess.Popen(
        [sys.executable, "-c", _SLOW_TO_STOP, "run", *config],
        env={**os.environ, **supervisor.environment},
        stdin=subprocess.PIPE,
        start_new_session=True,
    )
    try:
        supervisor.wait_for("READY=1")
        assert main(["restart", *config]) == EXIT_FAILED
        assert "has not finished" in capsys.readouterr().err
        until(lambda: "daemon-stopping" in events(files.events))
        successor = int(files.configuration.with_suffix(".pid").read_text())
        if stop_s:
            time.sleep(stop_s)
        else:
            os.kill(successor, signal.SIGKILL)
            until(lambda: main(["restart", *config]) and "is stopping" in capsys.readouterr().err)
        daemon.communicate(timeout=WAIT_S)
        assert daemon.returncode == (0 if stop_s else EXIT_FAILED)
        if stop_s:
            assert supervisor.wait_for("MAINPID=") == f"MAINPID={successor}"
            supervisor.wait_for("READY=1")
    finally:
        with suppress(ProcessLookupError):
            os.killpg(daemon.pid, signal.SIGKILL)
        daemon.wait()


@pytest.mark.skipif(os.geteuid() != 0, reason="a namespace of processes needs root")
def test_first_process_of_a_container_is_not_replaced(
    files: GatewayFiles, supervisor: Supervisor, capsys: pytest.CaptureFixture[str]
) -> None:
    run = [sys.executable, "-m", "gossipsa", "run", "--config", str(files.configuration)]
    container = subprocess.Popen(
        ["unshare", "--pid", "--fork", "--kill-child", *run], env={**os.environ, **supervisor.environment}
    )
    try:
        supervisor.wait_for("READY=1")
        assert main(["restart", "--config", str(files.configuration)]) == EXIT_FAILED
        assert "Restart it through the supervisor" in capsys.readouterr().err
        assert main(["status", "--config", str(files.configuration)]) == 0
    finally:
        container.kill()
        container.wait()
