"""What else is done with all clients of a gateway at once, and what each of them costs then."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_TIMEOUT_S = 600.0
_LOOK_S = 0.2
_HOME = "a"


def upkeep_200(results: Path) -> dict[str, Any]:
    """Time a restart of gossipsa, one of charon, a drain and the return of 200 idle clients."""
    return _keep_up(results, clients=200)


def upkeep_1000(results: Path) -> dict[str, Any]:
    """The same with 1,000."""
    return _keep_up(results, clients=1_000)


def _restart_gossipsa(lab: Laboratory) -> None:
    lab.nodes[_HOME].kill()
    lab.nodes[_HOME].start()


def _restart_charon(lab: Laboratory) -> None:
    lab.gateways[_HOME].kill()
    lab.gateways[_HOME].start()
    lab.gateways[_HOME].wait_ready()


def _drain(lab: Laboratory) -> None:
    lab.nodes[_HOME].command("drain", timeout_s=_TIMEOUT_S).check_returncode()


def _undrain(lab: Laboratory) -> None:
    lab.nodes[_HOME].command("undrain", timeout_s=_TIMEOUT_S).check_returncode()


_STEPS: tuple[tuple[str, Callable[[Laboratory], None], str], ...] = (
    ("gossipsa restarts", _restart_gossipsa, "client-adopted"),
    ("charon restarts", _restart_charon, "client-restored"),
    ("drain", _drain, "client-activated"),
    ("return", _undrain, "client-activated"),
)
"""Each with the event that tells of one client."""


def _keep_up(results: Path, *, clients: int) -> dict[str, Any]:
    with Laboratory(results, clients=clients, bystanders=1) as lab:
        lab.start_gateways()
        # New keys would be counted with the next step.
        lab.start_gossipsa(return_after_ms=1_000, return_interval_ms=10, rekey_delay_ms=3_600_000)
        lab.connect_bystanders()
        lab.connect_clients()
        before = lab.client_statuses()
        steps = {}
        for what, begin, event in _STEPS:
            lab.wait_replicated(copies=1)
            steps[what] = _measure(lab, begin, event)
            lab.timeline.note("lab", f"{what}: {steps[what]}")
        serving = lab.gateways_serving()
        return {
            "clients": clients,
            "steps": steps,
            "at_home": sum(serving.get(name) == _HOME for name in before),
        }


def _measure(lab: Laboratory, begin: Callable[[Laboratory], None], event: str) -> dict[str, float]:
    def count() -> int:
        return sum(node.count_logged(event) for node in lab.nodes.values())

    def pids() -> dict[str, int | None]:
        home = {"gossipsa": lab.nodes[_HOME].pid, "charon": lab.gateways[_HOME].pid}
        return {f"{daemon} of {_HOME}": pid for daemon, pid in home.items()}

    wanted, began_s = count() + len(lab.clients), time.monotonic()
    before_s, pids_before = lab.cpu_seconds(), pids()
    begin(lab)
    wait_until(lambda: count() >= wanted, timeout_s=_TIMEOUT_S, what=f"{event} of all", interval_s=_LOOK_S)
    took_s, now_s = time.monotonic() - began_s, lab.cpu_seconds()
    before_s |= {name: 0.0 for name, pid in pids().items() if pid != pids_before[name]}
    used_s = {
        f"{daemon}_s": sum(
            now_s[f"{daemon} of {name}"] - before_s[f"{daemon} of {name}"] for name in lab.nodes
        )
        for daemon in ("gossipsa", "charon")
    }
    return {name: round(seconds, 2) for name, seconds in {"took_s": took_s, **used_s}.items()}
