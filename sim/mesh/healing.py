"""Measures how long a mesh takes to detect a partition into halves, and to recover after it."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from rich.table import Table

from gossipsa.core.swim.settings import SECOND_NS
from sim.mesh.experiment import SIZES, Sample, settled, sites_of, table_of

_PATIENCE_NS = 30 * SECOND_NS


@dataclass(frozen=True, slots=True, kw_only=True)
class Healing:
    """The results for one mesh size."""

    members: int
    detected: Sample
    """From the partition until every member has declared the whole other half dead."""
    healed: Sample
    payload_bytes: float
    """The average that a member sends from the end of the partition until recovery."""


def measure(members: int, *, seeds: Iterable[int], loss: float = 0.0) -> Healing:
    """Cut between sites, half of them on each side.

    Raises:
        RuntimeError: not detected, or not healed, within 30 s.
    """
    runs = [_run(members, seed=seed, loss=loss) for seed in seeds]
    return Healing(
        members=members,
        detected=Sample(tuple(run[0] for run in runs)),
        healed=Sample(tuple(run[1] for run in runs)),
        payload_bytes=sum(run[2] for run in runs) / len(runs) / members,
    )


def _run(members: int, *, seed: int, loss: float) -> tuple[int, int, int]:
    half = members // 2
    apart = half * (half - 1) + (members - half) * (members - half - 1)
    network = settled(members, seed=seed, loss=loss)
    network.partition(network.names[:half], network.names[half:])
    detected_ns = network.run(_PATIENCE_NS, until=lambda: network.live_pairs == apart)
    network.run(5 * SECOND_NS)
    network.heal()
    network.forget()
    healed_ns = network.run(_PATIENCE_NS, until=lambda: network.live_pairs == members * (members - 1))
    if max(detected_ns, healed_ns) >= _PATIENCE_NS:
        raise RuntimeError(f"{members} members did not recover from a partition within 30 s")
    return detected_ns, healed_ns, sum(host.sent.payload_bytes for host in network.hosts.values())


def table(*, sizes: Sequence[int] = SIZES, seeds: Sequence[int] = range(3)) -> Table:
    """Tabulate the results, with ratios to the smallest mesh."""
    found = [measure(members, seeds=seeds) for members in sizes]
    return table_of(
        f"Partition into halves: seconds, median (least to most) of {len(seeds)} simulated runs",
        ("members", "all detected", "all healed", f"healed of N = {sizes[0]}", "kB sent by each"),
        [
            (
                f"{healing.members} at {sites_of(healing.members)} sites",
                str(healing.detected),
                str(healing.healed),
                f"{healing.healed.median_ns / found[0].healed.median_ns:.2f}",
                f"{healing.payload_bytes / 1e3:.1f}",
            )
            for healing in found
        ],
    )
