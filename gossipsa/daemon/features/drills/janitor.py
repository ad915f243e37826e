"""Has a drill's kernel objects deleted if the daemon is killed.

The kernel cannot expire an IPv4 route. So while drills run, a small process holds the requests that undo
them, and reads from a pipe. However the daemon ends, the kernel closes the pipe, and the process sends the
requests. They contain no keys.
"""

import errno
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

import trio

from gossipsa.daemon.features.drills import janitor_program

_CLEAN_UP_S = 5.0


class Janitor:
    """One process for all drills of a daemon. It exists only while there are any."""

    def __init__(self) -> None:
        self._process: trio.Process | None = None
        self._keys: set[int] = set()
        self._writing = trio.Lock()

    @asynccontextmanager
    async def standing_by(self, key: int, requests: Sequence[tuple[int, bytearray]]) -> AsyncIterator[None]:
        """Have requests, each with its netlink protocol, sent if this process dies inside the block.

        Raises:
            OSError: the process cannot be started, or has ended.
        """
        self._keys.add(key)
        try:
            async with self._writing:
                self._process = self._process or await trio.lowlevel.open_process(
                    [sys.executable, "-I", "-S", janitor_program.__file__],
                    stdin=subprocess.PIPE,
                    start_new_session=True,
                )
                await self._write(key, [f"{protocol}:{request.hex()}" for protocol, request in requests])
            yield
        finally:
            self._keys.discard(key)
            with trio.move_on_after(_CLEAN_UP_S, shield=True), suppress(OSError):
                async with self._writing:
                    await (self._write(key, []) if self._keys else self._stop())

    async def _write(self, key: int, requests: Sequence[str]) -> None:
        if self._process is not None and self._process.stdin is not None:
            try:
                await self._process.stdin.send_all(f"{key} {' '.join(requests)}\n".encode())
            except trio.BrokenResourceError:
                raise OSError(errno.EPIPE, "the clean-up process has ended") from None

    async def _stop(self) -> None:
        process, self._process = self._process, None
        if process is not None and process.stdin is not None:
            process.kill()
            await process.wait()
            await process.stdin.aclose()
