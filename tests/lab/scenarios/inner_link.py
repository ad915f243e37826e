"""Gateways that track their inner link lose its carrier: first all of them, then gateway a alone."""

import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import PLAIN, ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_TRACK = f'[track]\ninterfaces = ["{topology.GATEWAY["a"].lan}"]\nup_delay_ms = 1000\n'
_BY_ADDRESS = ClientKind(service="lan", is_masqueraded=True)
_COMMON_S = 3.0
_WATCHED_S = 4.5
"""Ends before the new owners start to rekey."""
_TIMEOUT_S = 30.0


def inner_link_one(results: Path) -> dict[str, Any]:
    """One client, which is redirected."""
    return _inner_link(results, clients=1, kind=PLAIN)


def inner_link_fifty(results: Path) -> dict[str, Any]:
    """Fifty clients, which are redirected."""
    return _inner_link(results, clients=50, kind=PLAIN)


def inner_link_address_one(results: Path) -> dict[str, Any]:
    """One client behind NAT, which moves with its service address."""
    return _inner_link(results, clients=1, kind=_BY_ADDRESS)


def inner_link_address_fifty(results: Path) -> dict[str, Any]:
    """Fifty clients behind NAT, which move with their service address."""
    return _inner_link(results, clients=50, kind=_BY_ADDRESS)


def _inner_link(results: Path, *, clients: int, kind: ClientKind) -> dict[str, Any]:
    with Laboratory(results, clients=clients, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa(more=_TRACK)
        watched = WatchedClients(lab)

        common_ns = time.time_ns()
        _set_carriers(topology.GATEWAYS, "down")
        time.sleep(_COMMON_S)
        _set_carriers(topology.GATEWAYS, "up")
        wait_until(
            lambda: all(node.count_logged("track-recovered") for node in lab.nodes.values()),
            timeout_s=_TIMEOUT_S,
            what="all checks to recover",
        )
        time.sleep(1.0)
        common = _events(lab, common_ns)

        fault_ns = lab.timeline.set_origin("a", "inner link loses its carrier")
        _set_carriers([topology.GATEWAY["a"]], "down")
        time.sleep(_WATCHED_S)
        end_ns = time.time_ns()
        watched.stop()
        silences = watched.silences(fault_ns, end_ns)
        print(f"longest silence: {max(silences.values())} s")
        return {
            "common": common,
            "single": _events(lab, fault_ns),
            "silences_s": silences,
            "status": lab.nodes["a"].command("status", timeout_s=_TIMEOUT_S).stdout,
            "left_at_a": len(watched.held_by("a")["ike_sas"]),
            **watched.findings(fault_ns, end_ns),
        }


def _set_carriers(gateways: Sequence[topology.Gateway], state: str) -> None:
    """Set the server's end of inner links up or down. Its routes over them go and return with the link."""
    commands = [f"link set {topology.towards(gateway.name)} {state}" for gateway in gateways]
    if state == "up":
        commands += [command for gateway in gateways for command in topology.server_routes(gateway)]
    topology.change_server(commands)


def _events(lab: Laboratory, since_ns: int) -> dict[str, dict[str, int]]:
    return {
        name: dict(Counter(report.event for report in node.reports() if report.wall_ns >= since_ns))
        for name, node in lab.nodes.items()
    }
