"""Fifty clients are taken over while others connect to the takers, each from an address of its own."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import CHILD
from tests.lab.watched_clients import WatchedClients

_CLIENTS = 50
_NEWCOMERS = 24
_FIRST_AFTER_S = 0.3
_PAUSE_S = 0.05
"""So that some are at every stage whenever a segment is switched."""
_TIMEOUT_S = 60.0
_SETTLE_S = 2.0


def others_connect(results: Path) -> dict[str, Any]:
    """Cut the power of gateway a; from then on newcomers connect to b and c."""
    with Laboratory(results, clients=_CLIENTS, newcomers=_NEWCOMERS) as lab:
        _spread_newcomers(lab)
        lab.start_gateways()
        lab.start_gossipsa()
        clients = WatchedClients(lab)
        cut_ns = lab.power_cut("a")
        time.sleep(_FIRST_AFTER_S)
        with lab.client_host.vici() as vici:
            for newcomer in lab.newcomers:
                vici.request("initiate", {"child": CHILD, "ike": newcomer.name, "timeout": "-1"})
                time.sleep(_PAUSE_S)
        lab.timeline.note("client", "the last newcomer has begun")
        all_moved = lab.wait_until_moved(clients.before, away_from="a", timeout_s=_TIMEOUT_S)
        receiving = lab.wait_until_receiving(clients.names, timeout_s=_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        end_ns = time.time_ns()
        connected = set(lab.client_statuses()) - set(clients.names)
        clients.stop()
        logs = {name: lab.gateways[name].log.read_text() for name in "bc"}
        return {
            "all_moved": all_moved,
            "receiving": receiving,
            "newcomers": len(lab.newcomers),
            "newcomers_connected": sorted(connected),
            "set_ups_destroyed": {
                name: log.count("destroying incomplete IKE_SA") for name, log in logs.items()
            },
            "segments_switched": {name: log.count("remote node takes segment") for name, log in logs.items()},
            **clients.moves(fault_ns=cut_ns, end_ns=end_ns),
            **clients.findings(cut_ns, end_ns),
        }


def _spread_newcomers(lab: Laboratory) -> None:
    """Give each an address, and so a segment, of its own, and one of the takers as its gateway."""
    configuration = lab.client_host.directory / "swanctl" / "swanctl.conf"
    text = configuration.read_text()
    network = topology.CLIENT.address.rpartition(".")[0]
    for number, newcomer in enumerate(lab.newcomers):
        address = f"{network}.{100 + number}"
        topology.in_namespace(
            topology.CLIENT.name, ["ip", "address", "add", f"{address}/24", "dev", topology.CLIENT.wan]
        )
        head = f"    {newcomer.name} {{\n        remote_addrs = "
        standby = topology.GATEWAY["bc"[number % 2]].address
        assert head in text
        text = text.replace(
            f"{head}{topology.GATEWAY['a'].address}", f"{head}{standby}\n        local_addrs = {address}"
        )
    configuration.write_text(text)
