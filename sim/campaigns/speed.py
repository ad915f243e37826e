"""Measures the simulator's speed in simulated seconds per CPU second, without checkers."""

import gc
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from rich.table import Table

from sim.engine.huge_pages import use_huge_pages
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.shared_crypto import shared_crypto

BENCH_SIZES = ((5, 50), (20, 400), (50, 1_000))
"""Numbers of gateways and clients. Together they take about a minute."""
FULL_SIZES = (*BENCH_SIZES, (1_000, 20_000))
"""The last size takes half an hour and 13 GB."""

_PACKET_INTERVAL_NS = 10 * SECOND_NS
_PEER_CHECK_INTERVAL_NS = 30 * SECOND_NS
_MEETING_NS = 4 * SECOND_NS
_MEETING_A_GATEWAY_NS = SECOND_NS // 100
_SETTLING_S_MAX = 30
_CALM_S = 3
_CALM = 1.05
"""The mesh has settled when the event counts of `_CALM_S` seconds differ by at most this factor."""
_ASKED = 16
"""How many gateways are sampled for their number of known members."""
_say = partial(print, flush=True)


class Speed(NamedTuple):
    """Simulated seconds per CPU second."""

    at_rest: float
    """In a settled, idle mesh."""
    with_a_death: float
    """After one gateway has died."""


def measure(
    *, gateways: int, clients: int, simulated_s: float, seed: int = 0, say: Callable[[str], None] = _say
) -> Speed:
    """Let a mesh settle, measure it, then crash one gateway and measure again.

    Clients exchange a packet every 10 s and a liveness check every 30 s, so that the result measures gossipsa
    rather than ESP.
    """
    settings = ClusterSettings(
        gateways=gateways,
        clients=clients,
        packet_interval_ns=_PACKET_INTERVAL_NS,
        peer_check_interval_ns=_PEER_CHECK_INTERVAL_NS,
        connect_after_ns=_MEETING_NS + gateways * _MEETING_A_GATEWAY_NS,
        is_watched=False,
    )
    with shared_crypto(), _no_collections():
        return _measure(Cluster(settings, seed=seed), simulated_s, say)


def speed_table(sizes: Sequence[tuple[int, int]], *, simulated_s: float = 10) -> Table:
    """One line for each pair of gateways and clients. Progress goes to standard error."""
    table = Table(title="Speed of the simulator: whole cores, one of which dies, and their clients")
    for heading in ("gateways", "clients", "simulated seconds a second of one core, at rest", "with a death"):
        table.add_column(heading, justify="right")
    say = partial(print, file=sys.stderr, flush=True)
    for gateways, clients in sizes:
        speed = measure(gateways=gateways, clients=clients, simulated_s=simulated_s, say=say)
        table.add_row(str(gateways), str(clients), f"{speed.at_rest:.2g}", f"{speed.with_a_death:.2g}")
    return table


def _measure(cluster: Cluster, simulated_s: float, say: Callable[[str], None]) -> Speed:
    gateways, clients = cluster.settings.gateways, cluster.settings.clients
    started_s = time.process_time()
    cluster.start()
    cluster.run_for(cluster.settings.connect_after_ns)
    known = [len(status.members) for status in cluster.statuses(_ASKED).values()]
    say(
        f"{gateways} gateways start and meet: {time.process_time() - started_s:.1f} s of one core; "
        f"a gateway knows {sum(known) / len(known):.0f} others"
    )
    started_s = time.process_time()
    use_huge_pages()
    seconds = _settle(cluster)
    use_huge_pages()
    say(
        f"{clients} clients connect, and all comes to rest in {seconds} simulated seconds: "
        f"{time.process_time() - started_s:.1f} s of one core"
    )
    begun_s, steps = time.process_time(), cluster.clock.steps
    cluster.run_for(int(simulated_s * SECOND_NS))
    at_rest = simulated_s / (time.process_time() - begun_s)
    say(
        f"at rest: {(cluster.clock.steps - steps) / simulated_s:.0f} events a second, "
        f"{at_rest:.2g} simulated seconds a second"
    )
    begun_s, steps = time.process_time(), cluster.clock.steps
    Faults(cluster).crash_host("g1")
    cluster.run_for(int(simulated_s * SECOND_NS))
    took_s = time.process_time() - begun_s
    victims = [name for name, gateway in cluster.started_at.items() if gateway == "g1"]
    moved = sum(cluster.gateway_of(cluster.clients[name]).name != "g1" for name in victims)
    say(
        f"{simulated_s:g} s after that, with one gateway dead, {moved} of its {len(victims)} clients moved: "
        f"{took_s:.1f} s of one core, {cluster.clock.steps - steps} events, "
        f"{simulated_s / took_s:.2g} simulated seconds a second"
    )
    return Speed(at_rest, simulated_s / took_s)


def _settle(cluster: Cluster) -> int:
    """Run until the event rate is steady, and return the number of seconds that took."""
    events: list[int] = []
    while len(events) < _SETTLING_S_MAX:
        steps = cluster.clock.steps
        cluster.run_for(SECOND_NS)
        events.append(cluster.clock.steps - steps)
        last = events[-_CALM_S:]
        if len(last) == _CALM_S and max(last) <= _CALM * min(last):
            break
    return len(events)


@contextmanager
def _no_collections() -> Iterator[None]:
    """Disable garbage collection: cycles are rare, and scanning 1,000 gateways takes seconds."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
