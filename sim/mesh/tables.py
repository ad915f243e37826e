"""All experiments by name, as tables."""

from collections.abc import Callable, Iterator, Sequence

from rich.table import Table

from gossipsa.core.swim.settings import SECOND_NS
from sim.mesh import detection, healing, idle, starvation
from sim.mesh.experiment import SIZES

BENCH_SIZES = (8, 32, 64)

EXPERIMENTS: dict[str, Callable[[Sequence[int], Sequence[int]], Table]] = {
    "detection": lambda sizes, seeds: detection.table(sizes=sizes, seeds=seeds),
    "idle": lambda sizes, seeds: idle.table(sizes=sizes, seeds=seeds),
    "healing": lambda sizes, seeds: healing.table(sizes=sizes, seeds=seeds),
    "starvation": lambda sizes, seeds: starvation.table(seeds=seeds, members=_starved_mesh(sizes)),
}
"""Each takes the sizes of the mesh and the seeds of its runs."""


def _starved_mesh(sizes: Sequence[int]) -> int:
    """The experiment has one size: that of the Lifeguard paper, or the largest that was asked for."""
    return starvation.MEMBERS if sizes is SIZES else max(sizes)


def tables(*, sizes: Sequence[int] = BENCH_SIZES, full: bool = False) -> Iterator[Table]:
    """Yield the tables for `make bench` as they become ready. This takes a few minutes.

    With `sim.mesh.experiment.SIZES`, which goes up to 1,000 members, it takes an hour or more.

    Args:
        full: more runs of each size, and Lifeguard's experiment at its original size.
    """
    seeds = range(3 if full else 1)
    yield detection.table(sizes=sizes, seeds=seeds)
    yield idle.table(sizes=sizes)
    yield healing.table(sizes=sizes, seeds=seeds)
    yield (
        starvation.table()
        if full
        else starvation.table(members=32, still_ms=(16_384,), run_ns=60 * SECOND_NS)
    )
