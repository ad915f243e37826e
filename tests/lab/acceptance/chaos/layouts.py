"""The meshes of the chaos lab, each after `gossipsa setup`, and where the control stands in each."""

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import ACCESS
from tests.lab.acceptance.deployment import CHECK, INTERNET, UPLINK
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Step
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.network import INSIDE, Node, Port, Switch, ip, shell
from tests.lab.acceptance.one_address import GROUPS, PUBLIC_ADDRESS, OneAddress
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, OneLan, gateway_node
from tests.lab.acceptance.three_sites import SitesWithBird
from tests.lab.acceptance.two_data_centres import TwoDataCentres
from tests.lab.certificates import CertificateAuthority
from tests.lab.other_daemons import ROOT

SWANCTL = "/etc/swanctl/swanctl.conf"
SERVER_6 = "fd00:8::80"
_START = "Starting point"


@dataclasses.dataclass(frozen=True)
class Entrance:
    """An address to which clients connect.

    Attributes:
        next_hop: where the inner router sends their traffic; empty if it learns that by BGP.
        sites: the first two bytes of its sites' networks.
    """

    address: str
    next_hop: str
    pool: str
    sites: str = ""


class SetUpPair(Layout, GatewayPair):
    """The tutorial, on the strongSwan of the page on one LAN. That has no firewall that could hide a leak."""

    page = "tutorial"
    service_address = SERVICE_ADDRESS
    users = newcomers = ()

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        start = [file for file in OneLan.sections()[_START] if file.path == SWANCTL]
        return {_START: start, **super().sections()}


class ChaosLayout(Layout):
    users = newcomers = ()
    roots = (ROOT,)
    entrances: Sequence[Entrance]
    """One for IPv6 comes last."""
    public_address = ""
    """If there is one, all clients connect to it, and a hash chooses their entrance."""
    homes: Sequence[int] = (0, 1, 2)
    """The positions of the entrances' home gateways."""
    control: Node
    control_entrances: Sequence[Entrance]

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_swanctl(gateway, authority, ())


def _dual_stack(name: str, host: int) -> Node:
    node = gateway_node(name, host)
    ports = [
        dataclasses.replace(port, address_6=f"{prefix}::{host}/64")
        for port, prefix in zip(node.ports, ("2001:db8:1", "fd00"), strict=True)
    ]
    return Node(name, ports, [*node.routes, "::/0 via 2001:db8:1::1", "fd00:8::/64 via fd00::1"])


class Ipv4Pair(ChaosLayout, SetUpPair):
    """The pair that the previous release sets up."""

    entrances = (Entrance(SERVICE_ADDRESS, "10.0.0.100", "10.99.0.0/24", "172.20"),)
    control = gateway_node("control", 30)
    control_entrances = (Entrance("192.0.2.30", "10.0.0.30", "10.98.0.0/24", "172.30"),)


class Pair(Ipv4Pair):
    gateways = (_dual_stack("alpha", 10), _dual_stack("beta", 20))
    entrances = (*Ipv4Pair.entrances, Entrance("2001:db8:1::100", "fd00::100", "fd00:99::/120"))
    control = _dual_stack("control", 30)
    control_entrances = (*Ipv4Pair.control_entrances, Entrance("2001:db8:1::30", "fd00::30", "fd00:98::/120"))
    setup_options = (
        " ".join(f"--linked-address {SERVICE_ADDRESS}={each}" for each in ("2001:db8:1::100", "fd00::100"))
        # Setup would propose the router for IPv4, but finds no target for IPv6, and so none at all.
        + f" --target 10.0.0.1 --target {SERVER_6}",
        "",
    )
    """For each gateway, what is added to the tutorial's command."""

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        sections = super().sections()
        for which, options in zip(("first", "second"), cls.setup_options, strict=True):
            steps = sections[f"Set up the {which} gateway"]
            steps[0] = dataclasses.replace(steps[0], text=f"{steps[0].text} {options}")
        return sections

    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        for host, addresses, route in (
            (ACCESS, {"uplink": "2001:db8:65::2"}, "::/0 via 2001:db8:65::1"),
            (
                INTERNET,
                {"uplink": "2001:db8:65::1", "outer": "2001:db8:1::1"},
                "2001:db8:64::/48 via 2001:db8:65::2",
            ),
            ("core", {"inner": "fd00::1", "servers": "fd00:8::1"}, "blackhole ::/0"),
            ("server", {"eth0": SERVER_6}, "::/0 via fd00:8::1"),
        ):
            added = (f"address add {address}/64 dev {link} nodad" for link, address in addresses.items())
            ip(host, *added, f"route add {route}")
            shell("echo 1 > /proc/sys/net/ipv6/conf/all/forwarding", namespace=host)

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        super().equip(gateway, authority)
        settings = (f"net.ipv6.conf.all.{each} = 1\n" for each in ("forwarding", "keep_addr_on_down"))
        gateway.write("/etc/sysctl.d/ipv6.conf", "".join(settings))


