"""Whether a process is at work, seen from outside."""

import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from gossipsa.backends.strongswan.vici.charon_process import (
    CharonProcess,
    cpu_ticks,
    process_behind,
    wants_processor,
)

SERVER = """
import socket, sys
server = socket.socket(socket.AF_UNIX)
server.bind(sys.argv[1])
server.listen()
print(flush=True)
"""


@contextmanager
def served_by(program: str, path: Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-c", SERVER + program, path], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            process.stdout.readline()
            yield process
        finally:
            process.kill()


async def connected(path: Path) -> CharonProcess:
    with trio.socket.socket(socket.AF_UNIX) as connection:
        await connection.connect(str(path))
        found = process_behind(connection)
    assert found is not None
    return found


async def test_a_busy_process_is_at_work(tmp_path: Path) -> None:
    with served_by("while True: pass", tmp_path / "busy") as server:
        process = await connected(tmp_path / "busy")
        assert process.pid == server.pid
        assert wants_processor(process)
        ticks = cpu_ticks(process)
        with trio.fail_after(10):
            while cpu_ticks(process) == ticks:  # noqa: ASYNC110 - it is another process
                await trio.sleep(0.01)


async def test_a_stopped_process_is_not_at_work(tmp_path: Path) -> None:
    with served_by("while True: pass", tmp_path / "stopped") as server:
        process = await connected(tmp_path / "stopped")
        server.send_signal(signal.SIGSTOP)
        with trio.fail_after(10):
            while wants_processor(process):  # noqa: ASYNC110 - it is another process
                await trio.sleep(0.01)


async def test_a_process_that_ended_is_not_at_work(tmp_path: Path) -> None:
    with served_by("server.accept()", tmp_path / "gone") as server:
        process = await connected(tmp_path / "gone")
        server.wait(10)
    assert (cpu_ticks(process), wants_processor(process)) == (0, False)
