"""The kinds of fault that a schedule can name: how to draw their arguments, and how to inject them.

Arguments are words. Nodes that the cluster does not have, as after shrinking, are ignored.
"""

import errno
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from random import Random
from types import MappingProxyType

from gossipsa.backends.memory.sad import Operation
from sim.addresses.service_cluster import ServiceCluster
from sim.addresses.sites import SitesCluster
from sim.engine.observations import FaultInjected
from sim.engine.virtual_clock import MICROSECOND_NS, MILLISECOND_NS, SECOND_NS
from sim.faults.corruption import CORRUPTIONS, corrupt
from sim.faults.ends import END_KINDS, EVERYWHERE, draw_end_before_step
from sim.faults.injector import Faults
from sim.faults.schedule import Fault, Schedule, ScheduleError
from sim.install.step_faults import PROCEDURES, Interruption
from sim.scenarios.scenario import WARM_UP_NS
from sim.tracking.checks import CHECKS
from sim.tracking.uplink import ROUTER
from sim.world.cluster import Cluster
from sim.world.habits import Lull, Quirk
from sim.world.network import ALL_TRAFFIC, Traffic, Weather
from sim.world.restart_store import StoreFault

type Words = tuple[str, ...]

_RETURN_MIN_MS, _RETURN_MAX_MS = 1_000, 3_600_000
_INTERRUPTIONS = ("kill", "charon", "crash", "stall", "hang", "fail")
"""What can interrupt a procedure: a failing request, or a fault of the kind with that name."""
_COPIES_BESIDE_TICKETS = ("0", "1", "2")
_DRAWN_QUIRKS = (
    Quirk.WINDOWS,
    Quirk.NO_REKEY,
    Quirk.BUSY_ROAMING,
    Quirk.NO_COOKIE,
    Quirk.NO_PATH_TEST,
    Quirk.ANDROID,
)
"""The other quirks remove a capability that a redirect or the last resort needs."""
_HOST_FLAGS = {
    "unroute": "is_unreachable",
    "noprobe": "drops_probes",
    "firewall": "drops_esp",
    "noike": "drops_ike",
}
_OFF = "off"
_LINK_CHECK_LAG_NS = 150 * MILLISECOND_NS
"""With the check's own delay, a lost carrier counts after 0.4 s, as in the daemon."""
_BEHIND_NAT: Mapping[Words, bool | None] = MappingProxyType({(): None, ("nat",): True, ("public",): False})
_SHIPPED = (Fault(0, "share"), Fault(0, "defer", ("1000",)), Fault(0, "arm"), Fault(0, "timers", ("daemon",)))
"""The entries that make gateways behave like today's daemon."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scene:
    """The context in which a fault is injected."""

    cluster: Cluster
    faults: Faults
    schedule: Schedule


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultKind:
    """One kind of fault."""

    weight: int
    """The relative frequency of this kind in the standard campaign."""
    lasts_ms: tuple[int, int] | None
    """The shortest and longest duration; None for an instantaneous fault."""
    draw: Callable[[Random, Sequence[str], Sequence[str]], Words]
    """Draws arguments, given a random source and the names of the gateways and clients."""
    inflict: Callable[[Scene, Words, int], None]
    """Injects the fault, given its arguments and its duration in nanoseconds."""


def draw_fault(
    random: Random, kind: str, at_ms: int, gateways: Sequence[str], clients: Sequence[str]
) -> Fault:
    """Draws one fault of a kind."""
    described = KINDS[kind]
    arguments = described.draw(random, gateways, clients)
    lasts_ms = random.randrange(*described.lasts_ms) if described.lasts_ms is not None else 0
    return Fault(at_ms, kind, arguments, lasts_ms)


def inflict(scene: Scene, fault: Fault) -> None:
    """Inject one fault of a schedule.

    Raises:
        ScheduleError: the kind is unknown, or the arguments are invalid.
    """
    try:
        KINDS[fault.kind].inflict(scene, fault.arguments, fault.lasts_ms * MILLISECOND_NS)
    except (KeyError, ValueError, IndexError) as error:
        raise ScheduleError(f"no fault {fault.kind} with {' '.join(fault.arguments)}: {error}") from error


# Drawing arguments.


def _gateway(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    return (random.choice(gateways),)


def _client(random: Random, _: Sequence[str], clients: Sequence[str]) -> Words:
    return (random.choice(clients),)


def _quirk(random: Random, _: Sequence[str], clients: Sequence[str]) -> Words:
    return (random.choice(clients), random.choice(_DRAWN_QUIRKS).value)


def _single_loss(random: Random, _: Sequence[str], clients: Sequence[str]) -> Words:
    return (random.choice(("to", "from")), random.choice(clients), str(random.randint(1, 5)))


def _some(random: Random, names: Sequence[str]) -> list[str]:
    return random.sample(names, random.randrange(1, len(names)) if len(names) > 1 else len(names))


def _halves(random: Random, gateways: Sequence[str], clients: Sequence[str]) -> Words:
    names = [*gateways, *clients]
    side = _some(random, gateways) + _some(random, clients)
    return (",".join(side) + "|" + ",".join(name for name in names if name not in side),)


def _one_way(random: Random, gateways: Sequence[str], clients: Sequence[str]) -> Words:
    traffic = random.choice(("all", "all", "mesh", "stream", "mesh,stream", "ike", "esp"))
    return (",".join(_some(random, gateways)), ",".join(_some(random, [*gateways, *clients])), traffic)


def _cut_off(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    traffic = random.choice(("all", "mesh", "stream", "mesh,stream"))
    return (random.choice(gateways), traffic)


def _weather(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    words = {
        "loss": random.choice((0, 1, 3, 8, 20)),
        "double": random.choice((0, 5, 15)),
        "late": random.choice((0, 10, 30)),
        "late_ms": random.choice((80, 500, 2_000)),
        "corrupt": random.choice((0, 1, 5)),
    }
    return tuple(f"{name}={value}" for name, value in words.items() if value)


def _slow(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    return (random.choice(gateways), str(random.choice((2, 10, 40))))


def _jump(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    return (random.choice(gateways), str(random.choice((150, 600, 2_500, 30_000))))


def _drift(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    return (random.choice(gateways), str(random.choice((-20_000, -500, 500, 20_000))))


def _refusal(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    operation = random.choice(list(_REFUSABLE))
    error = random.choice(("ENOMEM", "EEXIST", "ESRCH", "EAGAIN"))
    return (random.choice(gateways), operation, error, str(random.randrange(1, 6)))


def _rekey(random: Random, _: Sequence[str], clients: Sequence[str]) -> Words:
    return (random.choice(clients), random.choice(("ike", "esp")))


def _burst(random: Random, _: Sequence[str], clients: Sequence[str]) -> Words:
    return (random.choice(clients), str(random.randrange(1 << random.choice((16, 22, 27)))))


def _reconnection(random: Random, gateways: Sequence[str], clients: Sequence[str]) -> Words:
    return (random.choice(clients), random.choice(gateways))


def _wavering(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    return (random.choice(gateways), str(random.choice((40, 150, 700))))


def _return(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    return (str(random.choice((1_000, 2_500, 6_000))),)


def _convergence(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    return (str(random.choice((300, 3_000, 12_000))),)


def _import_delay(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    return (str(random.choice((100, 1_000, 4_000))),)


def _slots(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    """With few slots, a few clients queue up as thousands do with the default."""
    return (str(random.choice((1, 2, 8, 64))),)


def _step_time(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    return (str(random.choice((50, 500, 3_000))),)


def _interruption(random: Random, _: Sequence[str], __: Sequence[str]) -> Words:
    procedure = random.choice([name for name in PROCEDURES if name not in ("import", "forward")])
    step = random.randint(1, PROCEDURES[procedure])
    return ("any", procedure, str(step), random.choice(_INTERRUPTIONS))


def _breakage(random: Random, gateways: Sequence[str], _: Sequence[str]) -> Words:
    names = random.choice(([random.choice(gateways)], _some(random, gateways), gateways))
    return (",".join(names), random.choice(list(CHECKS)))


def _flapping(random: Random, gateways: Sequence[str], clients: Sequence[str]) -> Words:
    return (*_breakage(random, gateways, clients), str(random.choice((100, 600, 1_500))))


# Injecting faults.

_REFUSABLE: Mapping[str, Operation] = MappingProxyType(
    {
        "add": Operation.ADD_SAS,
        "numbers": Operation.SET_NUMBERS,
        "limits": Operation.SET_PACKET_LIMITS,
        "block": Operation.BLOCK_OUTBOUND,
    }
)


def _until_restart(
    breaks: Callable[[Faults, str], None], repairs: Callable[[Faults, str], None]
) -> Callable[[Scene, Words, int], None]:
    def inflict_it(scene: Scene, words: Words, lasts_ns: int) -> None:
        (name,) = words
        if name in scene.schedule.nodes:
            breaks(scene.faults, name)
            scene.cluster.clock.after(lasts_ns, lambda: repairs(scene.faults, name))

    return inflict_it


def _with_store_fault(stops: Callable[[Scene, Words, int], None]) -> Callable[[Scene, Words, int], None]:
    """Wrap a stop of gossipsa, so that a `StoreFault` may follow the gateway's name."""

    def inflict_it(scene: Scene, words: Words, lasts_ns: int) -> None:
        name, *others = words
        for how in map(StoreFault, others if name in scene.schedule.nodes else ()):
            scene.faults.spoil_store(name, how)
        stops(scene, (name,), lasts_ns)

    return inflict_it


