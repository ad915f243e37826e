"""The `steering` tables: what one public address adds to a packet, and to a takeover."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

from rich.table import Table

from tests.bench.mass import _clock
from tests.lab import kernel, systems
from tests.lab.scenario_job import REPOSITORY, compile_sources, run_scenario
from tests.lab.scenarios.race import CLIENTS_VARIABLE

_CLIENTS = 4_000
_TIMEOUT_S = 1_800.0


def steering_tables(results: Path) -> Iterator[Table]:
    """Raises KernelUnavailableError, or RuntimeError if a job fails."""
    yield packets_table(results)
    yield takeover_table(results)


def packets_table(results: Path) -> Table:
    results.mkdir(parents=True, exist_ok=True)
    file = results / "steered-packets.json"
    compile_sources(systems.own())
    job = [sys.executable, "-m", "tests.bench.steered_packets", str(file)]
    done = kernel.run_job(job, results=results, directory=REPOSITORY, timeout_s=_TIMEOUT_S, clock=_clock(1))
    if done.exit_status:
        raise RuntimeError(done.console)
    found = json.loads(file.read_text())
    table = Table(
        *("cipher", "decrypting, ns", "steering adds, ns", "ratio", "three gateways against one"),
        title=f"CPU time for an inbound packet of 1,400 bytes, with 50,000 SPIs listed; {done.kernel} kernel",
        caption="No hardware can decrypt faster than the null cipher.",
    )
    for cipher in ("AES-GCM", "null"):
        plain, first, second = (found[f"{cipher} {each}"] for each in ("plain", "first hop", "second hop"))
        # Two packets in three arrive at another gateway than their owner.
        mean = (first + 2 * (found["passed on"] + second)) / 3
        table.add_row(
            cipher,
            f"{plain:.0f}",
            f"{mean - plain:.0f}",
            f"{mean / plain - 1:.2f}",
            f"{3 * plain / mean:.2f}",
        )
    return table


def takeover_table(results: Path, clients: int = _CLIENTS) -> Table:
    table = Table(
        "clients connect to", "CPU time, s", "ratio", title=f"Takeover of {clients:,} clients, both survivors"
    )
    times_s = []
    for address, scenario in (
        ("a service address", "unsteered_takeover"),
        ("the public address", "steered_takeover"),
    ):
        done = run_scenario(
            scenario,
            system=systems.own(),
            results=(kept := results / scenario),
            timeout_s=_TIMEOUT_S,
            environment={CLIENTS_VARIABLE: str(clients)},
            clock=_clock(4),
        )
        findings = {} if done.exit_status else json.loads((kept / f"{scenario}.json").read_text())
        if findings.get("unanswered", True):
            raise RuntimeError(f"not every client of {scenario} failed over: see {kept}")
        times_s.append(findings["cpu_s"])
        table.add_row(address, f"{times_s[-1]:.1f}", f"{times_s[-1] / times_s[0]:.2f}")
    return table
