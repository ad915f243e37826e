"""The bench runs, and its table shows what it found."""

import io

import pytest
from rich.console import Console

from tests.bench.takeover.measure import measure_takeover
from tests.bench.takeover.table import takeover_table


@pytest.mark.alone
@pytest.mark.parametrize("is_drain", [False, True])
async def test_all_clients_move_and_stand_in_the_table(is_drain: bool) -> None:
    found = await measure_takeover(clients=100, takers=2, is_drain=is_drain)
    assert (found.lost, found.failures) == (0, {})
    console = Console(width=200, file=io.StringIO(), record=True)
    console.print(takeover_table([found]))
    (row,) = (line for line in console.export_text().splitlines() if " 100 " in line)
    assert ("drained" if is_drain else "dies") in row
    assert f"{found.answered_s:.2f}" in row
