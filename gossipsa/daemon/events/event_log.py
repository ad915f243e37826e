"""The event log: one line for each event, and for each message from Python's `logging`."""

import logging
import re
import threading
import time
from collections import Counter
from datetime import UTC, datetime
from functools import lru_cache
from typing import Literal

import msgspec

from gossipsa.backends.journal import JournalPriorities
from gossipsa.core.model.effects import Report
from gossipsa.daemon.clock import NS_PER_S, monotonic_ns
from gossipsa.daemon.config import LogConfiguration
from gossipsa.daemon.events.appended_file import AppendedFile
from gossipsa.daemon.events.event_catalogue import REPEATED, level_of
from gossipsa.daemon.events.event_details import detail_in_words
from gossipsa.daemon.events.line_writer import LineStream, LineWriter, Trouble
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import GatewayName
from gossipsa.plain_text import encodable, plain, plain_json

type LineFormat = Literal["text", "json"]

_LINES_A_SECOND_MAX = 200
"""The rate limit for each event that names no client. Unauthenticated hosts can trigger some of these."""
_CLIENT_LINES_A_SECOND_MAX = 20_000
_REPEAT_INTERVAL_S = 60
_REPEATS_MAX = 256
_LEVEL_NAMES = {
    logging.DEBUG: "debug",
    logging.INFO: "info",
    logging.WARNING: "warning",
    logging.ERROR: "error",
}
_SYNTAX = re.compile(r'[ "=\\]')


class EventLine(msgspec.Struct, kw_only=True, omit_defaults=True):
    """One line of the events file, or of the log in JSON format. Empty fields are left out."""

    time: float
    """When the event happened, in Unix seconds."""
    monotonic_ns: int
    """The same moment on the host's monotonic clock, in nanoseconds."""
    level: str
    """`debug`, `info`, `warning` or `error`."""
    event: str
    """The event's name, or `log` for a free-form log message."""
    own: str = ""
    """The gateway that wrote the line."""
    gateway: str = ""
    """The other gateway that the event is about."""
    client: str = ""
    """The ID of the client that the event is about, in hexadecimal."""
    detail: str = ""
    """More information for people. Its wording may change between versions."""
    count: int = 1
    """How many clients, packets or repetitions the line stands for. The default is 1."""
    logger: str = ""
    """For `log`: the Python module that wrote the message."""
    identity: str = ""
    """For `client-connected` and `client-gone`: the client's EAP identity, or else its IKE identity. The
    client chooses this text."""
    connection: str = ""
    """For those two events: the name of the connection in charon."""
    virtual_ips: tuple[str, ...] = ()
    """For those two events: the client's virtual IPs."""
    remote_address: str = ""
    """For those two events: the client's outer address at that time."""
    reason: str = ""
    """For an event that ends a session: why it ended; see docs/reference/events.md#reasons-for-an-end."""