def _for_a_node(
    done: Callable[[Faults, str, Words, int], None],
) -> Callable[[Scene, Words, int], None]:
    """Wrap a fault of one node, so that it is skipped if the cluster has no such node."""

    def inflict_it(scene: Scene, words: Words, lasts_ns: int) -> None:
        name, *others = words
        if name in scene.schedule.nodes:
            done(scene.faults, name, tuple(others), lasts_ns)

    return inflict_it


def _names(scene: Scene, text: str) -> list[str]:
    return [name for name in text.split(",") if name in scene.schedule.nodes]


def _traffic(text: str) -> frozenset[Traffic]:
    return ALL_TRAFFIC if text == "all" else frozenset(Traffic(word) for word in text.split(","))


def _divide(scene: Scene, words: Words, lasts_ns: int) -> None:
    sides = [_names(scene, side) for side in words[0].split("|")]
    cuts = scene.faults.partition(*sides)
    scene.cluster.clock.after(lasts_ns, lambda: scene.faults.repair(cuts))


def _cut_one_way(scene: Scene, words: Words, lasts_ns: int) -> None:
    sources, destinations, traffic = words
    cuts = scene.faults.partition_one_way(
        _names(scene, sources), _names(scene, destinations), _traffic(traffic)
    )
    scene.cluster.clock.after(lasts_ns, lambda: scene.faults.repair(cuts))


