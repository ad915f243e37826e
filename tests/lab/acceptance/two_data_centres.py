"""Two data centres with two gateways each, and BIRD towards one provider and the inner network.

The router `internet` is the provider. It sends the traffic between the sites' own addresses through
`carrier`, so that the WAN can fail while clients, and probes of a service address, still get through.
"""

import subprocess
from collections.abc import Iterable
from pathlib import Path

from tests.lab.acceptance.deployment import ACCESS_ROUTER, INTERNET, UPLINK, Deployment, internet
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import CHARON_SYSTEMD
from tests.lab.acceptance.manual import Step
from tests.lab.acceptance.network import INSIDE, Node, Port, Switch, build, ip, shell

SERVICE_PREFIX = "198.51.100.0/24"
SITE_TABLES = {"ams": 21, "fra": 22}
"""The provider's tables that have only one site's routes."""
WAN = "delay 5ms"
_SITES = {"ams": ("192.0.2", "10.0.1"), "fra": ("203.0.113", "10.0.2")}
_HOSTS = {f"{site}{number}": (*_SITES[site], 10 * number) for site in _SITES for number in (1, 2)}
_OUTER = {site: Switch(f"outer-{site}") for site in _SITES}
_INNER = {site: Switch(f"inner-{site}", INSIDE) for site in _SITES}
_SERVERS, _WAN = Switch("servers", INSIDE), Switch("wan")
_WAN_TABLE = 10

# Without BFD, a dead gateway's routes stay for the page's hold time: far longer than a failover may take.
_ROUTER = """
router id {loopback};
protocol device {{ }}
protocol direct {{ ipv4; }}
protocol static loopback {{ ipv4; route {loopback}/32 blackhole; }}
protocol kernel {{ ipv4 {{ export where source = RTS_BGP; }}; }}
template bgp gateways {{
    local as {asn};
    {options}
    connect delay time 1;
    connect retry time 2;
    error wait time 1, 2;
    ipv4 {{ import all; export where source = RTS_BGP || proto = "loopback"; }};
}}
"""
_PROVIDER = (
    _ROUTER.format(loopback="198.18.0.1", asn=65000, options="graceful restart on;")
    + "".join(
        f"protocol bgp {name} from gateways {{ neighbor {outer}.{host} as 65001; }}\n"
        for name, (outer, _, host) in _HOSTS.items()
    )
    + "".join(
        f"ipv4 table {site};\n"
        f"protocol pipe {{ table master4; peer table {site}; import none; "
        f'export where proto ~ "{site}?"; }}\n'
        f"protocol kernel {{ kernel table {table}; ipv4 {{ table {site}; export all; }}; }}\n"
        for site, table in SITE_TABLES.items()
    )
)
_REFLECTOR = _ROUTER.format(loopback="10.255.0.1", asn=64512, options="rr client;") + "".join(
    f"protocol bgp {name} from gateways {{ neighbor {inner}.{host} as 64512; }}\n"
    for name, (_, inner, host) in _HOSTS.items()
)


def site_of(name: str) -> str:
    """Return a gateway's site, which is also the name of the provider's interface to it."""
    return name.rstrip("0123456789")


def set_wan(netem: str = WAN) -> None:
    shell(f"tc qdisc replace dev wan root netem {netem}", namespace=INTERNET)


def _gateway(name: str) -> Node:
    (outer, inner, host), site = _HOSTS[name], site_of(name)
    ports = [
        Port("eth0", f"{outer}.{host}/24", _OUTER[site]),
        Port("eth1", f"{inner}.{host}/24", _INNER[site]),
    ]
    return Node(name, ports, [f"default via {outer}.1", f"10.0.0.0/16 via {inner}.1"])


def _outer_ports(host: int) -> list[Port]:
    ports = [Port(site, f"{outer}.{host}/24", _OUTER[site]) for site, (outer, _) in _SITES.items()]
    return [*ports, Port("wan", f"100.66.0.{host}/24", _WAN)]


class TwoDataCentres(Deployment):
    page = "deployments/two-data-centres"
    ike_daemon = CHARON_SYSTEMD
    gateways = tuple(map(_gateway, _HOSTS))
    server = "10.0.8.80"
    provider: subprocess.Popen[bytes]
    """The provider's BIRD."""

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        sections = super().sections()
        return {"Starting point": sections.pop("Configure strongSwan and BIRD"), **sections}

    def build_network(self, scratch: Path) -> None:
        inner_ports = [Port(site, f"{inner}.1/24", _INNER[site]) for site, (_, inner) in _SITES.items()]
        build(
            [UPLINK, *_OUTER.values(), *_INNER.values(), _SERVERS, _WAN],
            routers=[
                ACCESS_ROUTER,
                internet(_outer_ports(1), [f"blackhole {SERVICE_PREFIX}"]),
                Node("carrier", _outer_ports(2), ["default via 100.66.0.1"]),
                Node("core", [*inner_ports, Port("servers", "10.0.8.1/24", _SERVERS)]),
            ],
            hosts=[Node("server", [Port("eth0", f"{self.server}/24", _SERVERS)], ["default via 10.0.8.1"])],
        )
        for router in (INTERNET, "carrier"):
            files = "/proc/sys/net/ipv4/conf/*/rp_filter /proc/sys/net/ipv4/conf/*/send_redirects"
            shell(f"for each in {files}; do echo 0 > $each; done", namespace=router)
        one, other = (f"{outer}.0/24" for outer, _ in _SITES.values())
        ip(
            INTERNET,
            f"route add default via 100.66.0.2 table {_WAN_TABLE}",
            f"rule add from {one} to {other} table {_WAN_TABLE}",
            f"rule add from {other} to {one} table {_WAN_TABLE}",
        )
        set_wan()
        self._controls = [scratch / f"{router}.ctl" for router in ("core", INTERNET)]
        for control, text in zip(self._controls, (_REFLECTOR, _PROVIDER), strict=True):
            file = control.with_suffix(".conf")
            file.write_text(text)
            self.provider = subprocess.Popen(
                ["ip", "netns", "exec", control.stem, "bird", "-f", "-c", file, "-s", control]
            )

    def provider_command(self, command: str) -> None:
        shell(f"birdc -s {self._controls[-1]} {command}")

    def filter_out(self, names: Iterable[str]) -> None:
        """Let the provider accept no prefix from these gateways, and all from the others."""
        text = _PROVIDER
        for session in (f"protocol bgp {name} from gateways {{" for name in names):
            text = text.replace(session, f"{session} ipv4 {{ import none; }};")
        self._controls[-1].with_suffix(".conf").write_text(text)
        self.provider_command("configure")

    def is_routed(self, gateway: Gateway) -> bool:
        shown = shell("; ".join(f"birdc -s {each} show protocols {gateway.name}" for each in self._controls))
        return shown.count("Established") == len(self._controls)
