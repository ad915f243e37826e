"""Finds unexpected Python exceptions in what gossipsa's daemons and client agents have logged."""

import re
from pathlib import Path

_BEGINNING = re.compile(
    r"Traceback \(most recent call last\)"
    # faulthandler prints this for a fatal signal.
    r"|Fatal Python error"
    # The daemon caught the exception: see `RequestBoundary`.
    r'|"event":"request-failed"|event=request-failed|request-failed: '
)
_LOGS = ("logs/gossipsa-*.log", "client-helper.log", "pods/*.log")
_LINES_MAX = 60


def first_traceback(log: str) -> str:
    """Return the lines of a log from its first traceback or internal error on. Empty if it has neither."""
    found = _BEGINNING.search(log)
    if found is None:
        return ""
    start = log.rfind("\n", 0, found.start()) + 1
    return "\n".join(log[start:].splitlines()[:_LINES_MAX])


def checked_logs(results: Path) -> list[Path]:
    """Return the logs of the current code in a scenario's results. Each covers all starts of its program."""
    return sorted(log for pattern in _LOGS for log in results.glob(pattern))


def tracebacks(results: Path) -> list[str]:
    """Return a report for each log of a scenario that has a traceback or an internal error."""
    return [
        f"{text}\n^ unexpected exception in {log}"
        for log in checked_logs(results)
        if (text := first_traceback(log.read_text(errors="replace")))
    ]
