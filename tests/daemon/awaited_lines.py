"""Lines that somebody writes, and that a test waits for."""

import io
from collections.abc import Callable

import trio


class AwaitedLines(io.StringIO):
    """A text stream that any thread may write to. To be made inside of trio."""

    def __init__(self) -> None:
        super().__init__()
        self._trio = trio.lowlevel.current_trio_token()
        self._written = trio.Event()
        self._unfinished = ""
        self.lines: list[str] = []

    def write(self, text: str) -> int:
        self._trio.run_sync_soon(self._take, text)
        return len(text)

    def _take(self, text: str) -> None:
        *lines, self._unfinished = (self._unfinished + text).split("\n")
        self.lines += lines
        self._written.set()
        self._written = trio.Event()

    async def wait(self, is_it: Callable[[str], bool], *, after: int = 0, within_s: float = 10.0) -> int:
        """Returns how many lines there were up to the first such one, of those after so many."""
        at = after
        with trio.move_on_after(within_s):
            while True:
                for line in self.lines[at:]:
                    at += 1
                    if is_it(line):
                        return at
                await self._written.wait()
        raise AssertionError("not written in time; what was:\n" + "\n".join(self.lines[after:]))
