"""Writes log lines from background threads, so that a blocked log never stalls a takeover."""

import os
import threading
from collections import deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from gossipsa.daemon.metrics.counts import Count, Counts

_LINES_MAX = 16_384
_GATHER_S = 0.1
"""Lines are batched for this long. Waking a thread for each line would contend with the core for the GIL
when both are busiest.
"""
_CLOSE_WAIT_S = 1.0


class LineStream(Protocol):
    """An output for lines: a text stream, or a file whose descriptor may change between writes."""

    def fileno(self) -> int: ...

    def write(self, text: str, /) -> int: ...

    def flush(self) -> None: ...

    def close(self) -> None: ...


class Trouble(NamedTuple):
    """A notification that writing to a stream has failed or recovered."""

    stream: LineStream
    error: str
    """Empty on recovery."""
    lost: int
    """On recovery, the number of lines that were lost."""


class LineWriter:
    """Keeps a bounded queue and a writer thread for each stream.

    Lines that overflow the queue or cannot be written are counted. A blocked stream, such as an unread pipe,
    does not delay the others.
    """

    def __init__(self, *, counts: Counts) -> None:
        self._counts = counts
        self._sinks: dict[LineStream, _Sink] = {}
        self._tell: Callable[[Trouble], None] | None = None

    def tell_trouble(self, tell: Callable[[Trouble], None]) -> None:
        """Register a callback for when a stream fails or recovers. It runs in a writer thread."""
        self._tell = tell

    def write(self, stream: LineStream, line: str) -> None:
        """Queue a line, given without its newline. Never blocks."""
        sink = self._sinks.get(stream)
        if sink is None:
            sink = self._sinks[stream] = _Sink(stream, counts=self._counts, tell=self._told)
        sink.write(line)

    def end(self, stream: LineStream) -> None:
        """Close a stream once its queued lines are written. Never blocks."""
        sink = self._sinks.pop(stream, None)
        if sink is None:
            stream.close()
        else:
            sink.end()

    def close(self) -> None:
        """Wait briefly for queued lines to be written. Do not write afterwards."""
        self._tell = None
        for sink in tuple(self._sinks.values()):
            sink.close()

    def _told(self, trouble: Trouble) -> None:
        if self._tell is not None:
            self._tell(trouble)


class _Sink:
    """The queue and writer thread of one stream."""

    def __init__(self, stream: LineStream, *, counts: Counts, tell: Callable[[Trouble], None]) -> None:
        self._stream = stream
        self._counts = counts
        self._tell = tell
        self._lines: deque[str] = deque()
        self._wake = threading.Event()
        self._closing = threading.Event()
        self._is_ending = False
        self._is_torn = False
        """True if the last write stopped in the middle of a line."""
        self._error = ""
        self._lost = 0
        self._thread = threading.Thread(target=self._run, name="lines", daemon=True)
        self._thread.start()

    def write(self, line: str) -> None:
        if len(self._lines) >= _LINES_MAX:
            self._counts.add(Count.LOG_LINES_DROPPED)
            return
        self._lines.append(line)
        if not self._wake.is_set():
            self._wake.set()

    def end(self) -> None:
        self._is_ending = True
        self._closing.set()
        self._wake.set()

    def close(self) -> None:
        self._closing.set()
        self._wake.set()
        self._thread.join(_CLOSE_WAIT_S)

    def _run(self) -> None:
        while not self._closing.is_set():
            self._wake.wait()
            self._closing.wait(_GATHER_S)
            # Clear before draining the queue, so that a line added meanwhile wakes the thread again.
            self._wake.clear()
            self._write_waiting()
        self._write_waiting()
        if self._is_ending:
            self._stream.close()

    def _write_waiting(self) -> None:
        lines = []
        while self._lines:
            lines.append(self._lines.popleft() + "\n")
        if not lines:
            return
        try:
            self._write_all(lines)
        except (OSError, ValueError) as error:
            # A full disk or a closed pipe must not stop the daemon.
            self._say(getattr(error, "strerror", None) or str(error))
        else:
            self._say("")

    def _write_all(self, lines: list[str]) -> None:
        descriptor = _descriptor_of(self._stream)
        if descriptor is None:
            try:
                self._stream.write("".join(lines))
                self._stream.flush()
            except OSError, ValueError:
                self._lose(len(lines))
                raise
            return
        # Bypass the stream's buffer: data refused by a full disk would stay there and emerge later as partial
        # lines.
        encoded = [line.encode(errors="backslashreplace") for line in lines]
        data = (b"\n" if self._is_torn else b"") + b"".join(encoded)
        written = 0
        try:
            while written < len(data):
                written += os.write(descriptor, data[written:])
        except OSError:
            if written:
                self._is_torn = data[written - 1 : written] != b"\n"
            self._lose(data.count(b"\n", written))
            raise
        self._is_torn = False

    def _lose(self, count: int) -> None:
        self._lost += count
        self._counts.add(Count.LOG_LINES_DROPPED, count)

    def _say(self, error: str) -> None:
        """Notify the callback if the stream has changed between working and failing."""
        if bool(error) == bool(self._error):
            return
        self._error = error
        lost, self._lost = (0, self._lost) if error else (self._lost, 0)
        self._tell(Trouble(self._stream, error, lost))


def _descriptor_of(stream: LineStream) -> int | None:
    try:
        return stream.fileno()
    except OSError, ValueError, AttributeError:
        return None
