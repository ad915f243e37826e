"""Sites: no virtual address, but networks behind the peer, and CHILD_SAs that either side may have begun."""

import re
import subprocess
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.gateway_kinds import (
    answered,
    configure,
    connected,
    connection,
    identity,
    kernel_view,
    wait_connected,
    wait_copied,
)
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import GATEWAY_ID
from tests.lab.waiting import wait_until

_NETWORKS = {"data": 7, "voice": 8, "management": 9}
"""Of the inner network: 192.168.N.0/24, in each of which the server is .10."""
_SITES = {"calling": 1, "called": 2}
"""Behind each a network 10.50.N.0/24. The gateway calls the second one, of which all gateways have traps."""
_MOVE_TIMEOUT_S = 30.0
_NOTICED_S = 6.0
_REKEYED_S = 7.0
"""Gossipsa learns the keys of those who connected before it by rekeys; charon keeps the old SAs for 5 s."""


def sites(results: Path) -> dict[str, Any]:
    """Two sites with three CHILD_SAs each lose their gateway; the inner network finds them at another one."""
    with Laboratory(results, clients=0, bystanders=0) as lab:
        _configure(lab)
        lab.start_gateways()
        lab.client_host.wait_ready()
        wait_until(lambda: len(connected(lab)) > 0, timeout_s=60, what="the first site to connect")
        # Only its own gateway calls a site: others would make further connections.
        with lab.gateways["a"].vici() as vici:
            for network in _NETWORKS:
                vici.request("initiate", {"child": network, "ike": "called", "timeout": "10000"})
        wait_connected(lab, dict.fromkeys(_SITES, len(_NETWORKS)))
        before = kernel_view("a")
        lab.start_gossipsa()
        wait_copied(lab, len(_SITES))
        time.sleep(_REKEYED_S)
        with_gossipsa = kernel_view("a")
        paths = {
            f"{site} {network}": (f"10.50.{behind}.1", f"192.168.{inside}.10")
            for site, behind in _SITES.items()
            for network, inside in _NETWORKS.items()
        }
        answered_before = answered(paths)
        cut_ns = lab.power_cut("a")
        left = topology.GATEWAY["a"].address

        def have_moved() -> bool:
            seen = connected(lab)
            return all(site in seen and seen[site]["gateway"] != left for site in _SITES)

        try:
            wait_until(have_moved, timeout_s=_MOVE_TIMEOUT_S, what="the sites to move", interval_s=0.5)
        except TimeoutError:
            print("the sites did not move:", connected(lab))
        time.sleep(2.0)
        after = connected(lab)
        takers = {gateway.address: gateway.name for gateway in topology.GATEWAYS}
        answered_after = answered(paths)
        lab.add_daemon_events(lab.timeline, cut_ns, time.time_ns())
        print(lab.timeline.table())
        return {
            "before": before,
            "with_gossipsa": with_gossipsa,
            "answered_before": answered_before,
            "serving": {site: takers[seen["gateway"]] for site, seen in after.items()},
            "children": {site: seen["children"] for site, seen in after.items()},
            "answered_after": answered_after,
            "announced": {
                gateway: topology.in_namespace(
                    gateway, ["ip", "route", "list", "proto", str(topology.ROUTE_PROTOCOL)]
                ).splitlines()
                for gateway in "bc"
            },
        }


def site_dropped_unseen(results: Path) -> dict[str, Any]:
    """charon drops a site without a trap, while a standby is out of sight and may have taken it over."""
    with Laboratory(results, clients=0, bystanders=0) as lab:
        _configure(lab)
        lab.start_gateways()
        lab.client_host.wait_ready()
        wait_connected(lab, {"calling": len(_NETWORKS)})
        lab.start_gossipsa()
        wait_copied(lab, 1)
        time.sleep(_REKEYED_S)
        lab.power_cut("b")
        time.sleep(_NOTICED_S)
        answered_before = answered({"data": ("10.50.1.1", topology.SERVER_ADDRESS)})
        ping = ["ip", "netns", "exec", topology.SERVER, "ping", "-nq", "-i", "0.005", "-w", "5", "10.50.1.1"]
        with subprocess.Popen(ping, stdout=subprocess.PIPE, text=True) as pings:
            time.sleep(1.0)
            with lab.gateways["a"].vici() as vici:
                vici.request("terminate", {"ike": "calling", "force": "yes", "timeout": "-1"})
            sent, received = re.findall(r"(\d+) (?:packets transmitted|received)", pings.communicate()[0])
        return {
            "answered_before": answered_before,
            "sent": int(sent),
            "received": int(received),
            "policies": topology.in_namespace("a", ["ip", "xfrm", "policy", "list", "dst", "10.50.1.0/24"]),
        }


def _configure(lab: Laboratory) -> None:
    # As strongSwan does by itself: one IKE_SA for all children of a connection.
    for charon in (lab.client_host, lab.gateways["a"]):
        settings = charon.directory / "strongswan.conf"
        settings.write_text(settings.read_text().replace("reuse_ikesa = no", "reuse_ikesa = yes"))

    def children(site: str, *, of_gateway: bool, action: str) -> dict[str, str]:
        behind = f"10.50.{_SITES[site]}.0/24"
        local, remote = ("local_ts", "remote_ts") if of_gateway else ("remote_ts", "local_ts")
        return {
            network: f"{local} = 192.168.{inside}.0/24\n{remote} = {behind}\nstart_action = {action}"
            for network, inside in _NETWORKS.items()
        }

    home = topology.GATEWAY["a"]
    configure(
        lab.client_host,
        [
            connection(
                site,
                # Whom its gateway calls must answer whichever gateway it is.
                f"remote_addrs = {home.address if site == 'calling' else '%any'}",
                identities=(identity(site), GATEWAY_ID),
                children=children(site, of_gateway=False, action="start" if site == "calling" else "none"),
            )
            for site in _SITES
        ],
        clients=list(_SITES),
    )
    for gateway in topology.GATEWAYS:
        configure(
            lab.gateways[gateway.name],
            [
                connection(
                    site,
                    f"local_addrs = {gateway.address}\nremote_addrs = {topology.CLIENT.address}",
                    identities=(GATEWAY_ID, identity(site)),
                    children=children(site, of_gateway=True, action="trap" if site == "called" else "none"),
                )
                for site in _SITES
            ],
            clients=list(_SITES),
        )
    for behind in _SITES.values():
        _ip(topology.CLIENT.name, f"address add 10.50.{behind}.1/32 dev lo")
        via = f"via {home.inner_address} dev {topology.towards(home.name)} src {topology.SERVER_ADDRESS}"
        _ip(topology.SERVER, f"route add 10.50.{behind}.0/24 {via}")
    for inside in _NETWORKS.values():
        if f"192.168.{inside}.10" != topology.SERVER_ADDRESS:
            _ip(topology.SERVER, f"address add 192.168.{inside}.10/32 dev lo")
            for gateway in topology.GATEWAYS:
                _ip(
                    gateway.name,
                    f"route add 192.168.{inside}.10/32 via {topology.SERVER_ADDRESS} dev lan onlink",
                )


def _ip(namespace: str, command: str) -> None:
    topology.in_namespace(namespace, ["ip", *command.split()])
