"""A blocking client of the daemon's admin socket, for the command line."""

import errno
import socket
import stat
from collections.abc import Generator
from pathlib import Path
from typing import Any

import msgspec

from gossipsa.errors import GossipsaError

ANSWER_BYTES_MAX = 256 << 20
_NAME_MAX = 512
_OTHER_NAMES = "You can also name a client by its virtual IP, which `gossipsa clients` shows"
TIMEOUT_S = 10.0
_CHUNK_BYTES = 1 << 16
_DEFAULT_SOCKET = Path("/run/gossipsa/admin.sock")
"""Repeats `config.py`, because importing that module would load most of the daemon."""
_START = "Start it with `systemctl start gossipsa`; if it stops again, see `journalctl -u gossipsa`"
_UNKNOWN = ("no such op", "bad request: Object contains unknown field")
_RESTART = "The daemon is another version than this command: run `gossipsa restart`"
_CHECK_PATH = "Check --config, and `admin.socket` in that file"


class DaemonUnreachableError(GossipsaError):
    """No answer came from the admin socket. Subclasses tell the known causes apart.

    Attributes:
        cause: what failed.
        remedy: what the operator should do; may be empty.
    """

    def __init__(self, cause: str = "", remedy: str = "") -> None:
        super().__init__(f"{cause}. {remedy}" if remedy else cause)
        self.cause, self.remedy = cause, remedy


class DaemonNotRunningError(DaemonUnreachableError):
    """The admin socket does not exist, or no process listens on it."""


class DaemonPermissionError(DaemonUnreachableError):
    """This user may not connect to the admin socket. The daemon may well be running."""


class WrongSocketError(DaemonUnreachableError):
    """The configured path is not the daemon's admin socket."""


class DaemonRefusedError(GossipsaError):
    """The daemon answered with an error."""


def ask_daemon(path: Path, request: dict[str, Any], *, within_s: float = TIMEOUT_S) -> dict[str, Any]:
    """Sends one request and returns the answer.

    Raises:
        DaemonUnreachableError: not running, permission denied, a wrong path, or no answer in time.
        DaemonRefusedError: with the daemon's reason.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as stream:
            stream.settimeout(within_s)
            stream.connect(str(path))
            stream.sendall(_encode(request))
            line = _read_line(stream)
    except OSError as error:
        raise _diagnose(path, error, within_s) from None
    if not line:
        raise DaemonUnreachableError(
            f"the daemon closed {path} without answering", "It may be stopping: see `journalctl -u gossipsa`"
        )
    return decode_answer(line)


def _encode(request: dict[str, Any]) -> bytes:
    if isinstance(name := request.get("about"), str) and len(name) > _NAME_MAX:
        raise DaemonRefusedError(f"a name can have at most {_NAME_MAX} characters. {_OTHER_NAMES}")
    try:
        return msgspec.json.encode(request) + b"\n"
    except UnicodeEncodeError:
        raise DaemonRefusedError(
            f"an argument is not UTF-8: check the terminal's encoding. {_OTHER_NAMES}"
        ) from None


def follow_daemon(
    path: Path, request: dict[str, Any], *, within_s: float = TIMEOUT_S, may_idle: bool = True
) -> Generator[dict[str, Any]]:
    """Sends one request and yields the lines of its endless answer. Raises like `ask_daemon`.

    With `may_idle`, `within_s` limits only the sending, because the daemon may have nothing to say for long.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as stream:
            stream.settimeout(within_s)
            stream.connect(str(path))
            stream.sendall(_encode(request))
            stream.settimeout(None if may_idle else within_s)
            with stream.makefile("rb") as lines:
                while (line := lines.readline(ANSWER_BYTES_MAX)).endswith(b"\n"):
                    yield decode_answer(line)
    except OSError as error:
        raise _diagnose(path, error, within_s) from None
    raise DaemonUnreachableError(
        f"the daemon closed {path}", "It may be stopping: see `journalctl -u gossipsa`"
    )


def _diagnose(path: Path, error: OSError, within_s: float) -> DaemonUnreachableError:
    """The error that tells the operator why the request failed, and what to do."""
    is_socket = _is_socket(path)
    reason = error.strerror or str(error)
    # Python refuses a path that is too long for a socket address with an error that has no number.
    is_unusable = error.errno in (errno.ENOTDIR, errno.ELOOP, errno.EPROTOTYPE) or "too long" in reason
    if is_socket is False or is_unusable:
        detail = reason if is_unusable else "not a socket"
        return WrongSocketError(f"wrong admin socket path {path}: {detail}", _CHECK_PATH)
    if isinstance(error, PermissionError):
        return DaemonPermissionError(
            f"permission denied for the admin socket {path}", "Run the command with sudo"
        )
    if isinstance(error, FileNotFoundError):
        return _diagnose_missing(path)
    if isinstance(error, ConnectionRefusedError):
        return DaemonNotRunningError(f"the daemon is not running: nothing listens on {path}", _START)
    if isinstance(error, TimeoutError | BlockingIOError):
        return DaemonUnreachableError(
            f"the daemon is running, but did not answer on {path} within {within_s:g} s",
            "It may be overloaded or suspended: see `journalctl -u gossipsa`",
        )
    return DaemonUnreachableError(f"the request on {path} failed: {reason}", "See `journalctl -u gossipsa`")


def _diagnose_missing(path: Path) -> DaemonUnreachableError:
    cause = f"the daemon is not running: its admin socket {path} does not exist"
    if path == _DEFAULT_SOCKET:
        return DaemonNotRunningError(cause, _START)
    if _is_socket(_DEFAULT_SOCKET):
        return WrongSocketError(
            f"the admin socket {path} does not exist, but the default one, {_DEFAULT_SOCKET}, does",
            f"{_CHECK_PATH}. If this is a second daemon's configuration, that daemon is not running",
        )
    return DaemonNotRunningError(
        cause,
        "Start it. If it is running, it uses another socket: check --config, and `admin.socket` in that file",
    )


def _is_socket(path: Path) -> bool | None:
    """Whether the file is a socket; None if it is missing or cannot be examined."""
    try:
        return stat.S_ISSOCK(path.stat().st_mode)
    except OSError:
        return None


def decode_answer(line: bytes) -> dict[str, Any]:
    """Decodes one line of the daemon's answer.

    Raises:
        DaemonUnreachableError: the line is not an answer of gossipsa.
        DaemonRefusedError: with the daemon's reason.
    """
    try:
        answer = msgspec.json.decode(line)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        answer = None
    if not isinstance(answer, dict):
        raise DaemonUnreachableError(
            "the reply on the admin socket is not from gossipsa, or is incomplete", _CHECK_PATH
        )
    if "error" in answer:
        reason = answer["error"] if isinstance(answer["error"], str) else "no reason given"
        raise DaemonRefusedError(f"{reason}. {_RESTART}" if reason.startswith(_UNKNOWN) else reason)
    return answer


def _read_line(stream: socket.socket) -> bytes:
    received = bytearray()
    while not received.endswith(b"\n"):
        chunk = stream.recv(_CHUNK_BYTES)
        if not chunk or len(received) > ANSWER_BYTES_MAX:
            break
        received += chunk
    return bytes(received)
