"""Three gateways on one public address. The router hashes ports too."""

from pathlib import Path
from typing import Any

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.console import Operator
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import ip, shell
from tests.lab.acceptance.one_lan import GatewayPair, gateway_node
from tests.lab.certificates import CertificateAuthority

PUBLIC_ADDRESS = "203.0.113.1"
GROUPS = [(f"192.0.2.10{each + 1}", f"10.0.0.10{each + 1}", f"10.99.{each}.0/24") for each in range(3)]
"""Each service address, with its inner next hop and its pool."""


def _user(name: str, *, is_behind_nat: bool = True, has_mobike: bool = True) -> User:
    return User(name=name, server=PUBLIC_ADDRESS, is_behind_nat=is_behind_nat, has_mobike=has_mobike)


class OneAddress(GatewayPair):
    page = "deployments/one-address"
    gateways = (*GatewayPair.gateways, gateway_node("gamma", 40))
    users = (
        _user("laptop"),
        _user("phone"),
        _user("desk", is_behind_nat=False),
        _user("tv", has_mobike=False),
    )
    newcomers = (_user("new1"), _user("new2"))

    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        shell("echo 1 > /proc/sys/net/ipv4/fib_multipath_hash_policy", namespace=INTERNET)
        ip(INTERNET, f"route add {PUBLIC_ADDRESS} " + " ".join(f"nexthop via {each[0]}" for each in GROUPS))
        ip("core", f"route replace blackhole {self.client_networks}")
        ip("core", *(f"route add {pool} via {next_hop}" for _, next_hop, pool in GROUPS))

    def try_faults(self, operator: Operator) -> dict[str, Any]:
        for node, (address, *_) in zip(self.gateways, GROUPS, strict=True):
            if f" {address}/" not in ip(node.name, "address"):
                raise RuntimeError(f"setup has not brought {address} to its home, {node.name}")
        return {}

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_swanctl(gateway, authority, [*self.users, *self.newcomers])
