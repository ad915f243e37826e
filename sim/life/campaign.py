"""Draws the schedules of ordinary life: scaled lifetimes, what clients do, and an operator's work."""

from collections.abc import Iterator, Sequence
from random import Random

from sim.engine.random_streams import RandomStreams
from sim.faults.schedule import Fault, Schedule
from sim.life.edits import LOAD, RETRANSMIT, SAVE
from sim.life.entries import GATEWAYS, OWN, STANDBYS
from sim.world.habits import REFUSING_REKEYS, Quirk

_S = 1_000
_IKE_REKEYS = 4
"""A run lasts for this many of the longest `rekey_time`."""
_TOPOLOGIES = (
    ("lan", 2),
    ("lan", 2),
    ("lan", 3),
    ("route", 2),
    ("sites", 2),
    ("sites", 4),
    ("", 2),
    ("", 3),
)
"""The `service` entry, which redirects lack, and the number of gateways."""
_KINDS: tuple[tuple[Quirk, ...], ...] = (
    (),
    (Quirk.NO_DPD,),
    (Quirk.NO_DPD, Quirk.HOST),
    (Quirk.NO_DPD, Quirk.NAMED),
    (Quirk.ANDROID,),
    (Quirk.NO_REKEY, Quirk.HOST),
)
_WINDOWS = (Quirk.WINDOWS, Quirk.HOST, Quirk.NO_DPD)
"""It is behind a NAT, and only a service address protects such clients."""
_ENDED_IN_DRAIN = 0.15
"""The chance that a session ends just as a drain begins, as when one script does both."""
_FAILED_BACK = 0.6
"""The chance that the operator brings the clients back after a drain, by draining the other gateways."""
_MISTAKEN = 0.4
"""The chance of a wrong firewall rule in a calm period that is long enough."""
_EDITED = 0.5
"""The chance that the operator edits settings in a run."""
_RETRANSMISSIONS = ("4000 180 5", "4000 180 3", "2000 200 2", "2000 150 2", "1000 150 1", "4000 150 7")
"""charon then gives up after 165, 47, 14, 9.5, 2.5 and 197 s."""
_CALM_S = (60, 160)
"""The time between two faults or pieces of maintenance."""


def draw_life_schedule(seed: int) -> Schedule:
    """The schedule of a seed."""
    streams = RandomStreams(seed)
    random = streams.stream("life")
    service, count = random.choice(_TOPOLOGIES)
    gateways = [f"g{number}" for number in range(1, count + 1)]
    clients = [f"c{number}" for number in range(1, random.randint(3, 5) + 1)]
    rekey_s = random.randrange(120, 300)
    end_ms = _IKE_REKEYS * rekey_s * _S
    faults = [Fault(0, "service", (service,))] if service else []
    if random.random() < 0.5:
        faults.append(Fault(0, "return", (str(random.choice((5, 20, 45)) * _S),)))
    if random.random() < 0.2:
        faults.append(Fault(0, "defer", ("off",)))
    work = list(_operate(streams.stream("operator"), gateways, end_ms))
    edits = streams.stream("edits")
    if is_edited := edits.random() < _EDITED:
        for _ in range(edits.randrange(3)):
            at_ms = edits.choice((0, edits.randrange(end_ms)))
            faults.append(Fault(at_ms, RETRANSMIT, tuple(edits.choice(_RETRANSMISSIONS).split())))
    for name in clients:
        own = streams.stream("life of", name)
        quirks = own.choice((*_KINDS, _WINDOWS) if service else _KINDS)
        if service and own.random() < 0.4:
            quirks += (Quirk.NAT,)
        faults += (Fault(0, "quirk", (name, each.value)) for each in quirks)
        drawn = list(_draw_lifetimes(own, name, rekey_s, refuses=not REFUSING_REKEYS.isdisjoint(quirks)))
        faults += drawn
        if is_edited:
            faults += _edit(streams.stream("edits of", name), drawn[0], end_ms)
        faults += _live(own, name, gateways, work, end_ms, may_nat=bool(service))
    if service:
        faults += _make_mistakes(streams.stream("mistakes"), gateways, work, end_ms)
    ends = streams.stream("ends in drains")
    for drain in (each for each in work if each.kind == "drain"):
        for name in (each for each in clients if ends.random() < _ENDED_IN_DRAIN):
            faults += _end(ends, name, gateways, drain.at_ms + ends.randrange(-10, 100))
    faults += (*work, Fault(end_ms, "end"))
    return Schedule(count, len(clients), tuple(sorted(faults, key=lambda fault: fault.at_ms)))


