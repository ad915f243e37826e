"""The standard campaign, with clients that connect to service addresses and faults of those addresses."""

from collections.abc import Iterator
from random import Random

from sim.campaigns.standard import FAULTS_MS, draw_faults
from sim.engine.random_streams import RandomStreams
from sim.faults.ends import with_end
from sim.faults.kinds import draw_fault, draw_forwarding
from sim.faults.schedule import Fault, Schedule

_KINDS = ("linger", "waver", "deny")
_FAULTS_MAX = 3
_WITH_FORWARDING = 2 / 3
"""The share of seeds in which clients get traffic before they answer (rule R10)."""
_CROWDED = 0.5
"""The share of those seeds with three clients for each address, so that some wait in the state `ready`."""
_BEHIND_NAT = 0.4
"""The share of clients that are behind a NAT at some time."""
_OF_SITES = ("site", "site", "wan", "wan", "crash", "drain", "kill", "charon", "pause", "unroute", "noprobe")
_SLOW_ROUTERS = 0.3
_BETWEEN_MS = 5_000
"""The least time from the repair of one fault of the sites to the next."""


def _draw_nats(random: Random, drawn: Schedule) -> Iterator[Fault]:
    """Leave out clients that reconnect: they may get a fixed address, where a NAT defeats failover."""
    reconnecting = {fault.arguments[0] for fault in drawn.faults if fault.kind == "reconnect"}
    for client in (f"c{number}" for number in range(1, drawn.clients + 1)):
        if client in reconnecting or random.random() >= _BEHIND_NAT:
            continue
        at_ms, behind = random.randrange(FAULTS_MS), Fault(0, "quirk", (client, "nat"))
        yield from random.choice(
            (
                [behind],
                [behind, Fault(at_ms, "rebind", (client,))],
                [behind, Fault(at_ms, "sleep", (client, "rebind"), random.randrange(1_000, 25_000))],
                [behind, Fault(at_ms, "roam", (client, "public"))],
                [Fault(at_ms, "roam", (client, "nat"))],
            )
        )


def draw_service_schedule(seed: int) -> Schedule:
    """Draw the seed's standard schedule, and add up to three service address faults."""
    drawn = draw_faults(seed)
    random = RandomStreams(seed).stream("service schedule")
    gateways = [f"g{number}" for number in range(1, drawn.gateways + 1)]
    faults = list(drawn.faults)
    for _ in range(random.randrange(_FAULTS_MAX + 1)):
        at_ms = random.randrange(FAULTS_MS)
        faults.append(draw_fault(random, random.choice(_KINDS), at_ms, gateways, ()))
    clients = drawn.clients
    is_lan = random.random() < _WITH_FORWARDING
    faults.insert(0, Fault(0, "service", ("lan" if is_lan else "route",)))
    faults += _draw_nats(RandomStreams(seed).stream("nats"), drawn)
    if is_lan:
        faults += draw_forwarding(random, FAULTS_MS // 2)
        if random.random() < _CROWDED:
            clients = 3 * drawn.gateways
    schedule = Schedule(drawn.gateways, clients, tuple(sorted(faults, key=lambda fault: fault.at_ms)))
    return with_end(schedule, seed)


def draw_sites_schedule(seed: int) -> Schedule:
    """Draw one or two faults of two data centres, and what their clients do meanwhile."""
    random = RandomStreams(seed).stream("sites schedule")
    count, clients = random.choice((2, 4, 4, 6)), [f"c{number}" for number in range(1, 5)]
    gateways = [f"g{number}" for number in range(1, count + 1)]
    sites = gateways[: count // 2], gateways[count // 2 :]
    faults = [Fault(0, "service", ("sites",))]
    if random.random() < _SLOW_ROUTERS:
        faults.append(draw_fault(random, "converge", 0, gateways, clients))
    at_ms = random.randrange(1_000, 3_000)
    for client in clients:
        quirks = random.choice(((), ("nat",), ("nat", "android"), ("nat", "android"), ("nat", "windows")))
        faults += (Fault(0, "quirk", (client, each)) for each in quirks)
        kind = random.choice(("sleep", "sleep", "idle", "receive", "rekey", "rekey", "rebind"))
        faults.append(draw_fault(random, kind, random.randrange(FAULTS_MS), gateways, [client]))
    for _ in range(random.randint(1, 2)):
        lasts_ms, kind = random.randrange(1_000, 45_000), random.choice(_OF_SITES)
        if kind == "site":
            faults += (Fault(at_ms, "crash", (each,), lasts_ms) for each in random.choice(sites))
        elif kind == "wan":
            faults.append(Fault(at_ms, "divide", ("|".join(map(",".join, sites)),), lasts_ms))
        else:
            faults.append(Fault(at_ms, kind, (random.choice((gateways[0], *gateways)),), lasts_ms))
        at_ms += lasts_ms + random.randrange(_BETWEEN_MS, 2 * _BETWEEN_MS)
    faults += (draw_fault(random, "lose", random.randrange(FAULTS_MS), gateways, [each]) for each in clients)
    schedule = Schedule(count, len(clients), tuple(sorted(faults, key=lambda fault: fault.at_ms)))
    return with_end(schedule, seed)
