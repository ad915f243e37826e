"""Gateways whose charon installs routes, and a site that the gateways themselves talk to."""

import subprocess
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gateway_kinds import configure, connected, connection, identity, wait_connected, wait_copied
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import GATEWAY_ID
from tests.lab.traffic.plain_ping import PlainPing
from tests.lab.waiting import wait_until

_SITE, _NETWORK, _HOST = "site", "10.50.1.0/24", "10.50.1.1"
_ABSENCE_MS = 6_000
_TIMEOUT_S = 40.0
_SETTLE_S = 1.5


def charon_routes(results: Path) -> dict[str, Any]:
    """A site is drained, fails back, outlives charon, leaves a dead charon and fails over."""
    with Laboratory(results, clients=0, bystanders=0, kind=ClientKind(installs_routes=True)) as lab:
        _configure(lab)
        lab.start_gateways()
        lab.start_gossipsa(ike_daemon_absence_ms=_ABSENCE_MS)
        lab.client_host.wait_ready()
        wait_connected(lab, {_SITE: 1})
        wait_copied(lab, 1)
        # Gateway a has no route to the site besides the tunnel.
        ping = PlainPing("a", _HOST, output=lab.scratch / "ping", interval_ms=50)
        steps = {"connected": _observe(lab)}

        lab.nodes["a"].command("drain", "--wait", timeout_s=_TIMEOUT_S)
        steps["drained"] = _observe(lab, away_from="a")
        lab.nodes["a"].command("undrain", timeout_s=_TIMEOUT_S)
        others = [lab.nodes[name] for name in "bc"]
        for node in others:
            node.command("drain", timeout_s=_TIMEOUT_S)
        steps["returned"] = _observe(lab, away_from="bc")
        for node in others:
            node.command("undrain", timeout_s=_TIMEOUT_S)
        wait_copied(lab, 1)

        lab.gateways["a"].kill()
        lab.gateways["a"].start()
        lab.gateways["a"].wait_ready()
        wait_until(
            lambda: lab.nodes["a"].count_logged("client-restored"), timeout_s=_TIMEOUT_S, what="a restore"
        )
        steps["restored"] = _observe(lab)

        lab.gateways["a"].kill()
        steps["left a dead charon"] = _observe(lab, away_from="a")
        ping.stop()
        topology.in_namespace(
            "a", ["ip", "route", "add", _NETWORK, "via", topology.SERVER_ADDRESS, "proto", "bgp"]
        )
        is_routed_inside = " dev lan " in topology.in_namespace("a", ["ip", "route", "get", _HOST])

        owner = steps["left a dead charon"]["owner"]
        wait_until(lambda: lab.nodes[owner].clients_with_copies(1), timeout_s=_TIMEOUT_S, what="a copy")
        lab.power_cut(owner)
        steps["failed over"] = _observe(lab, away_from=owner)
        return {"steps": steps, "is_routed_inside": is_routed_inside}


def _observe(lab: Laboratory, *, away_from: str = "") -> dict[str, Any]:
    """Wait for the site to leave these gateways. Return its owner, and what the gateways' tables hold."""

    def owner() -> str | None:
        site = connected(lab).get(_SITE)
        name = topology.GATEWAY_AT[site["gateway"]].name if site else None
        return name if name is not None and name not in away_from else None

    wait_until(lambda: owner() is not None, timeout_s=_TIMEOUT_S, what="the site to move", interval_s=0.3)
    time.sleep(_SETTLE_S)
    name = owner()
    assert name is not None
    ping = subprocess.run(
        ["ip", "netns", "exec", name, "ping", "-n", "-c", "1", "-W", "3", _HOST],
        capture_output=True,
        check=False,
    )
    routes = {each: topology.in_namespace(each, ["ip", "route", "show", "table", "all"]) for each in "abc"}
    lines = {
        each: [line for line in text.splitlines() if line.startswith(_NETWORK)]
        for each, text in routes.items()
    }
    return {
        "owner": name,
        "owner_reaches_site": ping.returncode == 0,
        "in_table_220": [each for each in lines if any(" table 220 " in line for line in lines[each])],
        "metrics": [
            int(line.split()[-1]) for line in lines[name] if f" proto {topology.ROUTE_PROTOCOL} " in line
        ],
    }


def _configure(lab: Laboratory) -> None:
    inside = topology.INNER_NETWORK
    of_site = connection(
        _SITE,
        f"remote_addrs = {topology.GATEWAY['a'].address}",
        identities=(identity(_SITE), GATEWAY_ID),
        children={"net": f"local_ts = {_NETWORK}\nremote_ts = {inside}\nstart_action = start"},
    )
    configure(lab.client_host, [of_site], clients=[_SITE])
    for gateway in topology.GATEWAYS:
        of_gateway = connection(
            _SITE,
            f"local_addrs = {gateway.address}",
            identities=(GATEWAY_ID, identity(_SITE)),
            children={"net": f"local_ts = {inside}\nremote_ts = {_NETWORK}"},
        )
        configure(lab.gateways[gateway.name], [of_gateway], clients=[_SITE])
    topology.in_namespace(topology.CLIENT.name, ["ip", "address", "add", f"{_HOST}/32", "dev", "lo"])
