"""The pair of the tutorial, and a workstation that reaches it with SSH."""

import dataclasses
import shutil
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import LabClient, User
from tests.lab.acceptance.console import Operator
from tests.lab.acceptance.gateway import Gateway, require_no_incidents
from tests.lab.acceptance.images import CHARON_SYSTEMD, gateway_image
from tests.lab.acceptance.manual import Step
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import ip
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, gateway_node
from tests.lab.certificates import CertificateAuthority
from tests.lab.debian_root import DebianRoot
from tests.lab.systems import System

NEW_ADDRESS = "192.0.2.101"
_BRANCH_NETWORK = "172.20.1.0/24"
_SSH = """
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "alpha,beta $(cat /etc/ssh/ssh_host_ed25519_key.pub)" > /root/.ssh/known_hosts
echo 'KexAlgorithms curve25519-sha256' > /root/.ssh/config
echo 'UsePAM no' > /etc/ssh/sshd_config.d/lab.conf
"""


def _user(name: str, server: str = SERVICE_ADDRESS, network: str = "") -> User:
    proposals = {"ike": "aes256-sha256-modp2048", "esp": "aes256-sha256"}
    return User(name=name, server=server, network=network, is_behind_nat=True, **proposals)


BYSTANDER, VISITOR, MIGRANT = _user("bystander"), _user("visitor"), _user("migrant", NEW_ADDRESS)
STRANGER = _user("stranger")
"""Has never had a lease, which charon would prefer to one from another pool."""
CAROL, BRANCH = _user("carol"), _user("branch", network=_BRANCH_NETWORK)
"""The page adds and removes these two."""
LAPTOP = dataclasses.replace(_user("laptop7"), has_certificate=True)


class ExamplePair(Layout, GatewayPair):
    earlier_page = "../examples/networks/example-vpn"
    page = "tutorial"
    service_address = SERVICE_ADDRESS
    users = (BYSTANDER,)
    newcomers = ()

    @classmethod
    def image(cls, system: System) -> DebianRoot:
        bare = gateway_image(system, CHARON_SYSTEMD)
        return dataclasses.replace(
            bare,
            name=f"{system.name}-ssh",
            packages=(*bare.packages, "libcharon-extra-plugins", "openssh-server", "openssl", "rsync"),
            script=bare.script + _SSH,
        )

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        """The image has strongSwan, and the lab provides the clients."""
        return {
            heading: [each for each in steps if each.host != "client" and "@client:" not in each.text]
            for heading, steps in super().sections().items()
            if heading != "Install strongSwan"
        }

    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        ip("core", f"route add {_BRANCH_NETWORK} via 10.0.0.100")

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        credentials.add_accounts(gateway, [BYSTANDER, VISITOR, MIGRANT, STRANGER])


class ResolvingClient(LabClient):
    """Asks for DNS servers, and logs them."""

    plugins = f"{LabClient.plugins} resolve"
    plugin_settings = "resolve { file = /run/resolv.conf }"


class ManagedPair(Mesh):
    client_type = ResolvingClient

    def __init__(self, *, image: Path, package: Path, results: Path) -> None:
        self._package, self._layers = package, (image,)
        super().__init__(ExamplePair(), image=image, package=package, results=results)

    @property
    def operator(self) -> Operator:
        return self._operator

    def _set_up(self) -> None:
        self.workstation = Gateway(
            gateway_node("workstation", 50), layers=self._layers, scratch=self._scratch
        )
        self.workstation.write("/etc/hosts", "10.0.0.10 alpha\n10.0.0.20 beta\n")
        self.workstation.path("/etc/systemd/system/default.target").symlink_to(
            "/lib/systemd/system/basic.target"
        )
        self.operator.hosts["workstation"] = self.workstation
        self.boot(self.workstation)
        super()._set_up()
        shutil.copytree(self.workstation.path("/root/x509ca"), self.operator.workstation / "x509ca")

    @property
    def authority(self) -> CertificateAuthority:
        return self._authority

    def start_client(self, user: User) -> LabClient:
        return self._start_client(user)

    def serves(self, client: LabClient) -> bool:
        """Tell whether the client can connect, and then has traffic."""
        return client.connect() and self._has_traffic(client)

    def move_to(self, gateway: Gateway) -> None:
        """Move the service address there, once the pair is healthy."""
        self.wait_ready()
        if (holder := self.owner()) is not gateway:
            self.type(holder, f"gossipsa addresses move {self.layout.service_address} --to {gateway.name}")

    def allow_branch(self) -> None:
        for gateway in self.gateways:
            for match in ("-s {} -m policy --dir in", "-d {} -m policy --dir out"):
                self.type(gateway, f"iptables -A FORWARD {match.format(_BRANCH_NETWORK)} -j ACCEPT")

    def replace_first_host(self) -> None:
        """Power it off, and boot a new disk that has only strongSwan, the firewall and the package file."""
        old, other = self.gateways
        old.shut_down()
        (self._results / f"former-{old.name}.log").write_text(old.journal())
        require_no_incidents([old])
        old.erase_disk()
        shutil.copy(self._package, old.path("/root"))
        shutil.copy(other.path("/etc/iptables/rules.v4"), old.path("/etc/iptables"))
        self.boot(old)
