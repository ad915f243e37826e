"""Tables as plain text: one line for each row, whatever the terminal's width, and the same in a pipe.

Control characters in cells, such as in clients' identities, are escaped: see `plain_text.py`.
"""

import os
import sys
from collections.abc import Iterable, Iterator, Sequence

from gossipsa.plain_text import plain

_GAP = "  "
_ALIGNED_MAX = 64
"""A longer cell shifts the rest of its own row, instead of widening all rows."""
_RED, _YELLOW, _BOLD, _END = "\x1b[1;31m", "\x1b[33m", "\x1b[1m", "\x1b[0m"


def table(headings: Sequence[str], rows: Iterable[Sequence[object]], *, right: str = "") -> Iterator[str]:
    """The lines of a table, headings first.

    Args:
        right: headings of the columns to be aligned on the right, separated by commas.
    """
    cells = [[plain(str(cell)) for cell in row] for row in rows]
    widths = [
        max(len(cell) for cell in column if len(cell) <= _ALIGNED_MAX)
        for column in zip(headings, *cells, strict=True)
    ]
    is_right = [bool(heading) and heading in right.split(",") for heading in headings]
    for row in (headings, *cells):
        columns = zip(row, widths, is_right, strict=True)
        yield _GAP.join(
            cell.rjust(width) if to_right else cell.ljust(width) for cell, width, to_right in columns
        ).rstrip()


def print_table(headings: Sequence[str], rows: Iterable[Sequence[object]], *, right: str = "") -> None:
    """Print a table. A dash fills each cell that is None or empty, so that no column seems to be missing."""
    filled = [["-" if cell in (None, "") else cell for cell in row] for row in rows]
    for line in table(headings, filled, right=right):
        print(line)


def heading(text: str) -> str:
    """A section heading, preceded by an empty line."""
    return f"\n{_styled(text, _BOLD)}"


def warning(text: str) -> str:
    """A warning line. The prefix marks it where colours are off."""
    return _styled(f"warning: {text}", _YELLOW)


def alarm(text: str) -> str:
    """A line about a problem that needs the operator's action now."""
    return _styled(f"PROBLEM: {text}", _RED)


def _styled(text: str, style: str) -> str:
    has_colours = sys.stdout.isatty() and "NO_COLOR" not in os.environ and os.environ.get("TERM") != "dumb"
    return f"{style}{text}{_END}" if has_colours else text
