"""Formats the health summary for a terminal, in the same way for `status` and `doctor`."""

import os
import sys
from collections.abc import Iterator

from gossipsa.daemon.health.conditions import Severity
from gossipsa.daemon.health.summary import Health, State
from gossipsa.plain_text import plain

_RED, _YELLOW, _GREEN, _END = "\x1b[1;31m", "\x1b[1;33m", "\x1b[1;32m", "\x1b[0m"
_STATES = {State.HEALTHY: _GREEN, State.DEGRADED: _YELLOW, State.CRITICAL: _RED}
_LABELS = {
    Severity.CRITICAL: ("CRITICAL", _RED),
    Severity.DEGRADED: ("DEGRADED", _YELLOW),
    Severity.WARNING: ("warning", "\x1b[33m"),
}
_NAMES_MAX = 8


def render_health(health: Health, *, with_checks: bool = False) -> Iterator[str]:
    """The summary line, then each reason with its remedy on an indented line.

    Args:
        with_checks: also name the check of `gossipsa doctor` to which each reason belongs.
    """
    yield _coloured(plain(health.summary), _STATES[health.state])
    if health.reasons:
        yield ""
    for reason in health.reasons:
        label, colour = _LABELS[reason.severity]
        check = f" [{reason.check.value}]" if with_checks else ""
        more = len(reason.gateways) - _NAMES_MAX
        names = ", ".join(reason.gateways[:_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
        cause = f"{names}: {reason.cause}" if names else reason.cause
        yield f"{_coloured(label, colour)}{check}: {plain(cause)}"
        if reason.remedy:
            yield plain(f"    {reason.remedy}")


def _coloured(text: str, colour: str) -> str:
    has_colours = sys.stdout.isatty() and "NO_COLOR" not in os.environ and os.environ.get("TERM") != "dumb"
    return f"{colour}{text}{_END}" if has_colours else text
