"""The file `ended` in the state directory: one `SessionEnd` on each line, as hexadecimal MessagePack."""

import logging
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from gossipsa.core.model.effects import RememberEnds, Report
from gossipsa.core.model.ends import SessionEnd
from gossipsa.daemon.state.state_files import ENDED_FILE
from gossipsa.key_files import replace_file
from gossipsa.wire.codec import Decoder, MessageDecodeError, encode

logger = logging.getLogger(__name__)

_BYTES_MAX = 64 << 20
_PAUSE_S, _RETRY_S = 0.2, 30.0
_DECODER = Decoder[SessionEnd](SessionEnd)


class EndFile:
    """Writes in a thread of its own, which nothing waits for. A damaged line costs only its own entry."""

    def __init__(self, directory: Path, *, report: Callable[[Report], None]) -> None:
        self._file, self._report = directory / ENDED_FILE, report
        self.ends = self._read()
        self._written = 0
        """How many of `ends` the file is known to have. With 0, the next write replaces it."""
        self._changed = trio.Event()
        self.saved = trio.Event()
        self.saved.set()

    def keep(self, effect: RememberEnds) -> None:
        if effect.replaces:
            self.ends, self._written = [], 0
        self.ends += effect.ends
        if self.saved.is_set():
            self.saved = trio.Event()
        self._changed.set()

    async def run(self) -> None:
        while True:
            await self._changed.wait()
            self._changed, pause_s = trio.Event(), _PAUSE_S
            first, self._written = self._written, len(self.ends)
            try:
                await trio.to_thread.run_sync(
                    self._write, self.ends[first:], not first, abandon_on_cancel=True
                )
            except OSError as error:
                self._report(Report(event="state-write-failed", detail=f"{self._file}: {error.strerror}"))
                self._written, pause_s = 0, _RETRY_S
                self._changed.set()
            if not self._changed.is_set():
                self.saved.set()
            await trio.sleep(pause_s)

    def _read(self) -> list[SessionEnd]:
        ends = []
        try:
            with suppress(FileNotFoundError), self._file.open("rb") as file:
                for line in file.read(_BYTES_MAX).splitlines():
                    with suppress(ValueError, MessageDecodeError):
                        ends.append(_DECODER.decode(bytes.fromhex(line.decode())))
        except OSError as error:
            logger.warning("cannot read %s: %s; other gateways' lists apply", self._file, error.strerror)
        return ends

    def _write(self, ends: Sequence[SessionEnd], replaces: bool) -> None:
        data = "".join(f"{encode(end).hex()}\n" for end in ends).encode()
        if replaces:
            replace_file(self._file, data, mode=0o600)
            return
        with self._file.open("ab") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
