"""Advice for the operator, kept apart from output that may go to a file or a pipe."""

import sys
import time


def advise(*lines: str) -> None:
    """Prints advice on standard error, because standard output may be redirected."""
    for line in lines:
        print(f"gossipsa: {line}", file=sys.stderr)


def date(unix_s: int) -> str:
    """The UTC date in ISO 8601 format."""
    return time.strftime("%Y-%m-%d", time.gmtime(unix_s))
