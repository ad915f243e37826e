"""Tunnels that the gateways initiate, and tunnels to a cloud."""

import time
from pathlib import Path
from typing import Any

from tests.lab.site_pair.pair import Pair
from tests.lab.site_pair.tunnels import SERVICE, Tunnel, backup, routed, with_bgp

_PERSISTENT = "keyingtries = 0; dpd_delay = 5s"
_RESTART = "dpd_action = restart"
_START = f"start_action = start; {_RESTART}"


def _called(name, n, child=_START, ike=_PERSISTENT, peer="responders", **more):
    return Tunnel(name, n, ike=ike, child=child, peer=peer, peer_child="", **more)


def _with_mac(mac, n):
    ike, esp = f"proposals = aes128-aes{mac}-x25519", f"esp_proposals = aes128-aes{mac}"
    return Tunnel(mac, n, ike=ike, child=f"{_START}; {esp}", peer="responders", peer_ike=ike, peer_child=esp)


def tunnels_initiated(results: Path) -> dict[str, Any]:
    """Each way to initiate, through a power cut, a reboot, a failback and a restart of charon."""
    replace = f"{_PERSISTENT}; unique = replace"
    subnets = [("10.0.1.0/24,10.0.2.0/24", "172.20.3.0/25,172.20.3.128/25")]
    tunnels = [
        _called("start-all", 1),
        _called("start-on-a", 2, _RESTART, child_on_a=_START),
        _called("trap", 3, "start_action = trap; dpd_action = trap", "dpd_delay = 5s", children=subnets),
        _called("trap-restart", 4, f"start_action = trap; {_RESTART}"),
        Tunnel(
            "both-start",
            5,
            ike=replace,
            child=f"{_START}; close_action = start",
            peer_ike=replace,
            peer_child=_START,
        ),
        _called(
            "any-address",
            6,
            _RESTART,
            f"{_PERSISTENT}; local_addrs = %any",
            child_on_a=_START,
            peer_ike="remote_addrs = %any",
        ),
        _called("ikev1", 7, ike=f"{_PERSISTENT}; version = 1", peer_ike="version = 1"),
        _called(
            "virtual-ip",
            8,
            _RESTART,
            "vips = 0.0.0.0",
            child_on_a=_START,
            children=[("dynamic", "172.20.8.0/24")],
            peer_ike="pools = one",
            peer_extra="pools {; one {; addrs = 10.98.0.1/32; }; }",
            setup="iptables-legacy -t nat -A POSTROUTING -d 172.20.8.0/24 -j SNAT --to 10.98.0.1",
        ),
        _with_mac("xcbc", 9),
        _with_mac("cmac", 10),
    ]
    # Frequent echoes, so that one meets the traps before the SAs have arrived.
    with Pair(results, tunnels, every_s=0.05) as pair:
        pair.wait_for_traffic()
        pair.settle("a")
        told = {
            "doctor": pair.cli("a", "doctor")[1],
            "clients": pair.cli("a", "clients", "--json")[1],
            "move": pair.cli("a", "addresses", "move", SERVICE, "--to", "b")[0],
        }
        # With `unique = replace`, a duplicate causes its next handshake after 10 s.
        pair.drill(14, move_options=["--force"])
        left = [name for name, _ in pair.charons["b"].sas()]
        pair.step("charon restarts", lambda: pair.restart_charon("a"), 14)
        return {"steps": pair.steps, "left_on_standby": left, **told}


def tunnels_redialled(results: Path) -> dict[str, Any]:
    """The new holder brings up tunnels that are down or cannot fail over, and no others."""
    early = _called("down-before", 1, _RESTART, child_on_a=_START, peer="")
    late = _called("down-after", 2, _RESTART, child_on_a=_START, peer="")
    unnoticed = _called("down-unnoticed", 3, ike="", peer="")
    tunnels = [
        early,
        late,
        unnoticed,
        _called("ikev1", 4, ike="version = 1; dpd_delay = 5s", peer_ike="version = 1"),
        _called("dormant", 5, _RESTART, flows=[]),
    ]
    with Pair(results, tunnels) as pair:

        def fail_over():
            pair.stop_peer(unnoticed)
            pair.start_peer(unnoticed)
            pair.cut("a")
            pair.start_peer(early)
            time.sleep(8)
            pair.stop_peer(late)
            pair.start_peer(late)
            pair.wait_for_traffic(40)

        pair.begin()
        pair.stop_peer(early)
        time.sleep(22)
        pair.step("power cut", fail_over, 3)
        with pair.charons["b"].vici() as vici:
            pair.step("terminated", lambda: vici.request("terminate", {"ike": early.name}), 4)
        return {"steps": pair.steps}


def tunnels_cloud(results: Path) -> dict[str, Any]:
    """Tunnels with 0.0.0.0/0 on both sides beside a branch, through a power cut, a reboot and a failback."""
    initiated = {"ike": _PERSISTENT, "child": _START, "peer_child": ""}
    tunnels = [
        Tunnel("branch", 1, peer="callers"),
        routed("vti-first", 2, "vti", peer="callers"),
        backup("vti-second", 3, "vti", site=2, **initiated),
        routed("xfrm", 4, "xfrm", peer="callers"),
        with_bgp("bgp", 5, "xfrm", **initiated),
    ]
    with Pair(results, tunnels, charon="install_routes = no") as pair:
        pair.drill()
        return {"steps": pair.steps}


tunnels_cloud.has_interfaces = True