class TwoActive(Pair):
    entrances = (
        Pair.entrances[0],
        Entrance("192.0.2.101", "10.0.0.101", "10.99.1.0/24", "172.21"),
        Pair.entrances[1],
    )
    setup_options = (
        f"{Pair.setup_options[0]} --standby-for 192.0.2.100/31 --linked-address 192.0.2.101=10.0.0.101",
        "--service-address 192.0.2.101",
    )


class Steered(ChaosLayout, OneAddress):
    public_address, service_address = PUBLIC_ADDRESS, GROUPS[0][0]
    entrances = tuple(Entrance(*each) for each in GROUPS)
    control, control_entrances = Ipv4Pair.control, Ipv4Pair.control_entrances


class Sites(ChaosLayout, SitesWithBird):
    """The control is a fourth site, with static routes."""

    entrances = (
        Entrance("192.0.2.10", "10.0.1.10", "10.99.1.0/24", "172.20"),
        Entrance("198.51.100.10", "10.0.2.10", "10.99.2.0/24", "172.21"),
        Entrance("203.0.113.10", "10.0.3.10", "10.99.3.0/24"),
    )
    control = Node(
        "control",
        [Port("eth0", "100.65.0.30/24", UPLINK), Port("eth1", "10.0.8.30/24", Switch("servers", INSIDE))],
        ["default via 100.65.0.1"],
    )
    control_entrances = (Entrance("100.65.0.30", "10.0.8.30", "10.98.0.0/24", "172.30"),)

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        super().equip(gateway, authority)
        if gateway.node is not self.control:
            gateway.enable(self.routing_unit)


class OnePool(Sites):
    """No site has a pool to announce, so each client has its own route."""

    entrances = tuple(dataclasses.replace(each, pool="10.99.16.0/20") for each in Sites.entrances)


class Routed(ChaosLayout, TwoDataCentres):
    """The whole page, with an address for each site. The control is a third site, with static routes."""

    service_address = "198.51.100.1"
    entrances = (
        Entrance(service_address, "", "10.99.1.0/24", "172.20"),
        Entrance("198.51.100.2", "", "10.99.2.0/24", "172.21"),
    )
    homes = (0, 2)
    control, control_entrances = Sites.control, Sites.control_entrances

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        """No drill follows this page, so its checks end the set-up."""
        sections = super().sections()
        checks = sections.pop(CHECK)
        return {**sections, "Checks": checks, CHECK: []}

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        super().equip(gateway, authority)
        if gateway.node is not self.control:
            gateway.enable("bird")


LAYOUTS: dict[str, type[ChaosLayout]] = {
    "pair": Pair,
    "active": TwoActive,
    "sites": Sites,
    "routed": Routed,
    "one-address": Steered,
}


def layout_for(name: str, *, is_previous: bool) -> type[ChaosLayout]:
    if name == "one-pool":
        return OnePool
    return Ipv4Pair if is_previous and name == "pair" else LAYOUTS[name]
