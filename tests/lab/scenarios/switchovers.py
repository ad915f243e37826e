"""Planned moves among rekeys, the death of gossipsa during one, and clients that no move can reach."""

import os
import signal
import time
from pathlib import Path
from typing import Any

from gossipsa.cli.common.asking import admin_socket
from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import CONNECTION, Charon
from tests.lab.waiting import wait_until
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 16
_REKEYS_APART_S = 0.015


def redirects_among_rekeys(results: Path) -> dict[str, Any]:
    """Both sides rekey while a gateway is drained. The next owner's gossipsa is killed during its drain."""
    return _among_rekeys(results, ClientKind())


def address_among_rekeys(results: Path) -> dict[str, Any]:
    """The same with a service address."""
    return _among_rekeys(results, ClientKind(service="lan"))


def last_resort(results: Path) -> dict[str, Any]:
    """No standby has the clients' connection. They are told to reconnect after a reboot, and by a drain."""
    with Laboratory(results, clients=2, bystanders=0) as lab:
        for standby in "bc":
            file = lab.gateways[standby].swanctl_directory / "swanctl.conf"
            file.write_text(file.read_text().replace(f"{CONNECTION} {{", "renamed {", 1))
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_clients()
        wait_until(lambda: lab.nodes["b"].records_held() == 2, timeout_s=30, what="copies")
        time.sleep(1)
        steps = {"start": _sessions(lab)}
        lab.power_cut("a")
        time.sleep(2)
        lab.power_on("a")
        wait_until(lambda: _requested(lab), timeout_s=40, what="a REDIRECT")
        time.sleep(6)
        steps["reboot"] = _sessions(lab)
        pings = lab.ping_clients()
        time.sleep(1)
        drain = lab.nodes["a"].command("drain", "--reconnect", "--wait", timeout_s=30)
        time.sleep(6)
        pings.stop()
        steps["drain"] = _sessions(lab)
        return {**steps, "drain_status": drain.returncode, "reached": _reached(lab)}


def roaming_without_owner(results: Path) -> dict[str, Any]:
    """Clients change their address just after their gateway has lost power. It then boots again."""
    with Laboratory(results, clients=2, bystanders=0) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        before = _sessions(lab)
        topology.cut(topology.GATEWAY["a"])
        topology.change_address(topology.CLIENT, "10.0.1.77")
        lab.power_cut("a")
        time.sleep(2)
        stranded = _sessions(lab)
        lab.power_on("a")
        lab.wait_until_moved(before, away_from="a", timeout_s=30)
        return {"before": before, "stranded": stranded, "reached": _reached(lab), "after": _sessions(lab)}


def _among_rekeys(results: Path, kind: ClientKind) -> dict[str, Any]:
    with Laboratory(results, clients=_CLIENTS, bystanders=1, kind=kind) as lab:
        lab.start_gateways()
        lab.start_gossipsa(rekey_delay_ms=3_600_000)
        clients = WatchedClients(lab)
        start_ns = lab.timeline.set_origin("a", "drain among rekeys")
        _drain_among_rekeys(lab)
        wait_until(lambda: len(lab.takers_of("a", start_ns)) >= _CLIENTS, timeout_s=20, what="the moves")
        time.sleep(6)
        moved_ns = time.time_ns()
        after_drain = lab.rekey_ike(clients.names)
        time.sleep(1)

        owner = lab.takers_of("a", start_ns)[0]
        _kill_during_freeze(lab, owner)
        left_behind = topology.in_namespace(owner, ["nft", "list", "ruleset"])
        time.sleep(10)
        after_kill = lab.rekey_ike(clients.names)
        end_ns = time.time_ns()
        clients.stop()
        return {
            "silences": clients.silences(start_ns, moved_ns),
            "rekeyed_after_drain": after_drain,
            "was_frozen_when_killed": "expires" in left_behind,
            "rekeyed_after_kill": after_kill,
            "silences_after_kill": clients.silences(moved_ns, end_ns),
            **clients.findings(start_ns, end_ns),
        }


def _drain_among_rekeys(lab: Laboratory) -> None:
    """Start one rekey per client, of each kind in turn. Four are in flight when the drain begins."""
    sides = (lab.client_host, lab.gateways["a"])
    listed = [_by_spi(each) for each in sides]
    with sides[0].vici() as client, sides[1].vici() as gateway:
        for number, spi in enumerate(listed[0]):
            sa = listed[number % 2][spi]
            (child,) = sa["child-sas"].values()
            which = {"child-id": child["uniqueid"]} if number % 4 < 2 else {"ike-id": sa["uniqueid"]}
            (client, gateway)[number % 2].request("rekey", which)
            if number == 3:
                _drain(lab, "a")
            elif number > 3:
                time.sleep(_REKEYS_APART_S)


def _kill_during_freeze(lab: Laboratory, owner: str) -> None:
    """The clients' charon stands still meanwhile, so that the move cannot end before the kill."""
    # Redirected clients may be spread over both standbys.
    of_clients = _by_spi(lab.client_host)
    sa = next(each for spi, each in _by_spi(lab.gateways[owner]).items() if spi in of_clients)
    os.kill(lab.client_host.pid, signal.SIGSTOP)
    if lab.kind.service:
        # A frozen address waits for the answer to this request.
        with lab.gateways[owner].vici() as vici:
            vici.request("rekey", {"ike-id": sa["uniqueid"]})
        time.sleep(0.1)
    _drain(lab, owner)
    time.sleep(0.6 if lab.kind.service else 0.03)
    lab.nodes[owner].kill()
    os.kill(lab.client_host.pid, signal.SIGCONT)


def _by_spi(charon: Charon) -> dict[str, Any]:
    return {sa["initiator-spi"]: sa for _, sa in charon.sas()}


def _drain(lab: Laboratory, name: str) -> None:
    ask_daemon(admin_socket(lab.nodes[name].configuration), {"op": "drain"})


def _requested(lab: Laboratory) -> int:
    return sum(node.count_logged("reconnect-requested") for node in lab.nodes.values())


def _sessions(lab: Laboratory) -> dict[str, dict[str, str]]:
    return {
        name: {"gateway": topology.GATEWAY_AT[each.gateway_address].name, "spi": each.ike_spis[0]}
        for name, each in lab.client_statuses().items()
    }


def _reached(lab: Laboratory) -> list[str]:
    pings = lab.ping_clients()
    reached = lab.wait_until_receiving([each.name for each in lab.clients], timeout_s=10)
    pings.stop()
    return reached
