"""After a restart in place, systemd learns the main PID at a time when the old daemon is not its parent."""

import os
import signal
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

import pytest

from gossipsa.cli.demo.mesh_files import GatewayFiles
from gossipsa.daemon.process.main_pid import renew_main_pid
from tests.daemon.process.test_process import WAIT_S, files

__all__ = ["files"]


class Systemd:
    """Follows MAINPID= by the rules of systemd's service.c, with NotifyAccess=main."""

    def __init__(self, notify: socket.socket, main: int) -> None:
        self._notify = notify
        self.main = main
        self.changes: list[tuple[int, int]] = []
        """Each new main process, with its parent at that time."""

    def read_until(self, state: str) -> None:
        while True:
            data, ancillary, _, _ = self._notify.recvmsg(1000, socket.CMSG_LEN(12))
            if struct.unpack("3i", ancillary[0][2])[0] != self.main:
                continue
            name, _, value = data.decode().partition("=")
            if name == "MAINPID" and int(value) != self.main:
                status, parent = Path(f"/proc/{int(value)}/stat").read_text().rpartition(")")[2].split()[:2]
                assert status != "Z"
                self.main = int(value)
                self.changes.append((self.main, int(parent)))
            if name == state:
                return


@pytest.fixture
def notify(tmp_path: Path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as bound:
        bound.bind(str(tmp_path / "notify"))
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        bound.settimeout(WAIT_S)
        yield bound


def test_successor_is_registered_after_the_old_daemon_has_exited(files: GatewayFiles, notify) -> None:
    program, config = [sys.executable, "-m", "gossipsa"], ["--config", str(files.configuration)]
    environment = {**os.environ, "NOTIFY_SOCKET": notify.getsockname()}
    with subprocess.Popen([*program, "run", *config], env=environment) as old:
        systemd = Systemd(notify, old.pid)
        try:
            systemd.read_until("READY")
            with subprocess.Popen([*program, "restart", *config]):
                systemd.read_until("READY")
            (successor, _), (main, parent) = systemd.changes[0], systemd.changes[-1]
            assert main == successor
            assert parent != old.pid
        finally:
            os.kill(systemd.changes[0][0] if systemd.changes else old.pid, signal.SIGKILL)


def test_relay_lives_until_a_busy_systemd_has_read_the_messages(notify) -> None:
    renew_main_pid({"NOTIFY_SOCKET": notify.getsockname()})
    time.sleep(0.1)
    systemd = Systemd(notify, os.getpid())
    systemd.read_until("BARRIER")
    (relay, _), (main, _) = systemd.changes
    assert main == os.getpid()
    end_s = time.monotonic() + WAIT_S
    while Path(f"/proc/{relay}").exists():
        assert time.monotonic() < end_s
        time.sleep(0.01)


def test_unreachable_supervisor_is_only_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    renew_main_pid({"NOTIFY_SOCKET": str(tmp_path / "absent")})
    assert "systemctl daemon-reload" in caplog.text
