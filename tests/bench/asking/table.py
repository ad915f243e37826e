"""The costs of asking, with many clients against few."""

from collections.abc import Sequence

import trio
from rich.table import Column, Table

from tests.bench.asking.measure import measure

SIZES = (10, 10_000)


def asking_table(sizes: Sequence[int] = SIZES, *, repetitions: int = 3, only: str = "") -> Table:
    few, many = (
        trio.run(lambda each: measure(each, repetitions=repetitions, only=only), clients) for clients in sizes
    )
    figures = ("elapsed", "daemon's CPU", "longest turn")
    headings = [heading for each in figures for heading in (*(f"{each}, {n:,}" for n in sizes), "ratio")]
    table = Table(
        "",
        *(Column(each, justify="right") for each in headings),
        title=f"Asking a pair with {sizes[0]:,} and with {sizes[1]:,} clients, in ms",
        caption=f"The lowest of {repetitions} runs. A command's elapsed time includes starting Python.",
    )
    for title, cost in few.items():
        pairs = zip(cost, many[title], strict=True)
        cells = [(f"{one * 1e3:.1f}", f"{other * 1e3:.1f}", f"{other / one:.1f}") for one, other in pairs]
        table.add_row(title, *(cell for each in cells for cell in each))
    return table
