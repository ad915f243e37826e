"""A pair after `gossipsa setup`, and the control: a plain strongSwan gateway on the same switches."""

from collections.abc import Iterable, Mapping
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.chaos.devices import Device, Twins, configure_router, forget_mapping
from tests.lab.acceptance.clients import ACCESS, PUBLIC_ADDRESSES, User
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Step
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import ip, shell
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, OneLan, gateway_node
from tests.lab.certificates import CertificateAuthority

_CONTROL = gateway_node("control", 30)
_CONTROL_OUTER, _CONTROL_INNER = (port.address.partition("/")[0] for port in _CONTROL.ports)
_POOL, _CONTROL_POOL = "10.99.0.0/24", "10.98.0.0/24"
_SWANCTL = "/etc/swanctl/swanctl.conf"
_START = "Starting point"


def _users(name: str, traits: frozenset[str] = frozenset()) -> list[User]:
    return [
        User(
            name=f"{name}-{side}",
            server=server,
            is_behind_nat="public" not in traits,
            has_mobike="no-mobike" not in traits,
            is_initiator_only="initiator-only" in traits,
            dpd_delay_s=10 if "dpd" in traits else 0,
        )
        for side, server in (("pair", SERVICE_ADDRESS), ("twin", _CONTROL_OUTER))
    ]


class SetUpPair(Layout, GatewayPair):
    """The tutorial, on the strongSwan of the page on one LAN. That has no firewall that could hide a leak."""

    page = "tutorial"
    service_address = SERVICE_ADDRESS
    users = newcomers = ()

    def __init__(self, client_names: Iterable[str]) -> None:
        self._accounts = [user for name in client_names for user in _users(name)]

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        start = [file for file in OneLan.sections()[_START] if file.path == _SWANCTL]
        return {_START: start, **super().sections()}

    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        ip("core", f"route add {_CONTROL_POOL} via {_CONTROL_INNER}")
        # Packets for a forgotten mapping must not loop, and a client's own leak is not the gateway's.
        ip(ACCESS, f"route add blackhole {PUBLIC_ADDRESSES}", "route add blackhole 10.0.0.0/8")
        # A mapping ends only where the history says so. The first command loads conntrack.
        timeout = "net.netfilter.nf_conntrack_udp_timeout"
        shell(f"iptables-legacy -t nat -F; sysctl {timeout}=86400 {timeout}_stream=86400", namespace=ACCESS)

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.for_swanctl(gateway, authority, self._accounts)


class ControlledPair(Mesh):
    client_type = Device

    def __init__(self, layout: SetUpPair, *, image: Path, package: Path, results: Path) -> None:
        super().__init__(layout, image=image, package=package, results=results)
        self.control = Gateway(_CONTROL, layers=[image], scratch=self._scratch)
        self.switched_nodes.append(_CONTROL)
        swanctl = layout.sections()[_START][0].text
        self.control.write(
            _SWANCTL, swanctl.replace(SERVICE_ADDRESS, _CONTROL_OUTER).replace(_POOL, _CONTROL_POOL)
        )
        layout.equip(self.control, self._authority)
        self.boot(self.control)
        # Plain strongSwan forwards packets for a client that has left in the clear.
        no_leak = "FORWARD -o eth0 -m policy --dir out --pol none -j DROP"
        shell(f"iptables-legacy -A {no_leak}", namespace=self.control.name)

    def add_clients(self, clients: Mapping[str, frozenset[str]]) -> dict[str, Twins]:
        """Start each client and its twin. They do not connect yet."""
        added = {name: Twins(*map(self._start_client, _users(name, clients[name]))) for name in clients}
        self.clients = [each.client for each in added.values()]
        configure_router(self._clients, cut_off=())
        forget_mapping()
        return added

    def remove_clients(self) -> None:
        for device in self._clients:
            device.destroy()
        self.clients, self._clients, self._log_lengths = [], [], {}
        self.control.run("swanctl --terminate --ike staff --force")

    def keep_new_logs(self, directory: Path) -> None:
        super().keep_new_logs(directory)
        (directory / "control.log").write_text(self.control.journal(only_new=True))
