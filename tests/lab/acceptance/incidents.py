"""Finds crashes in a host's journal: tracebacks, failed units, and processes that got a SIGKILL."""

import dataclasses
import math
import re
from collections.abc import Iterator, Sequence

from tests.lab.tracebacks import first_traceback

_OF_SYSTEMD = re.compile(
    "Failed with result|with signal SIGKILL|Sending SIGKILL to PID|status=9/KILL|code=dumped"
)
_LINE = re.compile(r"^\[ *([\d.]+)\] (.*(?:\n +.*)*)", re.MULTILINE)


@dataclasses.dataclass
class Expected:
    """A time on the monotonic clock in which a test makes a unit fail. That excuses no traceback.

    Without a unit, the host runs an earlier release, and everything is excused.
    """

    unit: str
    since_s: float
    until_s: float = math.inf
    by_watchdog: bool = False
    """True also excuses the stack that Python prints on SIGABRT."""

    def explains(self, at_s: float, text: str) -> bool:
        is_concerned = not self.unit or text.startswith(f"systemd[1]: {self.unit}.service: ")
        is_concerned |= self.by_watchdog and text.endswith("Fatal Python error: Aborted")
        return is_concerned and self.since_s <= at_s <= self.until_s


def unexpected(journal: str, expected: Sequence[Expected]) -> Iterator[tuple[float, str]]:
    """Yield the time and text of each incident in the output of `journalctl -o short-monotonic`."""
    lines = _LINE.findall(journal)
    if not lines:
        yield 0.0, "the journal is empty, so crashes were not checked"
    for seconds, text in lines:
        is_crash = _OF_SYSTEMD.search(text) or first_traceback(text)
        if is_crash and not any(each.explains(float(seconds), text) for each in expected):
            yield float(seconds), text
