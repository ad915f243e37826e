"""Each reason why the admin socket gives no usable answer has its own error and remedy."""

import os
import socket
from pathlib import Path

import pytest

from gossipsa.daemon.admin import admin_client
from gossipsa.daemon.admin.admin_client import (
    DaemonNotRunningError,
    DaemonPermissionError,
    DaemonRefusedError,
    DaemonUnreachableError,
    WrongSocketError,
    ask_daemon,
    decode_answer,
)
from gossipsa.errors import GossipsaError

STATUS = {"op": "status"}
NOBODY = 65_534


@pytest.fixture
def default_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(admin_client, "_DEFAULT_SOCKET", tmp_path / "default")
    return tmp_path / "default"


def listening(path: Path) -> socket.socket:
    """A socket that accepts connections and never answers."""
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    listener.listen()
    return listener


def test_stopped_or_killed_daemon_is_not_running(default_socket: Path) -> None:
    with pytest.raises(DaemonNotRunningError, match=r"does not exist.*systemctl start gossipsa"):
        ask_daemon(default_socket, STATUS)
    listening(default_socket).close()
    with pytest.raises(DaemonNotRunningError, match=r"nothing listens.*systemctl start gossipsa"):
        ask_daemon(default_socket, STATUS)


def test_stalled_daemon_is_not_reported_as_stopped(default_socket: Path) -> None:
    with listening(default_socket), pytest.raises(DaemonUnreachableError, match="is running, but did not"):
        ask_daemon(default_socket, STATUS, within_s=0.01)


@pytest.mark.parametrize("name", ["file", "file/socket", "x" * 200, "missing"])
def test_wrong_path_points_to_the_setting(default_socket: Path, name: str) -> None:
    default_socket.with_name("file").touch()
    with listening(default_socket), pytest.raises(WrongSocketError, match=r"admin\.socket"):
        ask_daemon(default_socket.parent / name, STATUS)


def test_user_without_access_is_told_to_use_sudo(default_socket: Path) -> None:
    user = os.geteuid()
    with listening(default_socket):
        default_socket.chmod(0)
        # File modes do not apply to root.
        os.seteuid(user or NOBODY)
        try:
            with pytest.raises(DaemonPermissionError, match="sudo"):
                ask_daemon(default_socket, STATUS)
        finally:
            os.seteuid(user)


@pytest.mark.parametrize("line", [b"", b"5\n", b"[]\n", b'{"text": ', b'"\xff"\n', b"[" * 100_000])
def test_answer_of_something_else_is_said_to_be_none_of_gossipsa(line: bytes) -> None:
    with pytest.raises(DaemonUnreachableError, match="is not from gossipsa"):
        decode_answer(line)


def test_refusal_is_raised_with_the_daemons_reason() -> None:
    with pytest.raises(DaemonRefusedError, match="no such op"):
        decode_answer(b'{"error": "no such op"}\n')


def test_daemon_that_lacks_a_field_is_said_to_be_another_version():
    with pytest.raises(DaemonRefusedError, match="run `gossipsa restart`"):
        decode_answer(b'{"error": "bad request: Object contains unknown field `search`"}\n')


@pytest.mark.parametrize(
    ("name", "cause"), [("j\udcfcrgen", "not UTF-8"), ("x" * 513, "at most 512")], ids=["latin-1", "long"]
)
def test_name_that_cannot_be_sent_gets_a_clear_error(tmp_path, name, cause):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "s"))
        listener.listen()
        with pytest.raises(GossipsaError, match=f"{cause}.*virtual IP"):
            ask_daemon(tmp_path / "s", {"op": "disconnect", "about": name})
