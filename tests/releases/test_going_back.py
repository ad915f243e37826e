"""`gossipsa restart --program` with the latest release."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_files import GatewayFiles, LoopbackAddresses, write_mesh
from gossipsa.daemon.admin.admin_client import ask_daemon
from gossipsa.daemon.process.graceful_restart import listening_process
from tests.daemon.process.test_process import Supervisor, running
from tests.releases.earlier_release import LATEST, NoHistoryError


@pytest.fixture(autouse=True, scope="module")
def _history() -> None:
    try:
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
        with files.configuration.open("a") as configuration:
            configuration.write("\n[of_a_later_release]\n")
        told = restart(files, LATEST.program).stderr
        assert "the new process exited with status 78" in told
        assert "of_a_later_release" in files.log.read_text()

        assert "exited with status 0" in restart(files, Path("/bin/true")).stderr
        assert "No such file" in restart(files, tmp_path / "absent").stderr
        assert listening_process(files.admin_socket) == daemon.pid
