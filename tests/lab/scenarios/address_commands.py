"""What an operator has to do with service addresses: a program that moves them, and `gossipsa addresses`."""

import json
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_TIMEOUT_S = 40.0
_SETTLE_S = 1.0
_ADDRESS = topology.GATEWAY["a"].service(4)


def address_by_command(results: Path) -> dict[str, Any]:
    """The example for a cloud moves an address after a power cut, though its API refuses once; then by plan.

    Two clients behind a NAT, one without MOBIKE.
    """
    kind = ClientKind(service="command", is_masqueraded=True, has_mobike=False)
    with Laboratory(results, clients=2, bystanders=1, kind=kind) as lab:
        cloud = lab.floating_ips
        assert cloud is not None
        lab.start_gateways()
        lab.start_gossipsa()
        wait_until(
            lambda: all(cloud.leads_to(each.service(4)) == each.name for each in topology.GATEWAYS),
            timeout_s=_TIMEOUT_S,
            what="each address to be assigned",
        )
        watched = WatchedClients(lab)
        cloud.api.refusals.append((429, "rate_limit_exceeded"))
        fault_ns = lab.power_cut("a")
        receiving = _receiving(lab, watched, since_ns=fault_ns)
        topology.remove_address(topology.GATEWAY["a"], _ADDRESS)
        (standby,) = lab.address_holders("a")
        assigned_to = cloud.leads_to(_ADDRESS)
        (third,) = set(topology.GATEWAY) - {"a", standby}
        lab.wait_replicated(copies=1, without=("a",))

        _addresses(lab, standby, "pin", _ADDRESS)
        listed = json.loads(_addresses(lab, third, "--json"))
        # A client whose rekey gossipsa misses is unprotected until the next one, and would stop the move.
        wait_until(lambda: _rekeyed(lab, standby, fault_ns) >= 2, timeout_s=_TIMEOUT_S, what="the rekeys")
        time.sleep(_SETTLE_S)
        lab.nodes[standby].replace()
        lab.wait_replicated(copies=1, without=("a",))
        after_restart = json.loads(_addresses(lab, standby, "--json"))
        rehearsed = _addresses(lab, standby, "rehearse", _ADDRESS)
        holders_after_rehearsal = lab.address_holders("a")
        moved_ns = time.time_ns()
        moved = _addresses(lab, standby, "move", _ADDRESS)
        receiving_again = _receiving(lab, watched, since_ns=moved_ns)
        end_ns = time.time_ns()

        watched.stop()
        silences, planned = watched.silences(fault_ns, moved_ns), watched.silences(moved_ns, end_ns)
        figures = (
            f"silence after a power cut: up to {max(silences.values())} s, by plan: {max(planned.values())} s"
        )
        print(figures)
        return {
            "figures": figures,
            "receiving": receiving,
            "receiving_again": receiving_again,
            "taker": standby,
            "third": third,
            "assigned_to": [assigned_to, cloud.leads_to(_ADDRESS)],
            "refusals_left": len(cloud.api.refusals),
            "listed": next(each for each in listed if each["address"] == _ADDRESS),
            "pinned_after_restart": [each["address"] for each in after_restart if each["pinned"]],
            "rehearsed": rehearsed,
            "holders_after_rehearsal": holders_after_rehearsal,
            "moved": moved,
            "holders": lab.address_holders("a"),
            "silences_s": silences,
            "planned_silences_s": planned,
            **watched.findings(fault_ns, end_ns),
        }


def address_at_boot(results: Path) -> dict[str, Any]:
    """A host boots and its gossipsa does not start: first nobody has its address, then another gateway."""
    gateway = topology.GATEWAY["a"]
    with Laboratory(results, clients=1, bystanders=1, kind=ClientKind(service="lan")) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.nodes["a"].stop()
        topology.remove_address(gateway, _ADDRESS)
        _addresses(lab, "a", "boot")
        holders_if_free = lab.address_holders("a")
        lab.connect_clients()
        connected = sorted(lab.client_statuses())

        lab.nodes["a"].start()
        wait_until(lambda: lab.nodes["a"].clients_with_copies(2) == 1, timeout_s=_TIMEOUT_S, what="copies")
        lab.power_cut("a")
        topology.remove_address(gateway, _ADDRESS)
        wait_until(lambda: bool(lab.address_holders("a")), timeout_s=_TIMEOUT_S, what="a taker")
        takers = lab.address_holders("a")
        topology.mend(gateway)
        said = _addresses(lab, "a", "boot")
        return {
            "holders_if_free": holders_if_free,
            "connected": connected,
            "takers": takers,
            "said_if_taken": said,
            "holders_if_taken": lab.address_holders("a"),
        }


def _addresses(lab: Laboratory, gateway: str, *words: str) -> str:
    """Return what `gossipsa addresses` prints there."""
    done = lab.nodes[gateway].command("addresses", *words, timeout_s=_TIMEOUT_S)
    lab.timeline.note(gateway, f"gossipsa addresses {' '.join(words)}: status {done.returncode}")
    if done.returncode:
        print(done.stdout + done.stderr)
    return done.stdout + done.stderr


def _rekeyed(lab: Laboratory, gateway: str, since_ns: int) -> int:
    reports = lab.nodes[gateway].reports()
    return sum(each.event == "client-rekeyed" and each.wall_ns >= since_ns for each in reports)


def _receiving(lab: Laboratory, watched: WatchedClients, *, since_ns: int) -> list[str]:
    """Return the clients that get packets once a gateway has taken them all."""

    def taken() -> int:
        reports = (report for node in lab.nodes.values() for report in node.reports())
        return sum(report.event == "client-activated" and report.wall_ns >= since_ns for report in reports)

    wait_until(
        lambda: taken() >= len(watched.names), timeout_s=_TIMEOUT_S, what="all clients", interval_s=0.5
    )
    receiving = lab.wait_until_receiving(watched.names, timeout_s=_TIMEOUT_S)
    time.sleep(_SETTLE_S)
    return sorted(receiving)
