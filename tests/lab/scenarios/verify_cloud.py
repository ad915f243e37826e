"""Failover drills where one route for all pools follows a service address, as in a cloud."""

import json
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.inner_routes import InnerRoutes
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_TIMEOUT_S = 70.0


def verify_cloud(results: Path) -> dict[str, Any]:
    """No client route is announced, so a gets all replies. Later, c's firewall drops them."""
    kind = ClientKind(service="command", inside=(4, 6))
    with Laboratory(results, clients=0, bystanders=0, kind=kind) as lab:
        lab.inner_routes.close()
        lab.inner_routes = InnerRoutes(())
        lab.start_gateways()
        lab.start_gossipsa()
        # The address is on its interface before its command has ended.
        wait_until(
            lambda: lab.nodes["a"].count_logged("address-held"), timeout_s=_TIMEOUT_S, what="the command"
        )

        def verify() -> Any:
            options = ("--json", "--owner", "a", topology.SERVER_ADDRESS, topology.SERVER_ADDRESS_6)
            return json.loads(lab.nodes["a"].command("verify", *options, timeout_s=_TIMEOUT_S).stdout)

        healthy = verify()
        rule = f"iptables-legacy -w -A FORWARD -d {topology.GATEWAY['a'].pool} -j DROP"
        topology.in_namespace("c", rule.split())
        return {"healthy": healthy, "faulty": verify()}
