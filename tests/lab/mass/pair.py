"""Two gateways with the settings of `gossipsa setup`, and the example VPN's DPD, ESP suite and pool."""

import os
import re
from contextlib import suppress
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.cli.common.asking import admin_socket
from gossipsa.cli.setup.plan.charon_plan import (
    SEGMENT_COUNT,
    WITHOUT_MONITOR,
    WITHOUT_ROAMING,
    basic_settings,
    settings_text,
)
from gossipsa.cli.setup.plan.many_clients import FOR_MANY
from gossipsa.daemon.admin.admin_client import ask_daemon
from tests.lab import strongswan, topology
from tests.lab.client_kind import ClientKind
from tests.lab.inner_routes import InnerRoutes
from tests.lab.laboratory import Laboratory
from tests.lab.mass import client
from tests.lab.mass.processors import Processors
from tests.lab.mass.readings import ReadingGaps
from tests.lab.scenarios.race import CLIENTS_VARIABLE
from tests.lab.vrrp_pair import replace_in

POOL = ip_network(
    "10.100.0.0/16" if int(os.environ.get(CLIENTS_VARIABLE, "0")) > 30_000 else "10.99.128.0/17"
)
REAL_CLIENTS, NEWCOMERS = 20, 6


class Pair(Laboratory):
    """Args:
    is_plain: charon keeps its tuning, but does not load the `ha` plugin.
    is_mesh: all of the lab's gateways take part, and announce a route for each client.
    """

    def __init__(
        self, results: Path, *, has_address: bool, is_plain: bool = False, is_mesh: bool = False
    ) -> None:
        kind = ClientKind(service="lan" if has_address else None)
        super().__init__(results, clients=REAL_CLIENTS, bystanders=0, newcomers=NEWCOMERS, kind=kind)
        self.processors, self.readings = Processors(), ReadingGaps()
        topology.put_gateways_in_one_rack(clients=topology.CLIENT_HOSTS)
        first = topology.GATEWAY["a"]
        self.address = kind.gateway_address(first)
        topology.change_server([f"route add {POOL} via {first.inner_address} metric 1"])
        if has_address and not is_mesh:
            self.inner_routes.close()
            self.inner_routes = InnerRoutes(topology.GATEWAYS, linked=(self.address, POOL))
        self._absent = [] if is_mesh else ["c"]
        for name in self._absent:
            del self.gateways[name]
        wanted = (
            *basic_settings(CharonSettings(segment_count=SEGMENT_COUNT)),
            WITHOUT_MONITOR,
            *[WITHOUT_ROAMING] * has_address,
            *FOR_MANY,
        )
        settings = strongswan.charon_settings(plugins=strongswan.PLUGINS + " ha" * (not is_plain))
        for name, charon in self.gateways.items():
            text = re.sub(".*reuse_ikesa.*", "", settings).replace("@LOG@", str(charon.log))
            (charon.directory / "strongswan.conf").write_text(text + settings_text(wanted))
            edits = {
                " proposals = ": f" dpd_delay = 300s\nproposals = {client.IKE_PROPOSAL},",
                "esp_proposals = ": f"rekey_time = 0\nesp_proposals = {client.ESP_PROPOSAL},",
                topology.GATEWAY[name].pool: str(POOL),
            }
            replace_in(file := charon.swanctl_directory / "swanctl.conf", edits)
            if has_address and not is_mesh:
                # With the standby's own address too, both would be active, and lease in alternating blocks.
                file.write_text(re.sub("local_addrs = .*", f"local_addrs = {self.address}", file.read_text()))
            charon.add("", identities=client.IDENTITIES, secret=client.KEY)

    def start_gateways(self) -> None:
        super().start_gateways()
        for name, charon in self.gateways.items():
            self.processors.assign(name, charon=charon.pid)

    def start_daemons(self, *, reserves_leases: bool = True) -> None:
        with self.readings.installed():
            self.start_gossipsa(
                replicas=1 if self._absent else 2,
                without=self._absent,
                ike="reserve_leases = true\n" * reserves_leases,
                kernel="" if self._absent else "announce_own_clients = true\n",
            )
        for name in self.nodes:
            self._assign(name)

    def power_cut(self, name: str) -> int:
        # A large gossipsa dies so slowly that charon could still answer a probe, and veto the takeover.
        topology.cut(topology.GATEWAY[name])
        return super().power_cut(name)

    def boot_again(self, name: str) -> None:
        flush = f"ip address flush to {topology.GATEWAY[name].service(4)}/32"
        topology.in_namespace(name, flush.split())
        self.power_on(name, without_power=self._absent)
        self._assign(name)

    def _assign(self, name: str) -> None:
        self.processors.assign(name, gossipsa=self.nodes[name].pid, charon=self.gateways[name].pid)

    def cpu_seconds(self, **others: int) -> dict[str, float]:
        """In seconds of one core."""
        return {name: each * self.processors.cores for name, each in super().cpu_seconds(**others).items()}

    def watch_processors(self) -> None:
        # A daemon may just be ending.
        with suppress(OSError):
            used = self.cpu_seconds()
            self.processors.watch({name: used[name] for name in used if name.split()[-1] in self.gateways})

    def ask(self, name: str, operation: str = "summary") -> dict[str, Any]:
        return ask_daemon(admin_socket(self.nodes[name].configuration), {"op": operation})

    def memory_bytes(self, name: str) -> int:
        pages = Path(f"/proc/{self.nodes[name].pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGE_SIZE")

    def stats(self, name: str) -> dict[str, Any]:
        with self.gateways[name].vici() as vici:
            return vici.request("stats")
