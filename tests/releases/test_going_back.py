"""`gossipsa restart --program` with the latest release, and with the first, which cannot restart in place."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_mesh
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.daemon.process.graceful_restart import GracefulRestartError, Successor, listening_process
from tests.daemon.process.test_process import Supervisor, running
from tests.releases.earlier_release import FIRST, LATEST, NoHistoryError


@pytest.fixture(autouse=True, scope="module")
def _history() -> None:
    try:
        FIRST.source()
        LATEST.source()
    except NoHistoryError as error:
        pytest.skip(str(error))


@pytest.fixture
def files(tmp_path: Path) -> GatewayFiles:
    (gateway,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    return gateway


def restart(files: GatewayFiles, program: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "gossipsa", "restart", "--config", str(files.configuration)]
    return subprocess.run(
        [*command, "--program", str(program)], capture_output=True, text=True, check=False, timeout=60
    )


def test_first_release_is_the_service_from_then_on(files: GatewayFiles, tmp_path: Path) -> None:
    supervisor = Supervisor(tmp_path / "notify")
    with running(files, supervisor) as daemon:
        assert restart(files, FIRST.program).returncode == 0
        assert daemon.wait() == 0
        next_one = listening_process(files.admin_socket)
        assert next_one
        try:
            # It feeds no watchdog.
            assert supervisor.wait_for("MAINPID") == f"MAINPID={next_one}\nWATCHDOG_USEC=0"
            supervisor.wait_for("READY=1")
            assert "counts" in ask_daemon(files.admin_socket, {"op": "status"})
        finally:
            os.kill(next_one, 9)


def test_latest_release_is_the_service_from_then_on(files: GatewayFiles, tmp_path: Path) -> None:
    supervisor = Supervisor(tmp_path / "notify")
    with running(files, supervisor) as daemon:
        assert restart(files, LATEST.program).returncode == 0
        assert daemon.wait() == 0
        next_one = listening_process(files.admin_socket)
        assert next_one
        try:
            assert str(LATEST.program) in Path(f"/proc/{next_one}/cmdline").read_text()
            assert supervisor.wait_for("MAINPID") == f"MAINPID={next_one}"
            supervisor.wait_for("READY=1")
            assert "counts" in ask_daemon(files.admin_socket, {"op": "status"})
        finally:
            os.kill(next_one, 9)


def test_daemon_goes_on_if_the_other_release_cannot(files: GatewayFiles, tmp_path: Path) -> None:
    with running(files, Supervisor(tmp_path / "notify")) as daemon:
        # A setting that came later.
        with files.configuration.open("a") as configuration:
            configuration.write("\n[metrics]\n")
        told = restart(files, FIRST.program).stderr
        assert "the new process exited with status 78" in told
        assert "metrics" in files.log.read_text()

        assert "(#!) does not name a Python" in restart(files, Path("/bin/true")).stderr
        assert "No such file" in restart(files, tmp_path / "absent").stderr
        assert listening_process(files.admin_socket) == daemon.pid


async def test_nobody_goes_back_to_what_the_mesh_refuses(tmp_path: Path) -> None:
    successor = Successor(tmp_path / "gossipsa.toml", {}, refuses_first=lambda: True)
    with pytest.raises(GracefulRestartError, match="cannot downgrade to version"):
        await successor.start(FIRST.program)
