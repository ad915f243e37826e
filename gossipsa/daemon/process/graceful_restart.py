"""Restarts the daemon in place, with the shortest possible gap in service.

The new process (the successor) loads everything while the old one still runs, and only then terminates it. A
release that cannot start, or an invalid configuration, therefore never replaces a working daemon. A release
without `--replace` is started through `waiting_start.py`.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import trio

from gossipsa.errors import GossipsaError

REPLACE = "--replace"
"""The option of `gossipsa run` that makes a process a successor."""
_WAITING_START = Path(__file__).with_name("waiting_start.py")
_CREDENTIALS = struct.Struct("3i")
"""struct ucred: pid, uid, gid."""


class GracefulRestartError(GossipsaError):
    """The restart failed. The old daemon keeps running, unless it had already begun to stop."""


class Successor:
    """Starts and tracks the process that replaces this one on `gossipsa restart`.

    Args:
        configuration: the configuration file to pass to another release's program.
        inherited: the supervisor's sockets by name, which are passed on to the successor.
        refuses_first: returns whether the mesh no longer admits the first release (0.1.0).
    """

    def __init__(
        self,
        configuration: Path,
        inherited: Mapping[str, socket.socket],
        *,
        refuses_first: Callable[[], bool],
    ) -> None:
        self._configuration = configuration
        self._refuses_first = refuses_first
        # Record the descriptors now, before they are closed. They are numbered as in sd_listen_fds(3).
        self._sockets = {held.fileno(): name for name, held in inherited.items()}
        self._process: trio.Process | None = None
        self._is_stopping = self._is_expected = False
        self._waits = False
        """True if the successor runs through `waiting_start.py`, so neither stops us nor feeds the
        watchdog.
        """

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

    def farewell(self) -> str:
        """The sd_notify(3) message to send when this process exits."""
        if self.pid is None:
            return "STOPPING=1"
        return f"MAINPID={self.pid}" + ("\nWATCHDOG_USEC=0" if self._waits else "")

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
        self._waits = False
        if program is None:
            await self._run(_own_command())
        elif await _can_replace(program):
            await self._run([str(program), "run", "--config", str(self._configuration), REPLACE])
        elif self._refuses_first():
            raise GracefulRestartError(
                "cannot downgrade to version 0.1.0: the mesh refuses that version since `gossipsa "
                "authority end-upgrade`"
            )
        else:
            await self._run_waiting(program)
        self.check()
        raise GracefulRestartError(
            f"the new process exited with status {self._process and self._process.returncode}; see the log "
            "for the reason. The old process is still running"
        )

    async def _run(self, command: Sequence[str], *, stdin: int = subprocess.DEVNULL) -> None:
        self._process = await trio.lowlevel.open_process(
            command, env=self._environment(), stdin=stdin, pass_fds=tuple(self._sockets)
        )
        await self._process.wait()

    async def _run_waiting(self, program: Path) -> None:
        waiting = [*_interpreter(program), str(_WAITING_START), str(program), str(self._configuration)]
        ours, theirs = socket.socketpair()
        self._waits = True
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_end_when_ready, ours)
            with theirs:
                await self._run(waiting, stdin=theirs.fileno())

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


async def _end_when_ready(successor: socket.socket) -> None:
    """Terminate this process once the successor reports that it is ready."""
    if not await trio.socket.from_stdlib_socket(successor).recv(1):
        return
    # Leak a descriptor, so that the successor sees EOF only when this process has exited.
    os.dup(successor.fileno())
    signal.raise_signal(signal.SIGTERM)


def _own_command() -> list[str]:
    command = [sys.executable, *sys.orig_argv[1:]]
    return command if REPLACE in command else [*command, REPLACE]


async def _can_replace(program: Path) -> bool:
    """Whether the program supports `--replace`. Raises GracefulRestartError if it does not run."""
    try:
        told = await trio.run_process(
            [program, "run", "--help"], capture_stdout=True, stderr=subprocess.DEVNULL, check=False
        )
    except OSError as error:
        raise GracefulRestartError(f"{program}: {error.strerror}") from None
    if told.returncode != 0:
        raise GracefulRestartError(f"{program} is not a working gossipsa: `run --help` failed")
    return REPLACE.encode() in told.stdout


def _interpreter(program: Path) -> list[str]:
    """The interpreter command from a Python program's `#!` line."""
    with program.open("rb") as file:
        first = file.readline()
    words = [os.fsdecode(word) for word in first.removeprefix(b"#!").split()]
    if not first.startswith(b"#!") or not any("python" in word for word in words):
        raise GracefulRestartError(f"{program}: the first line (#!) does not name a Python interpreter")
    return words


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
        running = os.pidfd_open(pid)
    except ProcessLookupError:
        return
    try:
        signal.pidfd_send_signal(running, signal.SIGTERM)
        select.select([running], [], [])
    except ProcessLookupError:
        pass
    except PermissionError:
        raise GracefulRestartError(
            f"cannot stop the running gossipsa (process {pid}): it belongs to another user. Use sudo"
        ) from None
    finally:
        os.close(running)


def listening_process(path: Path) -> int | None:
    """The PID of the process listening on a Unix socket, or None. Raises GracefulRestartError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as stream:
        try:
            stream.connect(str(path))
        except (FileNotFoundError, ConnectionRefusedError):
            return None
        except OSError as error:
            raise GracefulRestartError(f"{path}: {error.strerror}") from None
        credentials = stream.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid: int = _CREDENTIALS.unpack(credentials)[0]
    return pid