def _cut_gateway_off(scene: Scene, words: Words, lasts_ns: int) -> None:
    name, traffic = words
    if name not in scene.schedule.nodes:
        return
    others = [other for other in scene.cluster.hosts if other != name]
    cuts = [
        *scene.faults.partition_one_way([name], others, _traffic(traffic)),
        *scene.faults.partition_one_way(others, [name], _traffic(traffic)),
    ]
    scene.cluster.clock.after(lasts_ns, lambda: scene.faults.repair(cuts))


def _unplug(scene: Scene, words: Words, lasts_ns: int) -> None:
    (name,) = words
    if name in scene.schedule.nodes:
        cuts = scene.faults.partition([name], {*scene.schedule.nodes, ROUTER} - {name})
        scene.cluster.clock.after(lasts_ns, lambda: scene.faults.repair(cuts))


def _reboot_switch(scene: Scene, words: Words, lasts_ns: int) -> None:
    """Take the carrier from all gateways, or from the named ones. Their tracked link check fails too."""
    for name in _names(scene, *words) if words else scene.cluster.hosts:
        _unplug(scene, (name,), lasts_ns)
        if lasts_ns > _LINK_CHECK_LAG_NS:
            fail = partial(scene.faults.break_check, name, "link", lasts_ns - _LINK_CHECK_LAG_NS)
            scene.cluster.clock.after(_LINK_CHECK_LAG_NS, fail)


def _lull(lull: Lull, faults: Faults, name: str, words: Words, lasts_ns: int) -> None:
    if words not in ((), ("rebind",)) or not lasts_ns:
        raise ValueError("it takes a client, optionally the word rebind, and a duration")
    faults.lull(name, lull, lasts_ns)
    if words:
        faults.rebind(name)


def _change_weather(scene: Scene, words: Words, lasts_ns: int) -> None:
    values = {name: int(value) for name, value in (word.split("=") for word in words)}
    scene.faults.weather(
        Weather(
            loss=values.get("loss", 0) / 100,
            duplication=values.get("double", 0) / 100,
            lateness=values.get("late", 0) / 100,
            late_ns=values.get("late_ms", 80) * MILLISECOND_NS,
            corruption=values.get("corrupt", 0) / 100,
        )
    )
    scene.cluster.clock.after(lasts_ns, lambda: scene.faults.weather(Weather()))


def _reconnect(scene: Scene, words: Words, _: int) -> None:
    client, gateway = words
    if {client, gateway} <= scene.schedule.nodes:
        scene.faults.reconnect(client, gateway)


