"""The `mass` table: a pair with thousands of clients, beside the kernel, charon and plain strongSwan."""

from collections.abc import Callable, Collection, Iterator
from functools import cache, partial
from pathlib import Path
from statistics import median_low

from rich.table import Table

from tests.bench.failover import run_once
from tests.lab.clock import Clock, can_be_virtual
from tests.lab.kernel import JobTimeoutError
from tests.lab.mass.processors import cores_for
from tests.lab.scenarios.mass import FAULTS, Findings
from tests.releases.earlier_release import LATEST

SIZES = (10_000,)
LOGIN_MS = 7.0
"""The speed of the cores, as charon's CPU time for one login."""
ROWS = ("power_cut", "reboot", "redirect", "mesh", "overload", "day", "esp")
_SMALLER = 4_000
"""The most clients that are redirected, or that share one processor."""
_CALIBRATING = 1_000
_FIGURES = {"false_suspicions"}
"""A suspicion that is refuted in time is no alarm, and moves nothing. The table shows their number."""
_FIGURES_IN_OVERLOAD = {*_FIGURES, "not_drained"}
"""Overload may make a drain miss its time limit, but must cost no session."""
Run = Callable[..., Findings]


def mass_table(
    results: Path, clients: int, *, login_ms: float = LOGIN_MS, rows: Collection[str] = ROWS
) -> Iterator[Table]:
    """Raises KernelUnavailableError, or RuntimeError after the table if a scenario or a client failed."""
    failures, speed = [], _machines_login_ms(results) / login_ms

    @cache
    def run(name: str, size: int = clients, *, cores: int = cores_for(2)) -> Findings:
        figures = _FIGURES_IN_OVERLOAD if cores == 1 else _FIGURES
        kept, clock = results / f"mass_{name}-{size}-{cores}", _clock(speed * cores)
        found = run_once(f"mass_{name}", size, kept, clock=clock, cores=cores)
        if faults := {key: found[key] for key in FAULTS if found.get(key) and key not in figures}:
            failures.append(f"mass_{name} found {faults}")
        return found

    title = f"{clients:,} clients; each gossipsa and each charon has a core of its own"
    table = Table("", "gossipsa", "compared with", "", "ratio", title=title)
    makers = {name: partial(_failover_rows, name) for name in ("power_cut", "reboot", "redirect")}
    makers |= {"mesh": _mesh_rows, "overload": _overload_rows, "day": _day_rows, "esp": _esp_rows}
    for name in rows:
        try:
            for what, own, *other in makers[name](run, clients):
                compared = (other[0], f"{other[1]:.3g}", f"{own / other[1]:.2f}") if other else ()
                table.add_row(what, f"{own:.3g}", *compared)
        except (RuntimeError, JobTimeoutError) as error:
            failures.append(str(error))
    yield table
    if failures:
        raise RuntimeError(f"with {clients} clients, {'; '.join(failures)}")


def _clock(slowdown: float) -> Clock:
    """A virtual clock follows the lab's CPU time, so other load on the machine hardly matters."""
    return Clock(is_virtual=can_be_virtual(), slowdown=round(slowdown, 3))


def _machines_login_ms(results: Path) -> float:
    found = run_once("mass_day_plain", _CALIBRATING, results / "mass_calibration", clock=_clock(1))
    return _login_ms(found, _CALIBRATING)


def _login_ms(found: Findings, clients: int) -> float:
    return 1e3 * found["connecting"]["charon of a"] / clients


def _wait_rows(found: Findings, clients: int) -> Iterator[tuple]:
    yield "  wait for an IKE response: 99 %, s", found["wait_99_s"]
    yield "  the longest, s", found["longest_wait_s"]
    if "false_suspicions" in found:
        yield "  refuted suspicions", found["false_suspicions"]
    yield "  cores' speed: charon's CPU a login, ms", _login_ms(found, clients)
    yield "  cores used by the busiest process", found["busiest_process"]


