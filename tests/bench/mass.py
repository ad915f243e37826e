"""The `mass` table: a pair with thousands of clients, beside the kernel, charon and plain strongSwan."""

from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from statistics import median_low

from rich.table import Table

from tests.bench.failover import run_once
from tests.lab.kernel import JobTimeoutError
from tests.lab.scenarios.mass import FAULTS, Findings
from tests.releases.earlier_release import FOURTH

SIZES = (1_000, 4_000)
Run = Callable[[str], Findings]


def mass_table(results: Path, clients: int) -> Iterator[Table]:
    """Raises KernelUnavailableError, or RuntimeError after the table if a scenario or a client failed."""
    failures = []

    @cache
    def run(name: str) -> Findings:
        found = run_once(f"mass_{name}", clients, results / f"mass_{name}-{clients}")
        if faults := {key: found[key] for key in FAULTS if found.get(key)}:
            failures.append(f"mass_{name} found {faults}")
        return found

    FOURTH.source()
    table = Table(
        "", "gossipsa", "compared with", "", "ratio", title=f"{clients:,} clients on one emulated processor"
    )
    failovers = (partial(_failover_rows, name) for name in ("power_cut", "reboot", "redirect"))
    for rows in (*failovers, _mesh_rows, _day_rows, _esp_rows):
        try:
            for what, own, *other in rows(run, clients):
                compared = (other[0], f"{other[1]:.3g}", f"{own / other[1]:.2f}") if other else ()
                table.add_row(what, f"{own:.3g}", *compared)
        except (RuntimeError, JobTimeoutError) as error:
            failures.append(str(error))
    yield table
    if failures:
        raise RuntimeError(f"with {clients} clients, {'; '.join(failures)}")


def _failover_rows(name: str, run: Run, clients: int) -> Iterator[tuple]:
    floors, found, label = run("floors"), run(name), name.replace("_", " ")
    yield f"{label}: outage, s", found["outage_s"]
    if name == "reboot":
        yield "  drain, s", found["drained_s"]
    else:
        yield "  traffic after detection, s", found["traffic_s"], "kernel alone", floors["kernel_s"]
        yield "  longest second pause, s", found["pauses_s"][-1]
    yield "  all in charon, s", found["in_charon_s"], "charon alone", floors["charon_s"]
    yield "  longest wait for an IKE response, s", found["longest_wait_s"]
    cost_ms = 1e3 * found["taking_over"]["gossipsa of b"] / clients
    unit_ms = 1e3 * found["connecting"]["charon of a"] / clients
    yield "  gossipsa's CPU a client until then, ms", cost_ms, "charon connects it", unit_ms
    ordinary_s = found["whole_s"] * found["ordinary"]["gossipsa of a"] / found["ordinary"]["elapsed"]
    whole_ms = 1e3 * (found["whole_cpu_s"] - ordinary_s) / clients
    yield "  all rekeyed where due, and protected, s", found["whole_s"]
    yield "  the same CPU until then, less an ordinary day", whole_ms, "charon connects it", unit_ms
    yield "  longest stall while they connected, s", found["stall_s"]
    yield "  charon's timers a client", found["timers_a_client"]


def _mesh_rows(run: Run, clients: int) -> Iterator[tuple]:
    mesh = run("mesh")
    yield "four active gateways, power cut: outage, s", mesh["outage_s"]
    yield "  in charon and protected, s", mesh["protected_s"]
    yield "  longest wait for an IKE response, s", mesh["longest_wait_s"]


def _day_rows(run: Run, clients: int) -> Iterator[tuple]:
    own, before, plain = map(run, ("day", "day_before", "day_plain"))
    for name, role in (("a", "owner"), ("b", "standby")):
        now, then = (
            100 * it["steady"][f"gossipsa of {name}"] / it["steady"]["elapsed"] for it in (own, before)
        )
        yield f"{role}: CPU, %", now, "version 0.4.0", then
        yield "  memory a client, kB", own["bytes"][name] / 1e3, "version 0.4.0", before["bytes"][name] / 1e3
        costs_ms = (1e3 * own["connecting"][it] / clients for it in (f"gossipsa of {name}", "charon of a"))
        yield "  CPU a connection until it is armed, ms", next(costs_ms), "charon", next(costs_ms)
    now, then = (clients / it["connecting"]["elapsed"] for it in (own, plain))
    yield "new connections a second, until armed", now, "plain strongSwan", then


def _esp_rows(run: Run, clients: int) -> Iterator[tuple]:
    for name, label in (("esp", "ESP"), ("esp_in_udp", "ESP in UDP")):
        _, now, then = median_low((now / then, now / 1e6, then / 1e6) for now, then in run(name)["rates"])
        yield f"{label}, Mbit/s of the median pair", now, "plain strongSwan", then