def _lose(scene: Scene, words: Words, _: int) -> None:
    direction, client, number = words
    if direction not in ("to", "from") or int(number) < 1:
        raise ValueError("it takes 'to' or 'from', a client, and which of its next IKE messages is lost")
    scene.cluster.network.single_losses[direction, client] = int(number)


def _set_for(flag: str, scene: Scene, words: Words, lasts_ns: int) -> None:
    cluster = scene.cluster

    def set_to(value: bool) -> None:
        cluster.disturbed_ns = cluster.clock.now_ns
        for host in filter(None, map(cluster.hosts.get, words)):
            setattr(host, flag, value)
            host.note(f"{flag} {value}")
            cluster.observe(FaultInjected(fault=flag, node=host.name))

    set_to(True)
    cluster.clock.after(lasts_ns, partial(set_to, False))


def _remove_nftables(scene: Scene, words: Words, _: int) -> None:
    for name in words:
        if name in scene.cluster.hosts:
            scene.cluster.hosts[name].has_nftables = False


def _remove_stores(scene: Scene, _: Words, __: int) -> None:
    for host in scene.cluster.hosts.values():
        host.has_restart_store = False


def _omit_unknown_keys(scene: Scene, _: Words, __: int) -> None:
    for host in scene.cluster.hosts.values():
        host.reports_unknown_keys = False


def _nothing_at_its_time(_: Scene, __: Words, ___: int) -> None:
    """Do nothing. Such an entry configures the cluster before it starts."""


def failback_after_ns(schedule: Schedule) -> int:
    """Return the failback delay that the first `return` entry sets; 0 for no failback.

    Raises:
        ScheduleError: the argument is not a valid number of milliseconds.
    """
    fault = next((fault for fault in schedule.faults if fault.kind == "return"), None)
    if fault is None:
        return 0
    text = " ".join(fault.arguments)
    if not text.isdecimal() or not _RETURN_MIN_MS <= int(text) <= _RETURN_MAX_MS:
        raise ScheduleError(f"return takes {_RETURN_MIN_MS} to {_RETURN_MAX_MS} ms, not {text!r}")
    return int(text) * MILLISECOND_NS


def draw_deferral(random: Random, within_ms: int) -> list[Fault]:
    """Draw a `defer` entry, and perhaps a fault that interrupts one of the deferred imports."""
    return [draw_fault(random, "defer", 0, (), ()), *_perhaps_interrupt(random, "import", within_ms)]


def draw_forwarding(random: Random, within_ms: int) -> list[Fault]:
    """Draw a `forward` entry, and perhaps a fault that interrupts the start of a client's traffic."""
    return [draw_fault(random, "forward", 0, (), ()), *_perhaps_interrupt(random, "forward", within_ms)]


def _perhaps_interrupt(random: Random, procedure: str, within_ms: int) -> list[Fault]:
    if random.random() >= 0.5:
        return []
    step = random.randint(1, PROCEDURES[procedure])
    words = ("any", procedure, str(step), random.choice(_INTERRUPTIONS))
    return [Fault(random.randrange(within_ms), "interrupt", words, random.randrange(100, 4_000))]


def forwarding_slots(schedule: Schedule) -> int:
    """Return the number of installation slots that the first `forward` entry sets; 0 without such an entry.

    Raises:
        ScheduleError: the argument is not a positive number.
    """
    return _positive_argument(schedule, "forward", "slots")


def import_delay_max_ns(schedule: Schedule) -> int:
    """Return the longest delay of an import that the first `defer` entry sets; 0 without such an entry.

    Raises:
        ScheduleError: the argument is not a positive number of milliseconds.
    """
    return _positive_argument(schedule, "defer", "ms") * MILLISECOND_NS


def _positive_argument(schedule: Schedule, kind: str, unit: str) -> int:
    text = next((" ".join(fault.arguments) for fault in schedule.faults if fault.kind == kind), None)
    if text == _OFF:
        return 0
    if text is not None and not (text.isdecimal() and int(text)):
        raise ScheduleError(f"{kind} takes a positive number of {unit} or {_OFF!r}, not {text!r}")
    return int(text or 0)


def shares_lanes(schedule: Schedule) -> bool:
    """Return whether the schedule has a `share` entry, which enables rule R11."""
    return any(fault.kind == "share" and fault.arguments != (_OFF,) for fault in schedule.faults)


