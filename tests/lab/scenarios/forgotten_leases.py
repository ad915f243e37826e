"""A gateway comes back without its leases: its former clients have their addresses still, elsewhere."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory

_CLIENTS = 3
_NEWCOMERS = 3
_MOVE_TIMEOUT_S = 20.0
_TRIES_MAX = 30
_TRY_PAUSE_S = 0.25


def forgotten_leases(results: Path) -> dict[str, Any]:
    """Cut the power of gateway a, switch it on again, and have new clients connect to it at once."""
    with Laboratory(results, clients=_CLIENTS, newcomers=_NEWCOMERS, has_ha_pools=True) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.wait_for_ha_pools()
        lab.connect_bystanders()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        before = lab.client_statuses()

        start_ns = lab.power_cut("a")
        all_moved = lab.wait_until_moved(before, away_from="a", timeout_s=_MOVE_TIMEOUT_S)
        home = topology.GATEWAY["a"]
        topology.empty_kernel(home)
        topology.mend(home)
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        before_gossipsa = lab.connect_newcomer(lab.newcomers[0].name)
        lab.nodes["a"].start()
        leased: dict[str, str | None] = {}
        refused = 0
        for newcomer in lab.newcomers:
            for _ in range(_TRIES_MAX):
                leased[newcomer.name] = lab.connect_newcomer(newcomer.name)
                if leased[newcomer.name] is not None:
                    break
                refused += 1
                time.sleep(_TRY_PAUSE_S)
        end_ns = time.time_ns()
        lab.add_daemon_events(lab.timeline, start_ns, end_ns)
        print(lab.timeline.table())
        return {
            "all_moved": all_moved,
            "held": {name: status.virtual_address for name, status in before.items()},
            "serving": lab.gateways_serving(),
            "leased_before_gossipsa": before_gossipsa,
            "leased": leased,
            "refused": refused,
            "clashes": [
                report.about
                for node in lab.nodes.values()
                for report in node.reports()
                if report.event == "address-clash"
            ],
        }
