"""A pair that initiates two tunnels to a cloud and one to a Libreswan branch, beside road warriors."""

import re
from types import SimpleNamespace

from tests.lab import other_daemons
from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import SERVER_ID, AccessLine, User
from tests.lab.acceptance.manual import Command, File
from tests.lab.acceptance.network import ip
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, OneLan
from tests.lab.acceptance.testbed import PATIENCE_S
from tests.lab.acceptance.traffic import Flow
from tests.lab.bird import Bird
from tests.lab.libreswan import start_pluto
from tests.lab.strongswan import PLUGINS, Charon, charon_settings
from tests.lab.waiting import wait_until

_CLOUD = User(name="provider", server=SERVICE_ADDRESS)
_BRANCH = User(name="branch", server=SERVICE_ADDRESS, network="172.20.1.0/24")
_BRANCH_ADDRESS = "100.64.21.2"
_TUNNELS = {1: ("100.64.20.2", "169.254.10"), 2: ("100.64.20.3", "169.254.11")}
"""The provider's address, and the network inside the tunnel."""

_STAFF = f"""connections {{
    staff {{
        version = 2; local_addrs = {SERVICE_ADDRESS}; pools = staff
        local {{ auth = pubkey; certs = {SERVER_ID}.pem; id = {SERVER_ID}; }}
        remote {{ auth = eap-mschapv2; eap_id = %any; }}
        children {{ net {{ local_ts = 10.0.0.0/16; }} }}
    }}
}}
pools {{ staff {{ addrs = 10.99.0.0/24; }} }}
"""
_TO_BRANCH = f"""connections {{
    branch {{
        version = 2; local_addrs = {SERVICE_ADDRESS}; remote_addrs = {_BRANCH_ADDRESS}
        proposals = {_BRANCH.ike}; mobike = no
        local {{ auth = psk; id = {SERVER_ID}; }}
        remote {{ auth = psk; id = {_BRANCH.name}; }}
        children {{ net {{
            local_ts = 10.0.0.0/16; remote_ts = {_BRANCH.network}
            esp_proposals = aes256gcm16-ecp384; start_action = trap|start
        }} }}
    }}
}}
"""
_PROVIDER = """connections {{ cloud{number} {{
    local_addrs = {address}; proposals = aes256gcm16-prfsha384-ecp384; dpd_delay = 10s
    local {{ auth = psk; id = {address}; }}
    remote {{ auth = psk; }}
    children {{ net {{
        local_ts = 0.0.0.0/0; remote_ts = 0.0.0.0/0; esp_proposals = aes256gcm16-ecp384
        mark_in = {number}; mark_out = {number}
    }} }}
}} }}
"""
# Each tunnel announces a network of its own, so that each carries one of the flows.
_SESSION = """
protocol static {{ ipv4; route 172.31.{number}.0/24 blackhole; }}
protocol bgp {{
    local as 64512; neighbor {inside}.2 as 65000; passive; hold time 30; graceful restart on;
    ipv4 {{ import all; export where net = 172.31.{number}.0/24; }};
}}
"""
_LIBRESWAN = f"""
conn office
    left={_BRANCH_ADDRESS}
    leftid=@{_BRANCH.name}
    leftsubnet={_BRANCH.network}
    leftupdown=%disabled
    right={SERVICE_ADDRESS}
    rightid=@{SERVER_ID}
    rightsubnet=10.0.0.0/16
    authby=secret
    ike=aes_gcm256-sha2_384;dh20
    esp=aes_gcm256
    auto=add
"""