def arms(schedule: Schedule) -> bool:
    """Return whether the schedule has an `arm` entry, which enables rule R12 beside a `defer` entry."""
    return any(fault.kind == "arm" and fault.arguments != (_OFF,) for fault in schedule.faults)


def has_short_timers(schedule: Schedule) -> bool:
    """Return whether the `timers` entry shortens the daemon's timers. Raises ScheduleError."""
    text = next((" ".join(fault.arguments) for fault in schedule.faults if fault.kind == "timers"), "daemon")
    if text not in ("daemon", "short"):
        raise ScheduleError(f"timers takes 'daemon' or 'short', not {text!r}")
    return text == "short"


def as_shipped(schedule: Schedule) -> Schedule:
    """Add the daemon's behaviour for every option that the schedule does not set."""
    named = {fault.kind for fault in schedule.faults}
    missing = (entry for entry in _SHIPPED if entry.kind not in named)
    return Schedule(schedule.gateways, schedule.clients, (*schedule.faults, *missing))


def quirks_of(schedule: Schedule) -> tuple[tuple[str, Quirk], ...]:
    """Return the client and the quirk of each `quirk` entry. Raises ScheduleError."""
    entries = [fault.arguments for fault in schedule.faults if fault.kind == "quirk"]
    try:
        return tuple((client, Quirk(quirk)) for client, quirk in entries)
    except ValueError:
        raise ScheduleError(f"quirk takes a client and one of {', '.join(Quirk)}") from None


def has_service_addresses(schedule: Schedule) -> bool:
    """Return whether the schedule has a `service` entry, which enables service addresses."""
    return any(fault.kind == "service" for fault in schedule.faults)


def forwards_early(schedule: Schedule) -> bool:
    """Return whether the `service` entry names a method to which rule R10 applies. Raises ScheduleError."""
    return _service(schedule) == "lan"


def has_sites(schedule: Schedule) -> bool:
    """Return whether the `service` entry asks for two data centres. Raises ScheduleError."""
    return _service(schedule) == "sites"


def _service(schedule: Schedule) -> str:
    text = next((" ".join(fault.arguments) for fault in schedule.faults if fault.kind == "service"), "route")
    if text not in ("lan", "route", "sites"):
        raise ScheduleError(f"service takes 'lan', 'route' or 'sites', not {text!r}")
    return text


def _slow_routers(scene: Scene, words: Words, _: int) -> None:
    (delay_ms,) = words
    if not isinstance(scene.cluster, SitesCluster):
        raise ValueError("it needs the entry `0 service sites`")
    scene.cluster.convergence_ns = int(delay_ms) * MILLISECOND_NS


def copies_beside_tickets(schedule: Schedule) -> int | None:
    """Return the number of replicas that the `tickets` entry sets; None without such an entry.

    Raises:
        ScheduleError: the number is not supported.
    """
    fault = next((fault for fault in schedule.faults if fault.kind == "tickets"), None)
    if fault is None:
        return None
    text = " ".join(fault.arguments)
    if text not in _COPIES_BESIDE_TICKETS:
        raise ScheduleError(f"tickets takes {' or '.join(_COPIES_BESIDE_TICKETS)} copies, not {text!r}")
    return int(text)


def _change_neighbours(
    done: Callable[[ServiceCluster, str, Words, int], None],
) -> Callable[[Scene, Words, int], None]:
    """Wrap a fault of a gateway's service address, so that it is skipped if there is none."""

    def inflict_it(scene: Scene, words: Words, lasts_ns: int) -> None:
        name, *others = words
        if isinstance(scene.cluster, ServiceCluster) and name in scene.cluster.hosts:
            done(scene.cluster, name, tuple(others), lasts_ns)

    return inflict_it


def _deny(cluster: ServiceCluster, name: str, _: Words, lasts_ns: int) -> None:
    host = cluster.hosts[name]
    host.denies = True

    def allow() -> None:
        host.denies = False

    cluster.clock.after(lasts_ns, allow)


def _drain(scene: Scene, words: Words, lasts_ns: int) -> None:
    (name,) = words
    if name in scene.schedule.nodes:
        scene.faults.drain(name)
        scene.cluster.clock.after(lasts_ns, lambda: scene.faults.undrain(name))


def has_tracking(schedule: Schedule) -> bool:
    """True if the gateways track checks, because the schedule makes some fail."""
    return any(fault.kind in ("break", "flap", "switch") for fault in schedule.faults)


def _break(scene: Scene, words: Words, lasts_ns: int) -> None:
    gateways, check = words
    if check not in CHECKS:
        raise ValueError(f"the check must be one of {', '.join(CHECKS)}")
    for name in _names(scene, gateways):
        scene.faults.break_check(name, check, lasts_ns)