def _draw_lifetimes(random: Random, name: str, longest_s: int, *, refuses: bool) -> Iterator[Fault]:
    """A client that `refuses` the gateway's rekeys makes its own in time, as Windows does."""
    rekey_s = random.randrange(longest_s * 2 // 3, longest_s + 1)
    over_s = random.choice((rekey_s // 10, rekey_s // 3, 200))
    child_s = random.randrange(40, rekey_s)
    life_s = child_s + random.choice((max(10, child_s // 10), child_s // 2, 200))
    settings = {
        "rekey_time": rekey_s,
        "over_time": over_s,
        "child.rekey_time": child_s,
        "child.life_time": life_s,
    }
    if random.random() < 0.3:
        settings |= {"rand_time": 0, "child.rand_time": 0}
    else:
        settings |= {
            "rand_time": min(over_s, rekey_s // 4),
            "child.rand_time": min(life_s - child_s, child_s // 4),
        }
    leaves_rekeys = refuses or random.random() < 0.2
    if leaves_rekeys:
        settings |= {"child.rekey_time": 0, "child.rand_time": 0}
    if random.random() < 0.15:
        settings["reauth_time"] = random.randrange(rekey_s * 3 // 2, rekey_s * 3)
    if random.random() < 0.4:
        settings["dpd_delay"] = random.choice((20, 60, 150))
    if random.random() < 0.2:
        settings["child.inactivity"] = random.randrange(20, child_s)
    yield Fault(0, GATEWAYS, (name, *(f"{key}={value}" for key, value in settings.items())))
    if refuses or random.random() < 0.4:
        own_s = child_s if leaves_rekeys else random.randrange(40, 2 * child_s)
        own = (f"rekey_time={random.randrange(rekey_s // 2, 2 * rekey_s)}", "over_time=600", "rand_time=20")
        yield Fault(
            0, OWN, (name, *own, f"child.rekey_time={own_s}", "child.life_time=0", "child.rand_time=8")
        )


def _edit(random: Random, first: Fault, end_ms: int) -> Iterator[Fault]:
    """Draw edits that scale a client's first lifetimes, or turn one kind of rekey off."""
    name, *words = first.arguments
    original = {key: int(value) for key, value in (word.split("=") for word in words)}
    for at_ms in sorted(random.randrange(end_ms) for _ in range(random.randrange(4))):
        settings, factor = dict(original), random.choice((0.4, 1, 1, 3))
        # A client that refuses rekeys of its CHILD_SA would have no time for its own.
        scaled: tuple[str, ...] = ("rekey_time", "rand_time")
        if original["child.rekey_time"]:
            scaled += ("child.rekey_time", "child.rand_time", "child.life_time")
        settings |= {key: int(original[key] * factor) for key in scaled}
        if factor == 1:
            off = ({"rekey_time": 0}, {"child.rekey_time": 0, "child.rand_time": 0, "child.life_time": 0})
            settings |= random.choice((*off, {"child.inactivity": 20}, {}))
        kind = random.choice((LOAD, LOAD, SAVE))
        yield Fault(at_ms, kind, (name, *(f"{key}={value}" for key, value in settings.items())))


def _operate(random: Random, gateways: Sequence[str], end_ms: int) -> Iterator[Fault]:
    """Draw maintenance and single faults, one after the other."""
    at_ms = random.randrange(10 * _S, _CALM_S[1] * _S)
    while at_ms < end_ms - _CALM_S[1] * _S:
        kind = random.choice(("drain", "restart and drain", "reboot", "upgrade", "upgrade", "fault", "fault"))
        # g1 has the clients of a routed address, and at least as many as any other gateway.
        names = [random.choice(("g1", *gateways))]
        if kind == "upgrade":
            names = random.sample(gateways, len(gateways))
            kind = random.choice(("leave", "restart and drain", "charon", "drained charon", "reboot"))
        for name in names:
            work = _maintain(random, kind, name, at_ms)
            if kind.endswith("drain") and random.random() < _FAILED_BACK:
                back_ms = work[-1].at_ms + work[-1].lasts_ms + random.randrange(3 * _S, 10 * _S)
                work += (Fault(back_ms, "drain", (each,), 10 * _S) for each in gateways if each != name)
            yield from work
            at_ms = max(each.at_ms + each.lasts_ms for each in work) + random.randrange(20 * _S, 45 * _S)
        at_ms += random.randrange(*(each * _S for each in _CALM_S))


def _maintain(random: Random, kind: str, name: str, at_ms: int) -> list[Fault]:
    match kind:
        case "drain":
            return [Fault(at_ms, "drain", (name,), random.randrange(10 * _S, 120 * _S))]
        case "restart and drain":
            drained_ms = at_ms + random.randrange(8 * _S, 30 * _S)
            return [*_maintain(random, "leave", name, at_ms), *_maintain(random, "drain", name, drained_ms)]
        case "leave" | "charon":
            return [Fault(at_ms, kind, (name,), random.randrange(800, 2_500))]
        case "fault":
            kind = random.choice(("crash", "crash", "kill", "charon"))
            return [Fault(at_ms, kind, (name,), random.randrange(_S, (60 if kind == "crash" else 6) * _S))]
    down_ms = random.randrange(5 * _S, 40 * _S) if kind == "reboot" else random.randrange(_S, 5 * _S)
    return [
        Fault(at_ms, "drain", (name,), 20 * _S + down_ms + random.randrange(5 * _S, 30 * _S)),
        Fault(at_ms + 20 * _S, "crash" if kind == "reboot" else "charon", (name,), down_ms),
    ]


def _make_mistakes(
    random: Random, gateways: Sequence[str], work: Sequence[Fault], end_ms: int
) -> Iterator[Fault]:
    """Draw firewall rules that hinder the probes of addresses, for some of the calm periods."""
    calm_ms = 10 * _S
    for each in (*work, Fault(end_ms, "end")):
        lasts_ms = random.randrange(20 * _S, 40 * _S)
        at_ms = each.at_ms - lasts_ms - 15 * _S
        if at_ms >= calm_ms and random.random() < _MISTAKEN:
            kind, names = random.choice((("noike", (STANDBYS,)), ("noprobe", tuple(gateways))))
            yield Fault(at_ms, kind, names, lasts_ms)
        calm_ms = max(calm_ms, each.at_ms + each.lasts_ms + _CALM_S[0] * _S)


def _live(
    random: Random, name: str, gateways: Sequence[str], work: Sequence[Fault], end_ms: int, *, may_nat: bool
) -> Iterator[Fault]:
    """Draw what one client does, and the ends that the operator gives it."""
    vanishes_ms = random.randrange(end_ms // 5, end_ms * 4 // 5) if random.random() < 0.4 else end_ms
    at_ms = random.randrange(150 * _S)
    while at_ms < vanishes_ms:
        kind = random.choice(("sleep", "sleep", "idle", "receive", "roam", "roam", "line", "end"))
        if kind == "end":
            drains = [
                each.at_ms for each in work if each.kind == "drain" and at_ms < each.at_ms < vanishes_ms
            ]
            if drains and random.random() < 0.6:
                # A script that drains a gateway ends some sessions too.
                at_ms = drains[0] + random.randrange(-20, 150)
            own = _end(random, name, gateways, at_ms)
        elif kind == "roam":
            own = [
                Fault(at_ms, kind, (name, *random.choice(((), ("nat",), ("public",)) if may_nat else ((),))))
            ]
        elif kind == "line":
            starts = range(at_ms, at_ms + random.randrange(20, 90) * _S, 12 * _S)
            own = [Fault(each, kind, (name,), random.randrange(_S, 10 * _S)) for each in starts]
        else:
            lasts_ms = random.randrange(5 * _S, random.choice((40, 90, 300)) * _S)
            rebind = ("rebind",) if kind == "sleep" and random.random() < 0.2 else ()
            own = [Fault(at_ms, kind, (name, *rebind), min(lasts_ms, end_ms - at_ms))]
        yield from own
        at_ms = max(each.at_ms + each.lasts_ms for each in own) + random.randrange(10 * _S, 250 * _S)
    if vanishes_ms < end_ms:
        yield Fault(vanishes_ms, "vanish", (name,))


def _end(random: Random, name: str, gateways: Sequence[str], at_ms: int) -> list[Fault]:
    kind, *words = random.choice(
        (("quit",), ("terminate", "gently"), ("terminate", "force"), ("disconnect", random.choice(gateways)))
    )
    back_ms = at_ms + random.randrange(20 * _S, 90 * _S)
    return [Fault(at_ms, kind, (name, *words)), Fault(back_ms, "connect", (name,))]
