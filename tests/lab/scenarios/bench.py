"""How long many clients take to connect anew, and how long to be moved: the same lab, the same run."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.capture import Capture
from tests.lab.client_kind import Authentication, ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.takeover_report import add_to_timeline, moves, new_connections, summary
from tests.lab.waiting import wait_until

_PINGS_A_SECOND = 400
"""Of all clients together: ten times as many would be all that one emulated CPU can do."""
_SETTLE_S = 3.0
_LOOK_S = 0.2
_TIMEOUT_S = 120.0


def bench_200(results: Path) -> dict[str, Any]:
    """Time 200 connections with shared secrets, then cut the power of their gateway and time the moves."""
    return _connect_and_move(results, clients=200)


def bench_200_no_routes(results: Path) -> dict[str, Any]:
    """The same with `install_routes = no` on the gateways."""
    return _connect_and_move(results, clients=200, installs_routes=False)


def bench_200_eap(results: Path) -> dict[str, Any]:
    """The same with a certificate at the gateway, and EAP-MSCHAPv2."""
    return _connect_and_move(results, clients=200, authentication=Authentication.EAP_MSCHAPV2)


def bench_1000(results: Path) -> dict[str, Any]:
    """The same with 1,000 clients and shared secrets."""
    return _connect_and_move(results, clients=1_000)


def _connect_and_move(
    results: Path,
    *,
    clients: int,
    authentication: Authentication = Authentication.SHARED_KEY,
    installs_routes: bool = True,
) -> dict[str, Any]:
    kind = ClientKind(authentication=authentication, installs_routes=installs_routes)
    with Laboratory(results, clients=clients, bystanders=1, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_bystanders()
        cpu_idle_s = lab.cpu_seconds()
        connected_s = lab.connect_clients()
        cpu_connecting_s = _used_since(cpu_idle_s, lab)
        lab.wait_replicated(copies=1)
        capture = Capture(topology.CLIENT.name, topology.CLIENT.wan, lab.scratch / "client.pcap")
        before = lab.client_statuses()
        pings = lab.ping_clients(interval_ms=1000 * clients // _PINGS_A_SECOND)
        time.sleep(_SETTLE_S)
        cpu_before_s = lab.cpu_seconds()
        fault_ns = lab.power_cut("a")
        # To ask the clients meanwhile would take the one processor away from what is measured.
        wait_until(
            lambda: sum(node.count_logged("client-activated") for node in lab.nodes.values()) >= clients,
            timeout_s=_TIMEOUT_S,
            what="the takers to serve all clients",
            interval_s=_LOOK_S,
        )
        cpu_moving_s = _used_since(cpu_before_s, lab)
        moved = lab.wait_until_moved(before, away_from="a", timeout_s=_TIMEOUT_S)
        lab.wait_until_receiving(list(before), timeout_s=_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()
        serving = lab.gateways_serving()
        logs = pings.stop()
        packets = capture.stop()
        all_moves = moves(packets, before=before, pings=logs, fault_ns=fault_ns, end_ns=end_ns)
        add_to_timeline(lab.timeline, all_moves)
        lab.add_daemon_events(lab.timeline, fault_ns, end_ns)
        print(lab.timeline.table())
        answers_s = [move.answer_s for move in all_moves if move.answer_s is not None]
        detected_s = lab.detection_s("a", fault_ns)
        return {
            "clients": clients,
            "connected_anew_s": connected_s,
            "all_moved": moved,
            "moved": len(answers_s),
            "last_answer_s": max(answers_s, default=None),
            "detected_s": detected_s,
            "cpu_connecting_s": cpu_connecting_s,
            "cpu_s": cpu_moving_s,
            "moved_after_detection_s": (
                None if detected_s is None or not answers_s else round(max(answers_s) - detected_s, 3)
            ),
            "serving": {name: list(serving.values()).count(name) for name in sorted(set(serving.values()))},
            **summary(all_moves),
            "new_connections": new_connections(packets, start_ns=fault_ns, end_ns=end_ns),
            "timeline": lab.timeline.rows(),
        }


def _used_since(before_s: dict[str, float], lab: Laboratory) -> dict[str, float]:
    """CPU time of each daemon that has run all the while."""
    now_s = lab.cpu_seconds()
    return {name: round(now_s[name] - used_s, 2) for name, used_s in before_s.items() if name in now_s}
