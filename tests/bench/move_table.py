"""The `move` table."""

from collections.abc import Callable, Sequence

from rich.table import Table

from tests.bench.move_or_connect import MoveOrConnect

# One emulated CPU does the work of all hosts. Real clients have their own: so the gateways' share is shown.
_ROWS: tuple[tuple[str, Callable[[MoveOrConnect], float]], ...] = (
    ("all connect anew (IKE_SA_INIT, IKE_AUTH), s", lambda run: run.connect_s),
    ("detected after the power cut, s", lambda run: run.detect_s),
    ("all moved, from verdict to last answer, s", lambda run: run.move_s),
    ("of connecting anew", lambda run: run.move_s / run.connect_s),
    ("gateways' CPU time, connecting: charon, s", lambda run: run.charon_connecting_s),
    ("gateways' CPU time, moving: charon, s", lambda run: run.charon_moving_s),
    ("gateways' CPU time, moving: gossipsa, s", lambda run: run.gossipsa_moving_s),
)


def move_table(runs: Sequence[MoveOrConnect]) -> Table:
    """Moving against connecting anew."""
    table = Table(title="Clients moved by gossipsa, against connecting anew (one lab run a column)")
    table.add_column("what")
    for run in runs:
        table.add_column(f"{run.clients:,}, {run.credentials}", justify="right")
    for what, figure in _ROWS:
        table.add_row(what, *(f"{figure(run):.2f}" for run in runs))
    return table