def format_text(line: EventLine) -> str:
    """Format a line as `key=value` pairs, quoting values that contain spaces or quotes."""
    second, millisecond = divmod(round(line.time * 1e6) // 1_000, 1_000)
    text = f"time={_moment(second)}.{millisecond:03}+00:00 level={line.level} event={_quoted(line.event)}"
    for name, value in (
        ("gateway", line.gateway),
        ("client", line.client),
        ("identity", line.identity),
        ("connection", line.connection),
        ("virtual_ips", ",".join(line.virtual_ips)),
        ("remote_address", line.remote_address),
        ("reason", line.reason),
        ("logger", line.logger),
        ("detail", detail_in_words(line.event, line.detail)),
    ):
        if value:
            text += f" {name}={_quoted(value)}"
    return text if line.count in (0, 1) else f"{text} count={line.count}"


@lru_cache(maxsize=1)
def _moment(second: int) -> str:
    return datetime.fromtimestamp(second, UTC).isoformat().removesuffix("+00:00")


class _Suppression(msgspec.Struct):
    due_s: int
    untold: int = 0


class Repeats:
    """Allows each distinct message once a minute, with the number of occurrences since the last time."""

    def __init__(self) -> None:
        self._said: dict[tuple[str, ...], _Suppression] = {}

    def take(self, words: tuple[str, ...], *, count: int, now_s: int) -> int:
        """Record `count` occurrences of a message. Returns the count to log, or 0 to suppress it."""
        said = self._said.get(words)
        if said is None:
            if len(self._said) >= _REPEATS_MAX:
                self._said.clear()
            self._said[words] = _Suppression(now_s + _REPEAT_INTERVAL_S)
            return count
        said.untold += count
        if now_s < said.due_s:
            return 0
        told, said.untold, said.due_s = said.untold, 0, now_s + _REPEAT_INTERVAL_S
        return told


class EventLog:
    """Counts events and writes lines about them.

    Args:
        own: name of this gateway.
        stream: where the log goes.

    Attributes:
        counts: how often each event happened, here and in the core.

    Raises:
        ConfigurationError: the events file cannot be opened.
    """

    def __init__(
        self, configuration: LogConfiguration, *, own: GatewayName, lines: LineWriter, stream: LineStream
    ) -> None:
        self.counts: Counter[str] = Counter()
        self._own = own
        self._lines = lines
        self._stream = stream
        self._priorities = JournalPriorities(stream)
        self._format: LineFormat = configuration.format
        self._level = level_number(configuration)
        self._events_file = open_events_file(configuration)
        self._encoder = msgspec.json.Encoder()
        self._repeats = Repeats()
        self._second = 0
        self._lines_this_second: Counter[str] = Counter()
        # The writer threads report write errors through this object too.
        self._lock = threading.Lock()
        lines.tell_trouble(self._report_trouble)

    def close(self) -> None:
        if self._events_file is not None:
            self._events_file.close()

    def follow(self, configuration: LogConfiguration, events_file: AppendedFile | None) -> None:
        """Switch to a reloaded log configuration.

        Args:
            events_file: the configuration's events file, opened by `open_events_file`.
        """
        with self._lock:
            former, self._events_file = self._events_file, events_file
            self._format = configuration.format
            self._level = level_number(configuration)
        if former is not None:
            self._lines.end(former)

    def report(self, report: Report) -> None:
        """Count an event and write its line. Never blocks."""
        with self._lock:
            self._report(report)

    def _report(self, report: Report) -> None:
        self.counts[report.event] += report.count
        limit = _LINES_A_SECOND_MAX if report.client is None else _CLIENT_LINES_A_SECOND_MAX
        now_ns = monotonic_ns()
        if not self._may_write(report.event, limit, now_ns):
            return
        level = level_of(report.event)
        line = EventLine(
            time=time.time(),
            monotonic_ns=now_ns,
            level=_LEVEL_NAMES[level],
            event=report.event,
            own=self._own,
            gateway=report.gateway or "",
            client=report.client.hex() if report.client else "",
            detail=encodable(report.detail),
            count=report.count,
            reason="" if report.reason is None else report.reason.word,
        )
        if (session := report.session) is not None:
            line.identity, line.connection = session.login.identity, encodable(session.login.connection)
            line.virtual_ips = tuple(map(str, session.login.virtual_ips))
            line.remote_address = str(session.remote)
        if self._events_file is not None:
            self._lines.write(self._events_file, self._encode(line))
        if level >= self._level:
            if report.event in REPEATED:
                words = (report.event, report.gateway or "", report.detail)
                line.count = self._repeats.take(words, count=report.count, now_s=now_ns // NS_PER_S)
            if line.count:
                self._write(line)

    def log(self, record: logging.LogRecord, message: str) -> None:
        """Write a message from the `logging` module."""
        if record.levelno < self._level or not self._may_write("log", _LINES_A_SECOND_MAX, monotonic_ns()):
            return
        self._write(
            EventLine(
                time=record.created,
                monotonic_ns=monotonic_ns(),
                level=record.levelname.lower(),
                event="log",
                own=self._own,
                logger=record.name,
                detail=encodable(message),
            )
        )

    def _report_trouble(self, trouble: Trouble) -> None:
        """Report that an output has failed or recovered, on whichever output still works."""
        what = "events file" if trouble.stream is self._events_file else "log"
        if trouble.error:
            self.report(Report(event="lines-dropped", detail=f"{what}: {trouble.error}"))
        else:
            self.report(
                Report(
                    event="lines-written-again",
                    detail=f"{what}: writing works again (lines lost: {trouble.lost})",
                )
            )

    def _write(self, line: EventLine) -> None:
        text = self._encode(line) if self._format == "json" else format_text(line)
        self._lines.write(self._stream, self._priorities.mark(line.level, text))

    def _encode(self, line: EventLine) -> str:
        return plain_json(self._encoder.encode(line).decode())

    def _may_write(self, event: str, limit: int, now_ns: int) -> bool:
        second = now_ns // NS_PER_S
        if second != self._second:
            self._second = second
            self._lines_this_second.clear()
        self._lines_this_second[event] += 1
        return self._lines_this_second[event] <= limit


class EventLogHandler(logging.Handler):
    """Forwards the records of all loggers to the event log."""

    def __init__(self, log: EventLog) -> None:
        super().__init__()
        self._log = log

    def emit(self, record: logging.LogRecord) -> None:
        self._log.log(record, self.format(record))


def level_number(configuration: LogConfiguration) -> int:
    """The lowest level that is logged, as the `logging` module numbers it."""
    return logging.getLevelNamesMapping()[configuration.level.upper()]


def open_events_file(configuration: LogConfiguration) -> AppendedFile | None:
    """Open the events file, if one is configured. Raises ConfigurationError."""
    path = configuration.events_file
    if path is None:
        return None
    try:
        return AppendedFile(path)
    except OSError as error:
        raise ConfigurationError(f"log.events_file: {path} cannot be opened: {error.strerror}") from None


def _quoted(value: str) -> str:
    if value.isalnum() or (value and value.isprintable() and not _SYNTAX.search(value)):
        return value
    # JSON escapes newlines, but not all characters that move the cursor or change the text direction.
    return plain(msgspec.json.encode(value).decode())
