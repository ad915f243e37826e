"""Restarts the daemon in place, with the shortest possible gap in service.

The new process (the successor) loads everything while the old one still runs, and only then terminates it. A
release that cannot start, or an invalid configuration, therefore never replaces a working daemon.
"""

import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import trio

from gossipsa.daemon.process.pidfd import end_process
from gossipsa.errors import GossipsaError

REPLACE = "--replace"
"""The option of `gossipsa run` that makes a process a successor."""
_CREDENTIALS = struct.Struct("3i")
"""struct ucred: pid, uid, gid."""


class GracefulRestartError(GossipsaError):
    """The restart failed. The old daemon keeps running, unless it had already begun to stop."""


class Successor:
    """Starts and tracks the process that replaces this one on `gossipsa restart`.

    Args:
        configuration: the configuration file to pass to another release's program.
        inherited: the supervisor's sockets by name, which are passed on to the successor.
    """

    def __init__(self, configuration: Path, inherited: Mapping[str, socket.socket]) -> None:
        self._configuration = configuration
        # Record the descriptors now, before they are closed. They are numbered as in sd_listen_fds(3).
        self._sockets = {held.fileno(): name for name, held in inherited.items()}
        self._process: trio.Process | None = None
        self._is_stopping = self._is_expected = False

    @property
    def pid(self) -> int | None:
        """The process ID of the successor; None if none is running."""
        is_there = self._process is not None and self._process.poll() is None
        return self._process.pid if self._process is not None and is_there else None

    def note_stop(self) -> None:
        """Record that this process has begun to stop, and whether a successor is to follow it."""
        self._is_stopping, self._is_expected = True, self.pid is not None

    def check(self) -> None:
        """Raise GracefulRestartError if the successor has exited while this process was stopping for it.

        A supervisor starts the service again only if this process fails.
        """
        if self._is_expected and self.pid is None:
            raise GracefulRestartError(
                "the new process exited while the old one was stopping; see the log for the reason. "
                "Start gossipsa again unless systemd does"
            )

    def exit_notification(self) -> str:
        """The sd_notify(3) message to send when this process exits."""
        return "STOPPING=1" if self.pid is None else f"MAINPID={self.pid}"

    async def start(self, program: Path | None = None) -> None:
        """Start the successor. On success this does not return: this process is terminated once it is ready.

        Args:
            program: another release's `gossipsa`; None for the current program, as installed now.

        Raises:
            GracefulRestartError: the successor exited or cannot be started, or a restart is in progress.
        """
        if _exit_ends_service():
            raise GracefulRestartError(
                "cannot restart in place: gossipsa runs under a supervisor or as the first process of a "
                "container. Restart it through the supervisor"
            )
        if self.pid is not None:
            raise GracefulRestartError(f"a restart is already in progress (new process {self.pid})")
        if self._is_stopping:
            raise GracefulRestartError("the daemon is stopping. Start it again when it has exited")
        if program is None:
            command = _own_command()
        else:
            command = [str(program), "run", "--config", str(self._configuration), REPLACE]
        try:
            self._process = await trio.lowlevel.open_process(
                command, env=self._environment(), stdin=subprocess.DEVNULL, pass_fds=tuple(self._sockets)
            )
        except OSError as error:
            raise GracefulRestartError(
                f"cannot start {command[0]}: {error.strerror}. The old process is still running"
            ) from None
        status = await self._process.wait()
        self.check()
        raise GracefulRestartError(
            f"the new process exited with status {status}; see the log for the reason. The old process is "
            "still running"
        )

    def _environment(self) -> dict[str, str]:
        # Without WATCHDOG_PID, the watchdog applies to whichever process is the main one.
        environment = {name: value for name, value in os.environ.items() if name != "WATCHDOG_PID"}
        if self._sockets:
            environment |= {
                "LISTEN_PID": str(os.getpid()),
                "LISTEN_FDS": str(len(self._sockets)),
                "LISTEN_FDNAMES": ":".join(name for _, name in sorted(self._sockets.items())),
            }
        return environment


def _own_command() -> list[str]:
    # A script's first line names the interpreter of the installed version, which need not be the running one.
    is_script = shutil.which(sys.argv[0]) is not None
    command = sys.argv if is_script else [sys.executable, *sys.orig_argv[1:]]
    return command if REPLACE in command else [*command, REPLACE]


def _exit_ends_service() -> bool:
    """Whether exiting would end the service: in a container, or if the main PID cannot change."""
    is_told = "NOTIFY_SOCKET" in os.environ or REPLACE in sys.orig_argv
    # In a pod that shares its PID namespace, a container's first process has no visible parent.
    return os.getpid() == 1 or os.getppid() == 0 or (os.getppid() == 1 and not is_told)


def addressee(environment: Mapping[str, str]) -> int:
    """The PID that a successor accepts in LISTEN_PID.

    The old daemon cannot know its child's PID in advance, so it passes its own.
    """
    parent = os.getppid()
    return parent if environment.get("LISTEN_PID") == str(parent) else os.getpid()


def end_running(admin_socket: Path) -> None:
    """Terminate the daemon that listens on the admin socket, if any, and wait for it to exit.

    There is no time limit: the daemon cannot take back its stop, so giving up would leave none.

    Raises:
        GracefulRestartError: it belongs to another user.
    """
    pid = listening_process(admin_socket)
    if pid is None:
        return
    try:
        end_process(pid, signal.SIGTERM)
    except ProcessLookupError:
        pass
    except PermissionError:
        raise GracefulRestartError(
            f"cannot stop the running gossipsa (process {pid}): it belongs to another user. Use sudo"
        ) from None


def listening_process(path: Path) -> int | None:
    """The PID of the process listening on a Unix socket, or None. Raises GracefulRestartError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as stream:
        try:
            stream.connect(str(path))
        except FileNotFoundError, ConnectionRefusedError:
            return None
        except OSError as error:
            raise GracefulRestartError(f"{path}: {error.strerror}") from None
        credentials = stream.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid: int = _CREDENTIALS.unpack(credentials)[0]
    return pid
