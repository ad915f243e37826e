"""Two active gateways, whose address groups have the shapes that keepalived allows."""

import json
import time
from pathlib import Path
from typing import Any

from tests.lab.site_pair.network import sh
from tests.lab.site_pair.pair import Pair
from tests.lab.site_pair.tunnels import SERVER, SERVICE, Tunnel, road_warrior

_ROUTED, _SERVICE_6, _NEW = "203.0.113.2", "2001:db8::100", "192.0.2.102"
_VLAN = "ip link add link lan name lan.7 up type vlan id 7"
_GROUPS = f"""
[[addresses.group]]
addresses = ["{SERVICE}/24 dev wan", "{_SERVICE_6}/64 dev wan", "10.0.0.100/24 dev lan",
             "fe80::1/64 dev lan", "10.0.7.1/24 dev lan.7"]
routes = ["default via 2001:db8::1", "10.0.8.0/24 via 10.0.7.80"]
[[addresses.group]]
addresses = ["{_ROUTED}/29 dev wan", "10.0.0.101"]
routes = ["100.64.2.0/24 via 203.0.113.1"]
"""


class _ActivePair(Pair):
    def address_settings(self, name):
        return f'own = ["{SERVICE if name == "a" else _ROUTED}"]\n{_GROUPS}'

    def _handshakes(self, tunnel):
        return self.charons[tunnel.peer].log.read_text(errors="replace").count("established between")

    def reconfigure(self, *changes):
        """Replace texts in gossipsa.toml and restart the daemon, on one gateway after the other."""
        for name in "ba":
            file = self.charons[name].directory / "gossipsa.toml"
            for old, new in changes:
                file.write_text(file.read_text().replace(old, new))
            status, output = self.cli(name, "restart")
            assert status == 0, output
            time.sleep(4)

    def groups(self, name):
        return {each["address"]: each for each in json.loads(self.cli(name, "addresses", "--json")[1])}


def _tunnels():
    over_ipv6 = road_warrior("ipv6", 3, to=_SERVICE_6)
    over_ipv6.ike += "; remote_addrs = %any"
    over_ipv6.peer_ike += "; local_addrs = 2001:db8:3::2"
    over_ipv6.peer_setup = "ip address add 2001:db8:3::2/64 dev wan; ip route replace ::/0 via 2001:db8:3::1"
    over_ipv6.flows = [(SERVER, "10.99.3.1"), ("10.0.8.1", "10.99.3.1")]
    return [
        road_warrior("staff", 1, setup=_VLAN),
        road_warrior("guests", 2, to=_ROUTED),
        over_ipv6,
        Tunnel("link-local", 4, [("fd00::/48", "fd04::/64")], flows=[("fd00:0:0:1::1", "fd04::1")]),
    ]


def address_groups(results: Path) -> dict[str, Any]:
    """Groups go through a power cut, planned moves, renumbering, and a standby that lacks a VLAN."""
    pair = _ActivePair(results, _tunnels())
    sh(
        "router",
        "ip address add 203.0.113.1/29 dev br0; ip address add 2001:db8::1/64 dev br0;"
        "ip address add 2001:db8:3::1/64 dev p3",
    )
    sh(
        "server",
        "ip link add link br0 name br0.7 up type vlan id 7; ip address add 10.0.7.80/24 dev br0.7;"
        "ip rule add from 10.0.8.1 lookup 7; ip route add default via 10.0.7.1 table 7;"
        "ip route add 10.99.2.0/24 via 10.0.0.101; ip route replace ::/0 via fe80::1 dev br0",
    )
    found: dict[str, Any] = {"steps": pair.steps}
    with pair:
        pair.drill(wait_s=6)
        found["left_on_b"] = sh("b", "ip address; ip route; ip -6 route")
        found["drills"] = [pair.cli(name, "verify") for name in "ab"]
        found["status"], found["doctor"] = pair.cli("a", "status")[1], pair.cli("a", "doctor")[1]
        pair.step("second group moves", lambda: pair.cli("b", "addresses", "move", _ROUTED), 4)

        first = f'"{SERVICE}/24 dev wan"'
        added = (first, f'"{SERVICE}/24 dev wan", "{_NEW}/24 dev wan"')
        pair.step("address added", lambda: pair.reconfigure(added), 1)
        removed = ((f"{first}, ", ""), (SERVICE, _NEW))
        pair.step("first address removed", lambda: pair.reconfigure(*removed), 1)
        found["renumbered"] = sh("a", "ip address")

        sh("b", "ip link delete lan.7")
        time.sleep(4)
        found["status_without_vlan"] = pair.cli("a", "status")[1]
        pair.step("power cut without the VLAN", lambda: pair.cut("a"), 6)
        found["partial"] = pair.groups("b")[_NEW]
        pair.step("the VLAN returns", lambda: sh("b", _VLAN), 5)
        found["failures"] = [
            each for name in "ab" for each in pair.events(name) if each.get("event") == "address-failed"
        ]
    return found
