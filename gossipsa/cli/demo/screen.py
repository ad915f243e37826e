"""The table of gateways and their clients that the demo shows."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby

_CLIENT_SERVED = "■"
_CLIENT_SILENT = "□"
_HEADINGS = ("GATEWAY", "PROCESS", "PEERS SEE", "PACKETS/S", "CLIENTS")
_WIDTHS = (10, 7, 10, 9, 7)
_TEXT_COLUMNS = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientCell:
    """One client: a square in the colour of its first gateway, hollow while it receives no traffic."""

    colour: str
    is_silent: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayRow:
    """One gateway."""

    name: str
    colour: str
    process: str
    """The real state of the process: running or killed."""
    seen_as: str
    """Its state according to the other gateways."""
    clients: Sequence[ClientCell]
    """The clients that send to it now."""
    packets_a_second: int
    """ESP packets that clients received from it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScreenState:
    """Everything on the screen."""

    phase: str
    rows: Sequence[GatewayRow]
    happenings: Sequence[str]
    """Oldest first."""


def render(state: ScreenState, *, columns: int | None = None, has_colour: bool = False) -> str:
    """Lay out the table.

    Args:
        columns: no line is longer. A square then stands for several clients if necessary.
        has_colour: use ANSI colour sequences.
    """
    heading = _line(_HEADINGS)
    counts = [len(row.clients) for row in state.rows]
    room = None if columns is None else columns - len(heading) - 2
    # Leaves room for a gateway to double its clients, so that the scale does not change at the failover.
    most = max(1, *counts, 2 * sum(counts) // max(1, len(counts)), 0)
    step = 1 if room is None else -(-most // max(1, room))
    lines = [line[:columns] for line in (state.phase, heading) if line]
    for row in state.rows:
        cells = (row.name, row.process, row.seen_as, str(row.packets_a_second), str(len(row.clients)))
        squares = "" if room is not None and room < 1 else _squares(row, step, has_colour=has_colour)
        lines.append(f"{_line(cells)}  "[:columns] + squares)
    return "\n".join(line.rstrip() for line in (*lines, *(each[:columns] for each in state.happenings)))


def _line(cells: Sequence[str]) -> str:
    return "   " + "  ".join(
        cell.ljust(width) if index < _TEXT_COLUMNS else cell.rjust(width)
        for index, (cell, width) in enumerate(zip(cells, _WIDTHS, strict=True))
    )


def _squares(row: GatewayRow, step: int, *, has_colour: bool) -> str:
    """The gateway's own clients come first, then the clients that it has taken over."""
    ordered = sorted(row.clients, key=lambda cell: (cell.colour != row.colour, cell.colour, cell.is_silent))
    text = ""
    for cell, same in groupby(ordered[::step]):
        squares = (_CLIENT_SILENT if cell.is_silent else _CLIENT_SERVED) * len(list(same))
        red, green, blue = bytes.fromhex(cell.colour.removeprefix("#"))
        text += f"\x1b[38;2;{red};{green};{blue}m{squares}\x1b[0m" if has_colour else squares
    return text
