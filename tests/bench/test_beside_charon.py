"""The bench runs, and its table shows what it found."""

import io

from rich.console import Console

from tests.backends.strongswan.real_charon import needs_charon
from tests.bench.beside_charon import charon_table, measure


@needs_charon
def test_more_clients_than_one_turn_takes_are_put_in_found_again_and_taken_out() -> None:
    found = measure([600])
    console = Console(width=200, file=io.StringIO(), record=True)
    console.print(charon_table(found))
    rows = [line for line in console.export_text().splitlines() if " 600 " in line]
    assert len(rows) == 3
    assert all(
        each.what in row and f"{each.took_s:.2f}" in row for each, row in zip(found, rows, strict=True)
    )