def _flap(scene: Scene, words: Words, lasts_ns: int) -> None:
    """Break and repair a check in turns, each for the given time."""
    turn_ns = int(words[2]) * MILLISECOND_NS
    _break(scene, words[:2], min(turn_ns, lasts_ns))
    for start_ns in range(2 * turn_ns, lasts_ns, 2 * turn_ns):
        again = partial(_break, scene, words[:2], min(turn_ns, lasts_ns - start_ns))
        scene.cluster.clock.after(start_ns, again)


def _refuse(faults: Faults, name: str, words: Words, _: int) -> None:
    operation, error, requests = words
    faults.refuse(name, _REFUSABLE[operation], getattr(errno, error), int(requests))


def _interrupt(scene: Scene, words: Words, lasts_ns: int) -> None:
    """Arm a fault. Its duration counts from the moment at which it strikes."""
    gateways, procedure, step, kind = words
    if procedure not in PROCEDURES:
        raise ValueError(f"the procedure must be one of {', '.join(PROCEDURES)}")
    if kind not in _INTERRUPTIONS:
        raise ValueError(f"the fault must be one of {', '.join(_INTERRUPTIONS)}")

    def strike(gateway: str) -> None:
        remaining_ns = max(0, healed_ns - scene.cluster.clock.now_ns)
        KINDS[kind].inflict(scene, (gateway,), min(lasts_ns, remaining_ns))

    healed_ns = SECOND_NS + WARM_UP_NS + scene.schedule.healed_ms * MILLISECOND_NS
    scene.faults.interrupt(
        scene.cluster.hosts if gateways == "any" else _names(scene, gateways),
        Interruption(procedure=procedure, step=int(step), strike=None if kind == "fail" else strike),
    )


def _terminate(faults: Faults, name: str, words: Words, _: int) -> None:
    if words[:1] not in ((), ("gently",), ("force",)) or words[1:] not in ((), (EVERYWHERE,)):
        raise ValueError(f"it takes a client, optionally 'gently' or 'force', and then '{EVERYWHERE}'")
    faults.terminate(name, *words[:1], is_everywhere=EVERYWHERE in words)


def _end_before_step(scene: Scene, words: Words, _: int) -> None:
    """Arm an end of a session for the first procedure, on any gateway, that reaches the step."""
    procedure, step, kind, *arguments = words
    if procedure not in PROCEDURES or kind not in END_KINDS:
        raise ValueError(f"it takes a procedure, a step, and an entry of {', '.join(END_KINDS)}")
    end = Fault(0, kind, tuple(arguments))
    scene.faults.interrupt(
        scene.cluster.hosts,
        Interruption(procedure=procedure, step=int(step), strike=lambda _: inflict(scene, end)),
    )


def _slow_steps(scene: Scene, words: Words, lasts_ns: int) -> None:
    (step_max_us,) = words
    scene.faults.slow_steps(int(step_max_us) * MICROSECOND_NS, lasts_ns)