class CloudVpn(GatewayPair):
    page = "../examples/networks/cloud-vpn"
    users = OneLan.users[:2]
    newcomers = OneLan.newcomers
    roots = (other_daemons.ROOT,)

    def build_network(self, scratch):
        super().build_network(scratch)
        ip("core", "route add 172.16.0.0/12 via 10.0.0.100")
        self._start_provider(scratch)
        self._start_branch(scratch / "pluto")

    def equip(self, gateway, authority):
        credentials.for_swanctl(gateway, authority, [*self.users, *self.newcomers, _BRANCH])
        gateway.write("/etc/swanctl/conf.d/staff.conf", _STAFF.replace(";", "\n"))
        gateway.enable("bird")

    def flows(self, clients, gateways):
        return [
            *super().flows(clients, gateways),
            Flow("server > branch", "server", self.server, "172.20.1.1"),
            *(Flow(f"server > cloud{each}", "server", self.server, f"172.31.{each}.1") for each in _TUNNELS),
        ]

    def try_faults(self, operator):
        """Add the branch only now: `setup` restarts charon, which would initiate the tunnel again."""
        for host in ("beta", "alpha"):
            file = File(host, "/etc/swanctl/conf.d/branch.conf", _TO_BRANCH.replace(";", "\n"))
            operator.follow([file, Command(host, "swanctl --load-conns")])
        self._wait_for_pluto("established Child SA")
        wait_until(lambda: self._bird.established() == 2, timeout_s=PATIENCE_S, what="BGP", interval_s=1)
        self._verified = operator.type("alpha", f"gossipsa verify {self.server}").stdout
        return {}

    def finish(self, operator, survivors):
        log = self._charon.log.read_text()
        initiated = {f"cloud{n}": len(re.findall(rf"cloud{n}\[\d+\] established", log)) for n in _TUNNELS}
        return {
            # A rekeyed IKE_SA is also logged as established, but authenticates nobody.
            "initiated": initiated | {"branch": self._pluto_log.read_text().count("authenticated peer")},
            "bgp_flows": [f"server > cloud{each}" for each in _TUNNELS],
            "bgp_routes": survivors[0].run("ip route show proto bird").stdout,
            "verify": self._verified,
        }

    def _start_provider(self, scratch):
        AccessLine(_CLOUD.name, user=_CLOUD, number=20).plug_in()
        swanctl = "secrets { ike { secret = replace-this-key; } };"
        bird = "router id 100.64.20.2; protocol device { }\n"
        bird += "protocol kernel { ipv4 { export where source = RTS_BGP; }; }"
        for number, (address, inside) in _TUNNELS.items():
            ip(
                _CLOUD.name,
                "route replace blackhole 10.0.0.0/16 metric 4000",
                f"address replace {address}/24 dev eth0",
                f"link add vti{number} up type vti local {address} remote {SERVICE_ADDRESS} key {number}",
                f"address add {inside}.1/30 dev vti{number}",
                f"address add 172.31.{number}.1/32 dev lo",
            )
            swanctl += _PROVIDER.format(number=number, address=address)
            bird += _SESSION.format(number=number, inside=inside)
        settings = charon_settings(plugins=f"{PLUGINS} openssl", daemon="install_routes = no")
        self._charon = Charon(_CLOUD.name, scratch, settings=settings, swanctl=swanctl.replace(";", "\n"))
        self._charon.start()
        self._charon.wait_ready()
        self._bird = Bird(_CLOUD.name, scratch, bird)
        self._bird.start()

    def _start_branch(self, directory):
        AccessLine(_BRANCH.name, user=_BRANCH, number=21).plug_in()
        pluto = other_daemons.OtherDaemon(SimpleNamespace(name=_BRANCH.name), directory)
        self._pluto_log = directory / "pluto.log"
        secrets = f'@{_BRANCH.name} @{SERVER_ID} : PSK "{_BRANCH.secret}"'
        start_pluto(pluto, directory, configuration=_LIBRESWAN, secrets=secrets)
        self._wait_for_pluto("added IKEv2 connection")

    def _wait_for_pluto(self, text):
        wait_until(
            lambda: text in self._pluto_log.read_text(),
            timeout_s=PATIENCE_S,
            what=f"Libreswan to log {text!r}",
            interval_s=1,
        )
