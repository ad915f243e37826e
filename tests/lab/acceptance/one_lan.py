"""Two gateways on one LAN, migrated from keepalived. All clients are behind NAT."""

from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.deployment import ACCESS_ROUTER, UPLINK, Deployment, internet
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import CHARON_SYSTEMD
from tests.lab.acceptance.network import INSIDE, Node, Port, Switch, build
from tests.lab.certificates import CertificateAuthority
from tests.lab.clear_text import ClearPacket

_OUTER, _INNER, _SERVERS = Switch("outer"), Switch("inner", INSIDE), Switch("servers", INSIDE)
SERVICE_ADDRESS = "192.0.2.100"
_VRRP = 112


def gateway_node(name: str, host: int) -> Node:
    ports = [Port("eth0", f"192.0.2.{host}/24", _OUTER), Port("eth1", f"10.0.0.{host}/24", _INNER)]
    return Node(name, ports, ["default via 192.0.2.1", "10.0.0.0/16 via 10.0.0.1"])


def _user(name: str, *, has_mobike: bool = True) -> User:
    return User(name=name, server=SERVICE_ADDRESS, is_behind_nat=True, has_mobike=has_mobike)


class GatewayPair(Deployment):
    """Two gateways between an outer and an inner LAN."""

    ike_daemon = CHARON_SYSTEMD
    gateways = (gateway_node("alpha", 10), gateway_node("beta", 20))
    server = "10.0.8.80"
    client_networks = "10.99.0.0/16"
    """What the inner router sends to the gateways."""

    def build_network(self, scratch: Path) -> None:
        core_ports = [Port("inner", "10.0.0.1/24", _INNER), Port("servers", "10.0.8.1/24", _SERVERS)]
        build(
            [UPLINK, _OUTER, _INNER, _SERVERS],
            routers=[
                ACCESS_ROUTER,
                internet([Port("outer", "192.0.2.1/24", _OUTER)]),
                Node("core", core_ports, [f"{self.client_networks} via 10.0.0.100"]),
            ],
            hosts=[Node("server", [Port("eth0", f"{self.server}/24", _SERVERS)], ["default via 10.0.8.1"])],
        )


class OneLan(GatewayPair):
    page = "deployments/one-lan"
    users = (_user("laptop"), _user("phone"), _user("tablet", has_mobike=False))
    newcomers = (_user("new1"), _user("new2"))

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_swanctl(gateway, authority, [*self.users, *self.newcomers])
        gateway.enable("keepalived")
        # With this script, `systemctl disable` takes 9 s in user-mode Linux.
        gateway.path("/etc/init.d/keepalived").unlink()

    def is_expected(self, packet: ClearPacket) -> bool:
        return packet.protocol == _VRRP
