"""Finds crashes in a host's journal: tracebacks, failed units, and processes that got a SIGKILL."""

import dataclasses
import math
import re
from collections.abc import Iterator, Sequence

PATTERN = "|".join(
    (
        r"Traceback \(most recent call last\)",
        r"\brequest-failed\b",
        "Failed with result",
        "with signal SIGKILL",
        "Sending SIGKILL to PID",
        "status=9/KILL",
        "code=dumped",
    )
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

    def explains(self, at_s: float, text: str) -> bool:
        is_concerned = not self.unit or text.startswith(f"systemd[1]: {self.unit}.service: ")
        return is_concerned and self.since_s <= at_s <= self.until_s


def unexpected(journal: str, expected: Sequence[Expected]) -> Iterator[tuple[float, str]]:
    """Yield the time and text of each incident in the output of `journalctl -o short-monotonic`."""
    for seconds, text in _LINE.findall(journal):
        if re.search(PATTERN, text) and not any(each.explains(float(seconds), text) for each in expected):
            yield float(seconds), text
