"""What is done with all clients of a gateway at once, and what each of them costs then."""

import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from gossipsa.cli.common.asking import admin_socket
from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.bench.takeover import timed_gateway
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.crowd import Crowd
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_TIMEOUT_S = 900.0
_LOOK_S = 0.5
_NEVER_MS = 3_600_000
"""Until keys are replaced: that would be counted with the next step, and invented clients cannot do it."""
_KIND = ClientKind(has_large_pools=True, has_ike_rekeys=False)
"""Their records have no deadlines, so each IKE_SA would otherwise be rekeyed a minute after its import."""
_NO_LANE = re.compile(rb'"event":"no-lane".*"client":"(\w+)"')


def upkeep_1000(results: Path) -> dict[str, Any]:
    """Time a takeover of 1,000 invented clients, restarts of gossipsa and charon, a drain and the return."""
    return _keep_up(results, clients=1_000)


def upkeep_4000(results: Path) -> dict[str, Any]:
    """The same with 4,000: it needs `--timeout-s 900`."""
    return _keep_up(results, clients=4_000)


def upkeep_10000(results: Path) -> dict[str, Any]:
    """The same with 10,000: it needs `--timeout-s 3600`."""
    return _keep_up(results, clients=10_000)


def _cut_power(lab: Laboratory, name: str) -> None:
    lab.power_cut(name)


def _restart_gossipsa(lab: Laboratory, name: str) -> None:
    lab.nodes[name].kill()
    lab.nodes[name].start()


def _restart_charon(lab: Laboratory, name: str) -> None:
    lab.gateways[name].kill()
    lab.gateways[name].start()
    lab.gateways[name].wait_ready()


def _drain(lab: Laboratory, name: str) -> None:
    lab.nodes[name].command("drain", timeout_s=_TIMEOUT_S).check_returncode()


def _bring_home_back(lab: Laboratory, _: str) -> None:
    topology.mend(topology.GATEWAY["a"])
    lab.nodes["a"].start()


type Begin = Callable[[Laboratory, str], None]
_STEPS: tuple[tuple[str, Begin, str], ...] = (
    ("gateway dies", _cut_power, "client-activated"),
    ("gossipsa restarts", _restart_gossipsa, "client-adopted"),
    ("charon restarts", _restart_charon, "client-restored"),
    ("drain", _drain, "client-activated"),
    ("return", _bring_home_back, "client-activated"),
)
"""Each meets the gateway with the most clients, and has an event for each of them."""


def _keep_up(results: Path, *, clients: int) -> dict[str, Any]:
    with (
        Laboratory(results, clients=0, bystanders=0, kind=_KIND) as lab,
        Crowd(clients, of=topology.GATEWAY["a"]) as crowd,
    ):
        lab.start_gateways()
        lab.gateways["a"].kill()
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS, ike_daemon_absence_ms=10_000, return_after_ms=1_000)
        for name in "bc":
            lab.nodes[name].python = timed_gateway.PYTHON[2:]
            lab.nodes[name].replace()
        crowd.connect(lab.nodes["a"])
        steps = {}
        for what, begin, event in _STEPS:
            ((name, count),) = crowd.gateways().most_common(1)
            if what != "return":
                _await_copies(lab, name, count)
            steps[what] = _measure(lab, name, begin, event, count)
            lab.timeline.note("lab", f"{what}: {steps[what]}")
        return {
            "clients": clients,
            "steps": steps,
            "at_home": crowd.gateways()["a"],
            "without_lanes": _without_lanes(lab),
            "moves": crowd.moves(),
        }


def _await_copies(lab: Laboratory, name: str, count: int) -> None:
    copies = sum(node.running() for node in lab.nodes.values()) - 1
    admin = admin_socket(lab.nodes[name].configuration)
    wait_until(
        lambda: ask_daemon(admin, {"op": "summary"})["copies"].get(str(copies), 0) >= count,
        timeout_s=_TIMEOUT_S,
        what=f"copies of {count} clients",
        interval_s=_LOOK_S,
    )


def _kernel_only(lab: Laboratory, name: str) -> int:
    return int(ask_daemon(admin_socket(lab.nodes[name].configuration), {"op": "summary"})["kernel_only"])


def _without_lanes(lab: Laboratory) -> int:
    """Clients that stay where they are: after so many moves and restarts they would need new keys."""
    return len(set(_NO_LANE.findall(lab.nodes["a"].log.read_bytes())))


def _measure(lab: Laboratory, name: str, begin: Begin, event: str, count: int) -> dict[str, float]:
    """Processor time is that of the two real gateways."""

    def logged() -> int:
        return sum(node.count_logged(event) for node in lab.nodes.values()) + _without_lanes(lab)

    def pids() -> dict[str, int | None]:
        return {f"gossipsa of {name}": lab.nodes[name].pid, f"charon of {name}": lab.gateways[name].pid}

    wanted, began_ns = logged() + count, time.monotonic_ns()
    before_s, pids_before = lab.cpu_seconds(), pids()
    begin(lab, name)
    wait_until(lambda: logged() >= wanted, timeout_s=_TIMEOUT_S, what=f"{event} of all", interval_s=_LOOK_S)
    ended_ns, now_s = time.monotonic_ns(), lab.cpu_seconds()
    before_s |= {process: 0.0 for process, pid in pids().items() if pid != pids_before[process]}
    used_s = {
        f"{daemon}_s": sum(now_s[f"{daemon} of {each}"] - before_s[f"{daemon} of {each}"] for each in "bc")
        for daemon in ("gossipsa", "charon")
    }
    steps_ms = (
        timed_gateway.steps_ms(lab.nodes[each].log, since_ns=began_ns, until_ns=ended_ns) for each in "bc"
    )
    found = {
        "took_s": (ended_ns - began_ns) / 1e9,
        "held_up_ms": max(max(each, default=0) for each in steps_ms),
        **used_s,
    }
    wait_until(
        lambda: not any(_kernel_only(lab, each) for each in "bc"),
        timeout_s=_TIMEOUT_S,
        what="charon to have all clients",
        interval_s=_LOOK_S,
    )
    found["in_charon_s"] = (time.monotonic_ns() - began_ns) / 1e9
    return {"clients": count, **{figure: round(value, 2) for figure, value in found.items()}}
