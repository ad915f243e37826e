"""Three sites with iBGP, road warriors that talk to each other, and a branch office that gateways talk to."""

import itertools
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import Client, User
from tests.lab.acceptance.deployment import ACCESS_ROUTER, CHECK, UPLINK, Deployment, internet
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import CHARON_SYSTEMD
from tests.lab.acceptance.manual import Command, Step, read_page
from tests.lab.acceptance.network import INSIDE, Node, Port, Switch, build, ip, shell
from tests.lab.acceptance.traffic import ANY_SOURCE, Flow
from tests.lab.certificates import CertificateAuthority

_SITES = {"amsterdam": "192.0.2", "brussels": "198.51.100", "frankfurt": "203.0.113"}
_NUMBER = {name: number for number, name in enumerate(_SITES, start=1)}
_OUTER = {name: Switch(f"outer{_NUMBER[name]}") for name in _SITES}
_INNER = {name: Switch(f"inner{_NUMBER[name]}", INSIDE) for name in _SITES}
_SERVERS = Switch("servers", INSIDE)
_BRANCH = "branch"

# Without BFD, a dead gateway's routes stay for the hold time: far longer than a failover may take.
_ROUTE_REFLECTOR = """
router id 10.0.8.1;
protocol device { }
protocol direct { ipv4; }
protocol kernel { ipv4 { export where source = RTS_BGP; }; }
template bgp sites {
    local as 64512;
    rr client;
    hold time 30;
    connect delay time 1;
    connect retry time 2;
    error wait time 1, 2;
    ipv4 { import all; export where source = RTS_BGP; };
}
"""


def _gateway(name: str) -> Node:
    outer, inner = _SITES[name], f"10.0.{_NUMBER[name]}"
    ports = [Port("eth0", f"{outer}.10/24", _OUTER[name]), Port("eth1", f"{inner}.10/24", _INNER[name])]
    return Node(name, ports, [f"default via {outer}.1", f"10.0.0.0/16 via {inner}.1"])


def _user(name: str, site: str = "amsterdam", *, network: str = "") -> User:
    return User(name=name, server=f"{_SITES[site]}.10", network=network)


class SitesWithBird(Deployment):
    page = "../examples/networks/bgp"
    alternative = "With FRR"
    routing_unit = "bird"
    ike_daemon = CHARON_SYSTEMD
    gateways = tuple(map(_gateway, _SITES))
    users = (
        *(_user(f"road{number}") for number in range(1, 5)),
        _user("road5", "brussels"),
        _user(_BRANCH, network="172.20.1.0/24"),
    )
    newcomers = (_user("new1"), _user("new2"))
    server = "10.0.8.80"

    def build_network(self, scratch: Path) -> None:
        core_ports = [Port(name, f"10.0.{_NUMBER[name]}.1/24", _INNER[name]) for name in _SITES]
        build(
            [UPLINK, *_OUTER.values(), *_INNER.values(), _SERVERS],
            routers=[
                ACCESS_ROUTER,
                internet([Port(name, f"{outer}.1/24", _OUTER[name]) for name, outer in _SITES.items()]),
                Node("core", [*core_ports, Port("servers", "10.0.8.1/24", _SERVERS)]),
            ],
            hosts=[Node("server", [Port("eth0", f"{self.server}/24", _SERVERS)], ["default via 10.0.8.1"])],
        )
        peers = "".join(
            f"protocol bgp {name} from sites {{ neighbor 10.0.{number}.10 as 64512; }}\n"
            for name, number in _NUMBER.items()
        )
        (scratch / "core.conf").write_text(_ROUTE_REFLECTOR + peers)
        self._control = scratch / "core.ctl"
        subprocess.Popen(
            ["ip", "netns", "exec", "core", "bird", "-f", "-c", scratch / "core.conf", "-s", self._control]
        )

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_swanctl(gateway, authority, [*self.users, *self.page_users, *self.newcomers])
        gateway.enable(self.routing_unit)

    def is_routed(self, gateway: Gateway) -> bool:
        announced = shell(f"birdc -s {self._control} show route protocol {gateway.name}")
        learned = ip(gateway.name, "route show root 10.99.0.0/16")
        others = [number for name, number in _NUMBER.items() if name != gateway.name]
        return "10.99." in announced and all(f"10.99.{number}.0/24" in learned for number in others)

    def flows(self, clients: Mapping[str, Client], gateways: Sequence[Gateway]) -> list[Flow]:
        road_warriors = [client for name, client in clients.items() if name.startswith("road")]
        pairs = itertools.combinations(road_warriors, 2)
        return [
            *super().flows(clients, gateways),
            *(
                Flow(f"{one.name} > {other.name}", one.name, one.address, other.address)
                for one, other in pairs
            ),
            *(
                Flow(f"{each.name} > branch", each.name, ANY_SOURCE, clients[_BRANCH].address)
                for each in gateways
            ),
        ]


class SitesWithFrr(SitesWithBird):
    alternative = "With BIRD"
    routing_unit = "frr"


class SitesWithAuthority(SitesWithBird):
    """Joins with an offline authority instead of `gossipsa setup`, while clients are connected."""

    page = "reference/authority"

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        sites, own = SitesWithBird.sections(), read_page(cls.page, list(_SITES))
        routing = [each for each in sites["Switch over"] if "gossipsa setup" not in getattr(each, "text", "")]
        return {
            **{heading: sites[heading] for heading in ("Starting point", "Install gossipsa")},
            **{heading: own[heading] for heading in ("Create a mesh", "Add a gateway")},
            "Switch over": [*routing, *(Command(name, "systemctl restart strongswan") for name in _SITES)],
            CHECK: sites[CHECK],
        }
