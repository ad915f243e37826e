"""The benchmark reaches a daemon in each kind of way."""

from tests.bench.asking.table import asking_table


def test_each_chosen_way_of_asking_gets_a_row_with_all_figures():
    table = asking_table((8, 16), repetitions=1, only="terminal|^clients$|Prometheus|page: clients|watch")
    assert table.row_count == 5
    # On a busy machine, a ratio can round to 0.
    measured = [column for column in table.columns[1:] if column.header != "ratio"]
    assert all(float(cell) > 0 for column in measured for cell in column.cells)
