"""How fast the simulator is, as a table."""

import pytest

from sim.campaigns.speed import speed_table


def test_each_size_has_its_speed(capsys: pytest.CaptureFixture[str]) -> None:
    table = speed_table(((2, 1), (3, 6)), simulated_s=5)
    gateways, clients, *speeds = (list(column.cells) for column in table.columns)
    assert (gateways, clients) == (["2", "3"], ["1", "6"])
    assert all(float(str(speed)) > 0 for column in speeds for speed in column)
    assert "with one gateway dead, 2 of its 2 clients moved" in capsys.readouterr().err
