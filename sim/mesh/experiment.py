"""Helpers for the experiments: a settled mesh with several sites, and result formatting."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

from rich.table import Table

from gossipsa.core.swim.settings import LAN, SECOND_NS, SwimSettings
from sim.mesh.network import Network, names
from sim.mesh.site_map import SiteMap

SIZES = (8, 32, 100, 320, 1_000)
MEMBERS_A_SITE = 20
SITES_MIN = 4
"""Even the smallest mesh spans this many sites."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One duration, measured in several runs."""

    values_ns: tuple[int, ...]

    @property
    def median_ns(self) -> float:
        return median(self.values_ns)

    def __str__(self) -> str:
        shortest, longest = min(self.values_ns), max(self.values_ns)
        return f"{self.median_ns / SECOND_NS:.2f} ({shortest / SECOND_NS:.2f} to {longest / SECOND_NS:.2f})"


def sites_of(count: int) -> int:
    """Return the number of sites for a mesh of this size: 50 for 1,000 members."""
    return min(count, max(SITES_MIN, count // MEMBERS_A_SITE))


def settled(
    count: int, *, seed: int, watched: int = 0, loss: float = 0.0, settings: SwimSettings = LAN
) -> Network:
    """Return a mesh in which all members know each other and their timers are not synchronised."""
    site_map = SiteMap(names(count), sites=sites_of(count), seed=seed)
    network = Network(count, seed=seed, settings=settings, watched=watched, loss=loss, site_map=site_map)
    network.start_settled()
    network.run(2 * SECOND_NS + network.random.randrange(SECOND_NS))
    network.forget()
    return network


def table_of(title: str, headings: Sequence[str], rows: Sequence[Sequence[str]]) -> Table:
    table = Table(title=title)
    for index, heading in enumerate(headings):
        table.add_column(heading, justify="right" if index else "left")
    for row in rows:
        table.add_row(*row)
    return table