KINDS: Mapping[str, FaultKind] = MappingProxyType(
    {
        "crash": FaultKind(
            weight=6,
            lasts_ms=(500, 9_000),
            draw=_gateway,
            inflict=_until_restart(Faults.crash_host, Faults.restart_host),
        ),
        "kill": FaultKind(
            weight=4,
            lasts_ms=(100, 5_000),
            draw=_gateway,
            inflict=_with_store_fault(_until_restart(Faults.kill_gossipsa, Faults.start_gossipsa)),
        ),
        "charon": FaultKind(
            weight=2,
            lasts_ms=(100, 4_000),
            draw=_gateway,
            inflict=_until_restart(Faults.kill_ike_daemon, Faults.start_ike_daemon),
        ),
        "leave": FaultKind(
            weight=2,
            lasts_ms=(800, 6_000),
            draw=_gateway,
            inflict=_with_store_fault(
                _for_a_node(lambda faults, name, _, lasts_ns: faults.leave(name, lasts_ns))
            ),
        ),
        "drain": FaultKind(weight=2, lasts_ms=(500, 9_000), draw=_gateway, inflict=_drain),
        "return": FaultKind(weight=1, lasts_ms=None, draw=_return, inflict=_nothing_at_its_time),
        "pause": FaultKind(
            weight=2,
            lasts_ms=(50, 6_000),
            draw=_gateway,
            inflict=_for_a_node(lambda faults, name, _, lasts_ns: faults.pause_host(name, lasts_ns)),
        ),
        "suspend": FaultKind(
            weight=2,
            lasts_ms=(50, 6_000),
            draw=_gateway,
            inflict=_for_a_node(
                lambda faults, name, _, lasts_ns: faults.pause_host(name, lasts_ns, clock_stands=True)
            ),
        ),
        "stall": FaultKind(
            weight=2,
            lasts_ms=(50, 5_000),
            draw=_gateway,
            inflict=_for_a_node(lambda faults, name, _, lasts_ns: faults.pause_gossipsa(name, lasts_ns)),
        ),
        "slow": FaultKind(
            weight=2,
            lasts_ms=(500, 6_000),
            draw=_slow,
            inflict=_for_a_node(
                lambda faults, name, words, lasts_ns: faults.slow_gossipsa(
                    name, int(words[0]) * MILLISECOND_NS, lasts_ns
                )
            ),
        ),
        "jump": FaultKind(
            weight=1,
            lasts_ms=None,
            draw=_jump,
            inflict=_for_a_node(
                lambda faults, name, words, _: faults.jump_clock(name, int(words[0]) * MILLISECOND_NS)
            ),
        ),
        "drift": FaultKind(
            weight=1,
            lasts_ms=None,
            draw=_drift,
            inflict=_for_a_node(lambda faults, name, words, _: faults.drift_clock(name, int(words[0]))),
        ),
        "divide": FaultKind(weight=3, lasts_ms=(300, 8_000), draw=_halves, inflict=_divide),
        "oneway": FaultKind(weight=3, lasts_ms=(300, 8_000), draw=_one_way, inflict=_cut_one_way),
        "cutoff": FaultKind(weight=3, lasts_ms=(300, 8_000), draw=_cut_off, inflict=_cut_gateway_off),
        "weather": FaultKind(weight=3, lasts_ms=(1_000, 9_000), draw=_weather, inflict=_change_weather),
        "refuse": FaultKind(weight=2, lasts_ms=None, draw=_refusal, inflict=_for_a_node(_refuse)),
        "flush": FaultKind(
            weight=0,
            lasts_ms=None,
            draw=lambda random, gateways, _: (random.choice(gateways), random.choice(("all", "in", "out"))),
            inflict=_for_a_node(lambda faults, name, words, _: faults.flush_sas(name, *words)),
        ),
        "roam": FaultKind(
            weight=2,
            lasts_ms=None,
            draw=_client,
            inflict=_for_a_node(
                lambda faults, name, words, _: faults.roam(name, behind_nat=_BEHIND_NAT[words])
            ),
        ),
        "rekey": FaultKind(
            weight=3,
            lasts_ms=None,
            draw=_rekey,
            inflict=_for_a_node(lambda faults, name, words, _: faults.rekey(name, ike=words[0] == "ike")),
        ),
        "burst": FaultKind(
            weight=4,
            lasts_ms=None,
            draw=_burst,
            inflict=_for_a_node(lambda faults, name, words, _: faults.burst(name, int(words[0]))),
        ),
        "replay": FaultKind(
            weight=2,
            lasts_ms=None,
            draw=_client,
            inflict=_for_a_node(lambda faults, name, _, __: faults.replay_traffic(name)),
        ),
        "reconnect": FaultKind(weight=1, lasts_ms=None, draw=_reconnection, inflict=_reconnect),
        # Drawn from a random stream of their own, by `draw_schedule`.
        "steps": FaultKind(weight=0, lasts_ms=(8_000, 13_000), draw=_step_time, inflict=_slow_steps),
        "interrupt": FaultKind(weight=0, lasts_ms=(100, 4_000), draw=_interruption, inflict=_interrupt),
        "hang": FaultKind(
            weight=0,
            lasts_ms=(100, 4_000),
            draw=_gateway,
            inflict=_for_a_node(lambda faults, name, _, lasts_ns: faults.stall_ike_daemon(name, lasts_ns)),
        ),
        "defer": FaultKind(weight=0, lasts_ms=None, draw=_import_delay, inflict=_nothing_at_its_time),
        "share": FaultKind(weight=0, lasts_ms=None, draw=lambda *_: (), inflict=_nothing_at_its_time),
        "arm": FaultKind(weight=0, lasts_ms=None, draw=lambda *_: (), inflict=_nothing_at_its_time),
        "noreport": FaultKind(weight=0, lasts_ms=None, draw=lambda *_: (), inflict=_omit_unknown_keys),
        "nostore": FaultKind(weight=0, lasts_ms=None, draw=lambda *_: (), inflict=_remove_stores),
        "nofilter": FaultKind(weight=0, lasts_ms=None, draw=_gateway, inflict=_remove_nftables),
        "quirk": FaultKind(weight=0, lasts_ms=None, draw=_quirk, inflict=_nothing_at_its_time),
        "timers": FaultKind(
            weight=0, lasts_ms=None, draw=lambda *_: ("short",), inflict=_nothing_at_its_time
        ),
        "switch": FaultKind(weight=0, lasts_ms=(300, 12_000), draw=lambda *_: (), inflict=_reboot_switch),
        **{
            lull.value: FaultKind(
                weight=0, lasts_ms=(1_000, 25_000), draw=_client, inflict=_for_a_node(partial(_lull, lull))
            )
            for lull in Lull
        },
        "lose": FaultKind(weight=0, lasts_ms=None, draw=_single_loss, inflict=_lose),
        "corrupt": FaultKind(
            weight=0,
            lasts_ms=None,
            draw=lambda random, _, clients: (random.choice(clients), random.choice(tuple(CORRUPTIONS))),
            inflict=lambda scene, words, _: corrupt(scene.cluster, *words),
        ),
        **{
            kind: FaultKind(
                weight=0, lasts_ms=(5_000, 45_000), draw=_gateway, inflict=partial(_set_for, flag)
            )
            for kind, flag in _HOST_FLAGS.items()
        },
        "rebind": FaultKind(
            weight=0,
            lasts_ms=None,
            draw=_client,
            inflict=_for_a_node(lambda faults, name, _, __: faults.rebind(name)),
        ),
        "ask": FaultKind(
            weight=0,
            lasts_ms=None,
            draw=_client,
            inflict=_for_a_node(lambda faults, name, words, _: faults.ask(name, *words[:1])),
        ),
        # Drawn from a random stream of their own, by sim/faults/ends.py.
        "before": FaultKind(weight=0, lasts_ms=None, draw=draw_end_before_step, inflict=_end_before_step),
        "quit": FaultKind(
            weight=0,
            lasts_ms=None,
            draw=_client,
            inflict=_for_a_node(lambda faults, name, _, __: faults.quit(name)),
        ),
        "terminate": FaultKind(weight=0, lasts_ms=None, draw=_client, inflict=_for_a_node(_terminate)),
        "disconnect": FaultKind(
            weight=0,
            lasts_ms=None,
            draw=lambda *choices: (*_client(*choices), *_gateway(*choices)),
            inflict=_for_a_node(lambda faults, name, words, _: faults.disconnect(name, words[0])),
        ),
        # Drawn only by sim/tracking/campaign.py.
        "break": FaultKind(weight=0, lasts_ms=(100, 9_000), draw=_breakage, inflict=_break),
        "flap": FaultKind(weight=0, lasts_ms=(2_000, 9_000), draw=_flapping, inflict=_flap),
        # In schedules that have this fault, all gateways check their uplinks.
        "unplug": FaultKind(weight=0, lasts_ms=(300, 9_000), draw=_gateway, inflict=_unplug),
        # Drawn only by sim/tickets/campaign.py.
        "tickets": FaultKind(weight=0, lasts_ms=None, draw=lambda *_: ("0",), inflict=_nothing_at_its_time),
        # Drawn only by sim/addresses/campaign.py.
        "service": FaultKind(weight=0, lasts_ms=None, draw=lambda *_: ("lan",), inflict=_nothing_at_its_time),
        "converge": FaultKind(weight=0, lasts_ms=None, draw=_convergence, inflict=_slow_routers),
        "forward": FaultKind(weight=0, lasts_ms=None, draw=_slots, inflict=_nothing_at_its_time),
        "linger": FaultKind(
            weight=0,
            lasts_ms=(500, 6_000),
            draw=_gateway,
            inflict=_change_neighbours(
                lambda cluster, name, _, lasts_ns: cluster.keep_neighbours(name, lasts_ns)
            ),
        ),
        "waver": FaultKind(
            weight=0,
            lasts_ms=(500, 6_000),
            draw=_wavering,
            inflict=_change_neighbours(
                lambda cluster, name, words, lasts_ns: cluster.waver(
                    name, int(words[0]) * MILLISECOND_NS, lasts_ns
                )
            ),
        ),
        "deny": FaultKind(weight=0, lasts_ms=(500, 9_000), draw=_gateway, inflict=_change_neighbours(_deny)),
    }
)
