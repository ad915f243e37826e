"""Tunnels that charon serves side by side, through a power cut, a failback and a restart of charon."""

import time
from pathlib import Path
from typing import Any

from tests.lab.site_pair.network import sh
from tests.lab.site_pair.pair import Pair
from tests.lab.site_pair.tunnels import (
    ANY,
    OFFICE,
    SERVER,
    SERVICE,
    STANDBY,
    Tunnel,
    backup,
    dual_stack,
    road_warrior,
    routed,
    tenant,
    with_bgp,
)

_NO_ROUTES = "install_routes = no"
_SHARED = "peers"
"""Tunnels to different networks share a peer, which saves time."""


def tunnels_vti(results: Path) -> dict[str, Any]:
    """VTIs of every kind beside a branch and a road warrior. The standby has a tunnel of its own."""
    tunnels = [
        Tunnel("branch", 11, peer=_SHARED),
        road_warrior("laptop", 12),
        routed("at-standby", 13, "vti", to=STANDBY, flows=[], peer=_SHARED),
        dual_stack("any", 14, "vti", peer=_SHARED),
        backup("any-backup", 15, "vti", site=14, peer="backups"),
        routed("narrow", 16, "vti", remote="172.20.16.0/24", peer=_SHARED),
        backup("narrow-backup", 17, "vti", remote="172.20.16.0/24", site=16, peer="backups"),
        routed("script", 18, "vti", remote="172.20.18.0/24", script="creates", peer=_SHARED),
        routed("script-unique", 19, "vti", key="%unique", script="creates", peer=_SHARED),
    ]
    with Pair(results, tunnels, charon=_NO_ROUTES) as pair:
        return _drill(pair)


def tunnels_lost_vti(results: Path) -> dict[str, Any]:
    """The standby loses one of two VTIs, and gets it back."""
    tunnels = [routed("any", 11, "vti", peer=_SHARED), routed("other", 12, "vti", peer=_SHARED)]
    with Pair(results, tunnels, charon=_NO_ROUTES) as pair:
        pair.settle("a", {"any": "yes", "other": "yes"})
        sh("b", "ip link delete vti11")
        findings = {"obstacle": _predictions(pair, "any", "no-interface")}
        time.sleep(30)
        findings["told"] = [pair.cli("b", each)[1] for each in ("status", "doctor")]
        sh("b", tunnels[0].setup)
        time.sleep(30)
        findings["repaired"] = pair.cli("b", "status")[1]
        return findings | {"afterwards": pair.settle("a", {"any": "yes"})}


def tunnels_xfrm(results: Path) -> dict[str, Any]:
    """XFRM interfaces of every kind, with the sysctls of cloud providers' guides. Then one goes missing."""
    sysctls = ";".join(f"echo 1 > /proc/sys/net/ipv4/conf/wan/disable_{each}" for each in ("xfrm", "policy"))
    tunnels = [
        dual_stack("any", 11, "xfrm", peer=_SHARED),
        routed("on-connection", 12, "xfrm", key_on="ike", peer=_SHARED),
        routed("script", 13, "xfrm", remote="172.20.13.0/24", script="raises", peer=_SHARED),
        routed("script-unique", 14, "xfrm", key="%unique", script="creates", peer=_SHARED),
        routed(
            "script-vti", 15, "vti", remote="172.20.15.0/24", script="creates", setup=sysctls, peer=_SHARED
        ),
        tenant("vrf", 16, site=16),
        tenant("vrf-red", 17, site=17),
        tenant("vrf-blue", 18, site=17),
        with_bgp("bgp", 19, "xfrm", remote="172.20.19.0/24,10.255.19.2"),
    ]
    with Pair(results, tunnels, charon=_NO_ROUTES) as pair:
        findings = _drill(pair)
        sh("b", "ip link set xfrm11 down")
        findings["obstacle"] = _predictions(pair, "any", "no-interface")
        sh("b", "ip link set xfrm11 up")
        return findings | {"afterwards": pair.settle("a", {"any": "yes"})}


tunnels_xfrm.has_interfaces = True


def tunnels_nested(results: Path) -> dict[str, Any]:
    """A default and a summary route beside branches. Then the standby gets a tunnel to a branch's network."""
    shunt = f"local_ts = {OFFICE}; remote_ts = {OFFICE}; mode = pass; start_action = trap"
    tunnels = [
        Tunnel(
            "internet",
            1,
            [(OFFICE, ANY)],
            flows=[(SERVER, "203.0.113.1")],
            extra=f"connections {{; lan {{; children {{; lan {{; {shunt}; }}; }}; }}; }}",
            # gossipsa does not guard so wide a network.
            child="start_action = trap",
        ),
        Tunnel("hub", 2, [(OFFICE, "172.20.0.0/16")]),
        Tunnel("branch", 3, peer=_SHARED),
        road_warrior("laptop", 4),
        Tunnel("primary", 5, child="priority = 100", peer=_SHARED),
        Tunnel("backup", 6, [(OFFICE, "172.20.5.0/24")], child="priority = 200", flows=[]),
        Tunnel("at-standby", 7, to=STANDBY, flows=[], peer=_SHARED),
        rival := Tunnel("rival", 8, [(OFFICE, "172.20.3.0/24")], to=STANDBY, flows=[], peer_child=""),
    ]
    with Pair(results, tunnels, charon=_NO_ROUTES) as pair, pair.charons[rival.peer].vici() as peer:
        pair.tunnels.remove(rival)
        findings = _drill(pair)
        peer.request("initiate", {"child": "rival-0"})
        findings["obstacle"] = _predictions(pair, "branch", "in-use")
        peer.request("terminate", {"ike": "rival"})
        return findings | {"afterwards": pair.settle("a", {"branch": "yes"})}


def _drill(pair: Pair) -> dict[str, Any]:
    pair.drill()
    pair.step("charon restarts", lambda: pair.restart_charon("a"), 8)
    policies = [line for name in "ab" for line in sh(name, "ip -o xfrm policy").splitlines()]
    return {
        "steps": pair.steps,
        "blocks_left": [each for each in policies if "block" in each and f"{2**32 - 1}" not in each],
    }


def _predictions(pair: Pair, tunnel: str, expected: str) -> dict[str, Any]:
    return {
        "clients": pair.settle("a", {tunnel: expected}),
        "rehearse": pair.cli("b", "rehearse", "a"),
        "move": pair.cli("a", "addresses", "move", SERVICE, "--to", "b"),
    }