def _failover_rows(name: str, run: Run, clients: int) -> Iterator[tuple]:
    label = name.replace("_", " ")
    if name == "redirect":
        clients = min(clients, _SMALLER)
        label = f"redirect of {clients:,}"
    found, floors = run(name, clients), run("floors", clients, cores=1)
    yield f"{label}: outage, s", found["outage_s"]
    if name == "reboot":
        yield "  drain, s", found["drained_s"]
    else:
        yield "  traffic after detection, s", found["traffic_s"], "kernel alone", floors["kernel_s"]
        yield "  longest second pause, s", found["pauses_s"][-1]
    yield "  all in charon, s", found["in_charon_s"], "charon alone", floors["charon_s"]
    yield from _wait_rows(found, clients)
    cost_ms = 1e3 * found["taking_over"]["gossipsa of b"] / clients
    unit_ms = _login_ms(found, clients)
    yield "  gossipsa's CPU a client until then, ms", cost_ms, "charon connects it", unit_ms
    ordinary_s = found["whole_s"] * found["ordinary"]["gossipsa of a"] / found["ordinary"]["elapsed"]
    whole_ms = 1e3 * (found["whole_cpu_s"] - ordinary_s) / clients
    yield "  all protected again, s", found["protected_s"]
    yield "  and rekeyed where due, s", found["whole_s"]
    yield "  the same CPU until then, less an ordinary day", whole_ms, "charon connects it", unit_ms
    yield "  longest stall while they connected, s", found["stall_s"]
    yield "  charon's timers a client", found["timers_a_client"]
    for day, what in (("ordinary", "before, on an ordinary day"), ("idle", "with all clients idle")):
        for gateway, role in (("a", "owner"), ("b", "standby")):
            yield (
                f"  {what}: {role}'s core, %",
                100 * found[day][f"gossipsa of {gateway}"] / found[day]["elapsed"],
            )
    yield "  longest time between readings of a busy client's counters, s", found["reading_gap_s"]
    yield "  gossipsa status, s", found["commands_s"]["status"]
    yield "  refuted suspicions while commands ran", found["suspicions_in_commands"]


def _mesh_rows(run: Run, clients: int) -> Iterator[tuple]:
    mesh = run("mesh", cores=cores_for(4))
    yield "four active gateways, power cut: outage, s", mesh["outage_s"]
    yield "  in charon and protected, s", mesh["protected_s"]
    yield from _wait_rows(mesh, clients // 4)


def _overload_rows(run: Run, clients: int) -> Iterator[tuple]:
    clients = min(clients, _SMALLER)
    found = run("reboot", clients, cores=1)
    yield f"reboot with {clients:,} and one core for everything: outage, s", found["outage_s"]
    yield "  left to the standby at the drain's time limit", found["not_drained"]
    yield from _wait_rows(found, clients)


def _day_rows(run: Run, clients: int) -> Iterator[tuple]:
    LATEST.source()
    own, before, plain = map(run, ("day", "day_before", "day_plain"))
    for name, role in (("a", "owner"), ("b", "standby")):
        now, then = (
            100 * it["steady"][f"gossipsa of {name}"] / it["steady"]["elapsed"] for it in (own, before)
        )
        yield f"{role}: CPU, %", now, "last release", then
        yield "  memory a client, kB", own["bytes"][name] / 1e3, "last release", before["bytes"][name] / 1e3
        costs_ms = (1e3 * own["connecting"][it] / clients for it in (f"gossipsa of {name}", "charon of a"))
        yield "  CPU a connection until it is armed, ms", next(costs_ms), "charon", next(costs_ms)
    now, then = (clients / it["connecting"]["elapsed"] for it in (own, plain))
    yield "new connections a second, until armed", now, "plain strongSwan", then


def _esp_rows(run: Run, clients: int) -> Iterator[tuple]:
    for name, label in (("esp", "ESP"), ("esp_in_udp", "ESP in UDP")):
        _, now, then = median_low(
            (now / then, now / 1e6, then / 1e6) for now, then in run(name, cores=1)["rates"]
        )
        yield f"{label}, Mbit/s of the median pair", now, "plain strongSwan", then
