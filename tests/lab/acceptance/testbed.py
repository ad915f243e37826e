"""The network, hosts and clients of one deployment, inside the lab's kernel."""

import os
import shutil
from collections.abc import Sequence
from pathlib import Path

from tests.lab.acceptance.clients import ACCESS, Client, LabClient, PageClient, User
from tests.lab.acceptance.console import Operator, say
from tests.lab.acceptance.deployment import INTERNET, Deployment
from tests.lab.acceptance.gateway import Gateway, require_no_incidents
from tests.lab.acceptance.network import shell
from tests.lab.certificates import CertificateAuthority
from tests.lab.kernel import SCRATCH_ENVIRONMENT_NAME
from tests.lab.waiting import wait_until

PATIENCE_S = 90


def delay_clients(netem: str = "") -> None:
    """Give the link to the clients its delay, and further impairments."""
    for router in (ACCESS, INTERNET):
        shell(f"tc qdisc replace dev uplink root netem delay 20ms {netem}", namespace=router)


class Testbed:
    """The steps that the drill and the fault matrix share."""

    client_type = LabClient

    def __init__(self, deployment: Deployment, *, image: Path, package: Path, results: Path) -> None:
        self._deployment = deployment
        self._results = results
        self._scratch = Path(os.environ[SCRATCH_ENVIRONMENT_NAME])
        self._authority = CertificateAuthority()
        layers = (image,)
        self._gateways = [Gateway(node, layers=layers, scratch=self._scratch) for node in deployment.gateways]
        for gateway in self._gateways:
            shutil.copy(package, gateway.path("/root"))
        self._page_clients = [
            PageClient(user, number, layers=layers, scratch=self._scratch)
            for number, user in enumerate(deployment.page_users, start=1)
        ]
        for client in self._page_clients:
            shutil.copy(next(package.parent.glob("gossipsa-client_*.deb")), client.host.path("/root"))
        hosts = [*self._gateways, *(client.host for client in self._page_clients)]
        self._operator = Operator({host.name: host for host in hosts}, scratch=self._scratch)
        self._page = deployment.sections()
        self._clients: list[Client] = [*self._page_clients]
        self._connected: dict[str, Client] = {}

    def keep_logs(self) -> None:
        """Raises RuntimeError if they show a crash."""
        for client in self._clients:
            (self._results / f"{client.name}.log").write_text(client.log())
        for gateway in self._gateways:
            (self._results / f"{gateway.name}.log").write_text(gateway.journal())
        require_no_incidents([*self._gateways, *(client.host for client in self._page_clients)])

    def _build_network(self) -> None:
        self._deployment.build_network(self._scratch)
        delay_clients()

    def _start_without_gossipsa(self) -> None:
        self._operator.follow(self._page.pop("Starting point", []))
        for gateway in self._gateways:
            self._deployment.equip(gateway, self._authority)
        for client in self._page_clients:
            self._deployment.equip_client(client.host, self._authority)
            client.host.power_on()
        self._boot(self._gateways)
        for client in self._page_clients:
            client.host.wait_booted()

    def _sections_before(self, heading: str) -> list[str]:
        headings = list(self._page)
        return headings[: headings.index(heading)]

    def _boot(self, gateways: Sequence[Gateway]) -> None:
        for gateway in gateways:
            gateway.power_on()
        for gateway in gateways:
            gateway.wait_booted()
            say(f"{gateway.name} has booted")
        self._wait_routed(gateways)

    def _wait_routed(self, gateways: Sequence[Gateway]) -> None:
        wait_until(
            lambda: all(map(self._deployment.is_routed, gateways)),
            timeout_s=PATIENCE_S,
            what="routes",
            interval_s=1,
        )

    def _add_client(self, user: User) -> None:
        self._connect(self._start_client(user))

    def _start_client(self, user: User) -> LabClient:
        # A page that creates its own CA leaves the certificate here.
        trusted = self._operator.workstation / "x509ca"
        if not trusted.exists():
            trusted.mkdir()
            self._authority.trust(trusted.parent)
        client = self.client_type(
            user, len(self._clients) + 1, scratch=self._scratch, ca_certificates=trusted
        )
        self._clients.append(client)
        if user.has_certificate:
            self._authority.issue(client.charon.swanctl_directory, user.name)
        client.charon.wait_ready()
        return client

    def _connect(self, client: Client) -> None:
        wait_until(client.connect, timeout_s=PATIENCE_S, what=f"{client.name} to connect", interval_s=0.5)
        self._connected[client.name] = client
        say(f"{client.name} has connected, with address {client.address}")
