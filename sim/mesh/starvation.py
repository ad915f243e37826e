"""Lifeguard's experiment: starve some members of CPU, and count the healthy members declared dead.

This follows the interval experiment of arXiv 1707.00788, section V. For two minutes, some of 128 members
repeatedly stop sending and receiving, all at the same time, and then process their backlog. Their timers keep
running. A false positive is counted at every member that declares a healthy member dead. "At healthy members"
leaves out the starved observers.

We differ from the paper in using a subset of its parameters, a virtual network (0.3 ms one way, no loss), a
fixed socket buffer, and runs of exactly two minutes. Lifeguard's figures are the published ones, from real
hosts, so only the ratios are comparable.

"Plain SWIM" is our own core with memberlist's timing, and with Lifeguard's and our extensions disabled.
"""

import multiprocessing
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from math import log10
from typing import NamedTuple

from rich.table import Table

from gossipsa.core.swim.outputs import MemberFailed
from gossipsa.core.swim.settings import LAN, MILLISECOND_NS, SECOND_NS, SwimSettings
from gossipsa.identifiers import GatewayName
from sim.mesh.experiment import table_of
from sim.mesh.network import Network

_say = partial(print, file=sys.stderr, flush=True)
MEMBERS = 128
RUN_NS = 120 * SECOND_NS
QUIET_NS = 15 * SECOND_NS
STARVED = (4, 16)
STILL_MS = (8_192, 16_384, 32_768)
RUNNING_MS = (64, 4_096)
"""A subset of the paper's parameters. Shorter stalls harm neither protocol."""

_SUSPICION_NS = int(5 * log10(MEMBERS) * SECOND_NS)

PLAIN_SWIM = SwimSettings(
    probe_interval_ns=1 * SECOND_NS,
    watched_max=0,
    neighbours=0,
    ping_attempts=2,
    relay_attempts=(2,),
    stream_attempt=0,
    ack_wait_initial_ns=500 * MILLISECOND_NS,
    ack_wait_min_ns=500 * MILLISECOND_NS,
    ack_wait_max_ns=500 * MILLISECOND_NS,
    late_ack_ns=6 * _SUSPICION_NS,
    stream_check_interval_ns=7 * _SUSPICION_NS,
    suspicion_min_ns=_SUSPICION_NS,
    suspicion_max_ns=_SUSPICION_NS,
    gossip_interval_ns=200 * MILLISECOND_NS,
    exchange_interval_ns=30 * SECOND_NS,
    witnesses_min=1,
    second_look=False,
    buddy=False,
    stall_ns=0,
    health_max=0,
    # Thresholds that are never reached, to disable flap damping.
    flap_suppress_max_ns=64 * LAN.flap_half_life_ns,
    flap_suppress_penalty=1 << 60,
)
"""SWIM (DSN 2002) with memberlist's timing: 500 ms for an answer, 500 ms for relays, 5 log10(N) s to refute.

The second ping of a probe stands in for memberlist's TCP ping.
"""

PATIENT = replace(
    LAN,
    probe_interval_ns=PLAIN_SWIM.probe_interval_ns,
    late_ack_ns=PLAIN_SWIM.late_ack_ns,
    stream_check_interval_ns=PLAIN_SWIM.stream_check_interval_ns,
    suspicion_min_ns=_SUSPICION_NS,
    suspicion_max_ns=6 * _SUSPICION_NS,
    gossip_interval_ns=PLAIN_SWIM.gossip_interval_ns,
    exchange_interval_ns=PLAIN_SWIM.exchange_interval_ns,
)
"""gossipsa's protocol with the timeouts of Lifeguard's experiment."""

_SETTINGS = {"SWIM": PLAIN_SWIM, "as patient": PATIENT, "lan": LAN}

