"""A restart in which nobody misses the gateway.

The next process loads all that it needs while the running one still serves, and only then ends it. So a
release that cannot start, or a configuration that cannot be used, never takes the place of one that works.
One that does not know `--replace` is made to wait by `waiting_start.py`.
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
_END_S = 60.0
"""How long the running daemon may take to end: it finishes what it is about with its clients."""
_WAITING_START = Path(__file__).with_name("waiting_start.py")
_CREDENTIALS = struct.Struct("3i")
"""struct ucred: process, user, group."""


class GracefulRestartError(GossipsaError):
    """The running daemon goes on, or does not end."""


class Successor:
    """What is to take the place of this process, once somebody asks for it.

    Args:
        configuration: the file that a program of another release is to go by.
        inherited: the supervisor's sockets, by name: they are handed down.
        refuses_first: whether the mesh has no place for the first release any more.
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
        # Before anybody closes them, and as sd_listen_fds(3) numbers them.
        self._sockets = {held.fileno(): name for name, held in inherited.items()}
        self._process: trio.Process | None = None
        self._waits = False
        """It does not end us, and feeds no watchdog."""

    @property
    def pid(self) -> int | None:
        """Of the process that is ready, or gets ready, to go on in our place."""
        is_there = self._process is not None and self._process.poll() is None
        return self._process.pid if self._process is not None and is_there else None

    def farewell(self) -> str:
        """What the supervisor is to know as we end."""
        if self.pid is None:
            return "STOPPING=1"
        return f"MAINPID={self.pid}" + ("\nWATCHDOG_USEC=0" if self._waits else "")

    async def start(self, program: Path | None = None) -> None:
        """Start the program that goes on in our place. We end when it is ready, and this does not return.

        Args:
            program: another release's `gossipsa`; None for this one, as it is installed now.

        Raises:
            SuccessionError: it ended instead, cannot be started, or there is one already.
        """
        if _ends_for_good():
            raise GracefulRestartError(
                "cannot restart in place: gossipsa runs under a supervisor or as the first process of a "
                "container. Restart it through the supervisor"
            )
        if self.pid is not None:
            raise GracefulRestartError(f"a restart is already in progress (new process {self.pid})")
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
        # The supervisor's watchdog looks at whoever is its main process.
        environment = {name: value for name, value in os.environ.items() if name != "WATCHDOG_PID"}
        if self._sockets:
            environment |= {
                "LISTEN_PID": str(os.getpid()),
                "LISTEN_FDS": str(len(self._sockets)),
                "LISTEN_FDNAMES": ":".join(name for _, name in sorted(self._sockets.items())),
            }
        return environment


async def _end_when_ready(successor: socket.socket) -> None:
    """Ends this process, and the connection with it, once the successor has said that it is ready."""
    if not await trio.socket.from_stdlib_socket(successor).recv(1):
        return
    # Nobody closes it before our end.
    os.dup(successor.fileno())
    signal.raise_signal(signal.SIGTERM)


def _own_command() -> list[str]:
    command = [sys.executable, *sys.orig_argv[1:]]
    return command if REPLACE in command else [*command, REPLACE]


async def _can_replace(program: Path) -> bool:
    """True if that release takes over by itself. Raises SuccessionError if it is none."""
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
    """What runs a Python program, by its first line."""
    with program.open("rb") as file:
        first = file.readline()
    words = [os.fsdecode(word) for word in first.removeprefix(b"#!").split()]
    if not first.startswith(b"#!") or not any("python" in word for word in words):
        raise GracefulRestartError(f"{program}: the first line (#!) does not name a Python interpreter")
    return words


def _ends_for_good() -> bool:
    """True for the first process of a container, and a service whose main process cannot be changed."""
    is_told = "NOTIFY_SOCKET" in os.environ or REPLACE in sys.orig_argv
    return os.getpid() == 1 or (os.getppid() == 1 and not is_told)


def addressee(environment: Mapping[str, str]) -> int:
    """Whom a successor's inherited sockets are for: the running daemon cannot know our number beforehand."""
    parent = os.getppid()
    return parent if environment.get("LISTEN_PID") == str(parent) else os.getpid()


def end_running(admin_socket: Path) -> None:
    """End the daemon that answers there, if there is one.

    Raises:
        SuccessionError: it does not end.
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
        if not select.select([running], [], [], _END_S)[0]:
            raise GracefulRestartError(
                f"the running gossipsa (process {pid}) did not exit within {_END_S:.0f} s"
            )
    except ProcessLookupError:
        pass
    except PermissionError:
        raise GracefulRestartError(
            f"cannot stop the running gossipsa (process {pid}): it belongs to another user. Use sudo"
        ) from None
    finally:
        os.close(running)


def listening_process(path: Path) -> int | None:
    """Who listens on a unix socket; None if nobody does. Raises SuccessionError."""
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
