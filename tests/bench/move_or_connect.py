"""Clients moved to another gateway, against the same clients connecting anew, in one lab run each."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.lab import systems, topology
from tests.lab.scenario_job import run_scenario

_SCENARIOS = {
    "bench_200": "shared secret",
    "bench_200_eap": "certificate, EAP",
    "bench_1000": "shared secret",
}
_TIMEOUT_S = 900.0


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveOrConnect:
    """What one run measured, in seconds."""

    clients: int
    credentials: str
    connect_s: float
    """From the first IKE_SA_INIT until the last CHILD_SA stood."""
    detect_s: float
    """From the power cut until the first gateway declared the dead one failed."""
    move_s: float
    """From there until the last client answered its new gateway."""
    charon_connecting_s: float
    """CPU time of the gateways' charons."""
    charon_moving_s: float
    """The same from the power cut until all clients had moved."""
    gossipsa_moving_s: float


def measure(results: Path) -> list[MoveOrConnect]:
    """Runs the scenarios; their findings and logs stay in `results`.

    Raises:
        KernelUnavailableError: no lab on this machine.
        RuntimeError: not every client moved.
    """
    return [_measure(scenario, results / scenario) for scenario in _SCENARIOS]


def _measure(scenario: str, results: Path) -> MoveOrConnect:
    done = run_scenario(scenario, system=systems.own(), results=results, timeout_s=_TIMEOUT_S)
    if done.exit_status != 0:
        raise RuntimeError(f"{scenario} ended with status {done.exit_status}: see {results}")
    findings = json.loads((results / f"{scenario}.json").read_text())
    if not findings["all_moved"] or findings["moved"] != findings["clients"] or findings["new_connections"]:
        raise RuntimeError(f"not every client was moved: see {results}")
    return MoveOrConnect(
        clients=findings["clients"],
        credentials=_SCENARIOS[scenario],
        connect_s=findings["connected_anew_s"],
        detect_s=findings["detected_s"],
        move_s=findings["moved_after_detection_s"],
        charon_connecting_s=_of_gateways("charon", findings["cpu_connecting_s"]),
        charon_moving_s=_of_gateways("charon", findings["cpu_s"]),
        gossipsa_moving_s=_of_gateways("gossipsa", findings["cpu_s"]),
    )


def _of_gateways(daemon: str, cpu_s: Mapping[str, float]) -> float:
    return sum(cpu_s.get(f"{daemon} of {gateway.name}", 0) for gateway in topology.GATEWAYS)
