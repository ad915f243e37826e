"""Measures the membership traffic of each member in an idle mesh."""

from collections.abc import Sequence
from dataclasses import dataclass

from rich.table import Table

from gossipsa.core.swim.settings import SECOND_NS
from sim.mesh.experiment import SIZES, settled, sites_of, table_of

MEASURED_NS = 30 * SECOND_NS
"""Long enough for every member to check its TCP paths twice."""
SETTLE_NS = 30 * SECOND_NS
"""After a change, state exchanges return to their longest interval within this time."""
LOCATE_NS = SECOND_NS // 4
"""Added for each member, because members request each other's coordinates at four per second."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Idle:
    """The average traffic of one member per second. Bytes are counted before encryption."""

    members: int
    packets: float
    payload_bytes: float
    packets_most: float
    """The packet rate of the busiest member."""
    streams: int
    """The total number of packets that were sent over TCP."""


def measure(members: int, *, watched: int = 0, seed: int = 1) -> Idle:
    """Measure a mesh after its start-up traffic has ended."""
    network = settled(members, seed=seed, watched=watched)
    network.run(SETTLE_NS + members * LOCATE_NS)
    network.forget()
    network.run(MEASURED_NS)
    sent = [host.sent for host in network.hosts.values()]
    seconds = MEASURED_NS / SECOND_NS
    return Idle(
        members=members,
        packets=sum(traffic.packets for traffic in sent) / members / seconds,
        payload_bytes=sum(traffic.payload_bytes for traffic in sent) / members / seconds,
        packets_most=max(traffic.packets for traffic in sent) / seconds,
        streams=sum(traffic.streams for traffic in sent),
    )


def table(*, sizes: Sequence[int] = SIZES, seeds: Sequence[int] = (1,)) -> Table:
    """Tabulate the results, with ratios to the smallest mesh."""
    found = [measure(members, seed=seeds[0]) for members in sizes]
    return table_of(
        "Idle: each member, each second",
        ("members", "packets", "bytes", "packets of the busiest", f"packets of N = {sizes[0]}", "bytes"),
        [
            (
                f"{idle.members} at {sites_of(idle.members)} sites",
                f"{idle.packets:.1f}",
                f"{idle.payload_bytes:.0f}",
                f"{idle.packets_most:.1f}",
                f"{idle.packets / found[0].packets:.2f}",
                f"{idle.payload_bytes / found[0].payload_bytes:.2f}",
            )
            for idle in found
        ],
    )