LIFEGUARD = (0.0153, 0.0189, 1.106, 0.980)
"""Lifeguard's published ratios to SWIM: false positives, those at healthy members, messages, bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Starvation:
    """Sums over all runs."""

    false_positives: int = 0
    at_healthy: int = 0
    packets: int = 0
    payload_bytes: int = 0

    def __add__(self, other: Starvation) -> Starvation:
        return Starvation(
            false_positives=self.false_positives + other.false_positives,
            at_healthy=self.at_healthy + other.at_healthy,
            packets=self.packets + other.packets,
            payload_bytes=self.payload_bytes + other.payload_bytes,
        )


def measure(
    settings: SwimSettings,
    *,
    starved: int,
    still_ms: int,
    running_ms: int,
    seed: int,
    members: int = MEMBERS,
    run_ns: int = RUN_NS,
) -> Starvation:
    """One run: `starved` members process no message for `still_ms`, run for `running_ms`, and so on."""
    network = Network(members, seed=seed, settings=settings)
    network.start_settled()
    network.run(QUIET_NS)
    network.forget()
    slow = network.random.sample(network.names, starved)
    end_ns = network.now_ns + run_ns
    while network.now_ns < end_ns:
        for name in slow:
            network.hold(name)
        network.run(min(still_ms * MILLISECOND_NS, end_ns - network.now_ns))
        for name in slow:
            network.release(name)
        network.run(min(running_ms * MILLISECOND_NS, end_ns - network.now_ns))
    return _count(network, set(slow))


def _count(network: Network, slow: set[GatewayName]) -> Starvation:
    false = [
        told for told in network.told if isinstance(told.event, MemberFailed) and told.event.name not in slow
    ]
    sent = [host.sent for host in network.hosts.values()]
    return Starvation(
        false_positives=len(false),
        at_healthy=sum(told.observer not in slow for told in false),
        packets=sum(traffic.packets for traffic in sent),
        payload_bytes=sum(traffic.payload_bytes for traffic in sent),
    )


class _Run(NamedTuple):
    """One run of the grid."""

    name: str
    starved: int
    still_ms: int
    running_ms: int
    seed: int
    members: int
    run_ns: int


def _measured(run: _Run) -> tuple[_Run, Starvation]:
    found = measure(
        _SETTINGS[run.name],
        starved=run.starved,
        still_ms=run.still_ms,
        running_ms=run.running_ms,
        seed=run.seed,
        members=run.members,
        run_ns=run.run_ns,
    )
    return run, found


def table(
    *,
    seeds: Sequence[int] = (0,),
    members: int = MEMBERS,
    still_ms: Sequence[int] = STILL_MS,
    run_ns: int = RUN_NS,
    say: Callable[[str], None] = _say,
) -> Table:
    """Run every combination of parameters for the three protocol variants, on all processors.

    Args:
        members: the mesh size. The number of starved members is scaled with it.
    """
    starved = [count * members // MEMBERS for count in STARVED]
    sums = dict.fromkeys(_SETTINGS, Starvation())
    runs = [
        _Run(name, count, still, running, seed, members, run_ns)
        for count, still, running, seed, name in product(starved, still_ms, RUNNING_MS, seeds, _SETTINGS)
    ]
    with multiprocessing.Pool() as pool:
        for done, (run, found) in enumerate(pool.imap_unordered(_measured, runs), start=1):
            sums[run.name] += found
            say(
                f"{done} of {len(runs)}: {run.name}, {run.starved} starved for {run.still_ms} of "
                f"{run.still_ms + run.running_ms} ms: {found.false_positives} false positives, "
                f"{found.at_healthy} at healthy members"
            )
    swim = sums["SWIM"]
    rows = [
        ("SWIM, simulated", str(swim.false_positives), str(swim.at_healthy), "1.00", "1.00"),
        ("Lifeguard, published", *(f"{share:.2%}" for share in LIFEGUARD[:2]), *map(str, LIFEGUARD[2:])),
    ]
    for name in ("as patient", "lan"):
        ours = sums[name]
        rows.append(
            (
                f"gossipsa, {name}",
                f"{ours.false_positives / max(1, swim.false_positives):.2%}",
                f"{ours.at_healthy / max(1, swim.at_healthy):.2%}",
                f"{ours.packets / swim.packets:.2f}",
                f"{ours.payload_bytes / swim.payload_bytes:.2f}",
            )
        )
    return table_of(
        f"Some of {members} members starved of CPU: healthy members declared dead, relative to SWIM",
        ("", "false positives", "at healthy members", "packets", "bytes"),
        rows,
    )
