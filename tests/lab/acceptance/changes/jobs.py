"""For each section of the page, a function that follows its steps and asserts what clients then get."""

import re
import shutil
from collections.abc import Callable
from ipaddress import ip_address, ip_network

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from tests.lab.acceptance.changes.pair import (
    BRANCH,
    CAROL,
    LAPTOP,
    MIGRANT,
    NEW_ADDRESS,
    STRANGER,
    VISITOR,
    ManagedPair,
)
from tests.lab.acceptance.clients import LabClient
from tests.lab.acceptance.manual import DOCS, Command, File, Step, read_page
from tests.lab.acceptance.matrix.mesh import comes_true
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS

RECIPE = "../examples/push-vpn/README"
PAGES = (RECIPE, "operations", "service-addresses")
_DEVICES = """
connections {
    devices {
        proposals = aes256-sha256-modp2048
        pools = staff
        local {
            id = vpn.example.net
        }
        children {
            net {
                local_ts = 10.0.0.0/16
            }
        }
        remote {
            auth = pubkey
            id = laptop7
        }
    }
}
"""


def sections() -> dict[str, list[Step]]:
    """Return the steps of each job. The first begins by copying the shipped script to the workstation."""
    found = {
        heading: steps for page in PAGES for heading, steps in read_page(page, ["alpha", "beta"]).items()
    }
    script = File("workstation", "/root/push-vpn", (DOCS / RECIPE).with_name("push-vpn").read_text())
    found["Distribute strongSwan's files"].insert(0, script)
    return {heading: found[heading] for heading in JOBS}


class Jobs:
    """Each job starts with the service address on alpha, and relies on the jobs before it."""

    def __init__(self, pair: ManagedPair) -> None:
        self._pair, self._follow = pair, pair.operator.follow
        self._carol, self._branch, self._visitor, self.migrant = map(
            pair.start_client, (CAROL, BRANCH, VISITOR, MIGRANT)
        )

    def distribute(self, steps: list[Step]) -> None:
        alpha, beta = self._pair.gateways
        beta.write("/etc/swanctl/conf.d/stray.conf", "")
        self._follow(steps)
        assert not beta.path("/etc/swanctl/conf.d/stray.conf").exists()
        self._pair.workstation.write("/root/swanctl/conf.d/typo.conf", "connections {\n")
        failed = self._pair.operator.type("workstation", "./push-vpn").returncode
        self._pair.workstation.path("/root/swanctl/conf.d/typo.conf").unlink()
        assert failed
        assert not alpha.path("/etc/swanctl/conf.d/typo.conf").exists()
        self._follow([Command("workstation", "./push-vpn")])

    def add_user(self, steps: list[Step]) -> None:
        assert not self._carol.connect()
        self._follow(steps)
        self._on_both(lambda: self._pair.serves(self._carol))

    def disconnect_user(self, steps: list[Step]) -> None:
        """Her session has come from the other gateway."""
        self._follow(steps)
        assert _is_disconnected(self._carol)

    def remove_user(self, steps: list[Step]) -> None:
        assert self._pair.serves(self._carol)
        self._follow(steps)
        assert _is_disconnected(self._carol)
        self._on_both(lambda: not self._carol.connect())

    def revoke_certificate(self, steps: list[Step]) -> None:
        """Both gateways have validated the certificate against an earlier CRL."""
        authority, home = self._pair.authority, self._pair.workstation.path("/root")
        laptop = self._pair.start_client(LAPTOP)
        (home / "devices/x509ca").mkdir(parents=True)
        authority.trust(home / "devices")
        shutil.copy(home / "devices/x509ca/ca.pem", home / "swanctl/x509ca/devices.pem")
        (home / "swanctl/conf.d/devices.conf").write_text(_DEVICES)
        authority.revoke([], home / "swanctl/x509crl/ca.crl")
        self._follow([Command("workstation", "./push-vpn")])
        self._on_both(lambda: self._pair.serves(laptop))
        authority.revoke([laptop.charon.swanctl_directory / "x509/laptop7.pem"], home / "ca.crl")
        self._follow(steps)
        assert _is_disconnected(laptop)
        self._on_both(lambda: not laptop.connect())

    def add_connection(self, steps: list[Step]) -> None:
        self._pair.allow_branch()
        self._follow(steps)
        self._on_both(lambda: self._pair.serves(self._branch))

    def remove_connection(self, steps: list[Step]) -> None:
        self._follow(steps)
        assert _is_disconnected(self._branch)
        self._on_both(lambda: not self._branch.connect())

    def change_dns(self, steps: list[Step]) -> None:
        self._follow(steps)
        self._on_both(lambda: self._dns_servers() == {"10.0.8.54", "10.0.8.55"})

    def add_pool(self, steps: list[Step]) -> None:
        self._follow(steps)
        assert self._pool_sizes("extra") == [1022, 1022]
        # In this order, a client gets to the new pool without a thousand others before it.
        self._order_pools("extra, staff")
        stranger, pool = self._pair.start_client(STRANGER), ip_network("10.99.16.0/22")
        try:
            self._on_both(lambda: self._pair.serves(stranger) and ip_address(stranger.address) in pool)
        finally:
            stranger.disconnect()
            self._order_pools("staff, extra")

    def grow_pool(self, steps: list[Step]) -> None:
        self._follow(steps)
        assert self._pool_sizes("staff") == [2046, 2046]
        self._on_both(self._serves_visitor)

    def renew_certificate(self, steps: list[Step]) -> None:
        self._follow(steps)
        file = self._pair.workstation.path("/root/swanctl/x509/vpn.pem")
        renewed = x509.load_pem_x509_certificate(file.read_bytes()).public_bytes(Encoding.PEM).decode()
        for gateway in self._pair.gateways:
            assert gateway.run("swanctl --list-certs --pem --subject vpn.example.net").stdout == renewed
        self._on_both(self._serves_visitor)

    def replace_gateway(self, steps: list[Step]) -> None:
        self._follow(steps[:1])
        self._pair.replace_first_host()
        self._follow(steps[1:])
        self._on_both(lambda: self._serves_visitor() and not self._carol.connect())

    def add_address(self, steps: list[Step]) -> None:
        self._visitor.disconnect()
        self._follow(steps)
        self._on_both(lambda: self._pair.serves(self.migrant))

    def renumber_address(self, steps: list[Step]) -> None:
        self._follow(steps)
        self._pair.layout.service_address = NEW_ADDRESS
        self._on_both(
            lambda: all(
                SERVICE_ADDRESS not in each.run("ip -br address").stdout for each in self._pair.gateways
            )
        )

    def _on_both(self, is_as_wanted: Callable[[], bool]) -> None:
        """Check with the service address on each gateway, and leave it on alpha."""
        holder = self._pair.owner()
        try:
            for gateway in (holder, *self._pair.others(holder)):
                self._pair.move_to(gateway)
                assert is_as_wanted(), f"with the address on {gateway.name}"
        finally:
            self._pair.move_to(self._pair.gateways[0])

    def _serves_visitor(self) -> bool:
        return self._pair.serves(self._visitor) and self._visitor.address != self._pair.clients[0].address

    def _dns_servers(self) -> set[str]:
        earlier = len(self._visitor.log())
        assert self._serves_visitor()
        return set(re.findall(r"installing DNS server (\S+)", self._visitor.log()[earlier:]))

    def _pool_sizes(self, name: str) -> list[int]:
        listings = (each.run(f"swanctl --list-pools --name {name}").stdout for each in self._pair.gateways)
        return [int(each.split()[-1]) for each in listings]

    def _order_pools(self, names: str) -> None:
        edit = f"sed -i 's/pools = .*/pools = {names}/' swanctl/swanctl.conf"
        self._follow([Command("workstation", f"{edit} && ./push-vpn")])


def _is_disconnected(client: LabClient) -> bool:
    return comes_true(lambda: not client.session(), 5)


JOBS = {
    "Distribute strongSwan's files": Jobs.distribute,
    "Add a user": Jobs.add_user,
    "Disconnect a user": Jobs.disconnect_user,
    "Remove a user": Jobs.remove_user,
    "Revoke a certificate": Jobs.revoke_certificate,
    "Add a connection": Jobs.add_connection,
    "Remove a connection": Jobs.remove_connection,
    "Change the DNS servers": Jobs.change_dns,
    "Add a pool": Jobs.add_pool,
    "Grow a pool": Jobs.grow_pool,
    "Renew the server certificate": Jobs.renew_certificate,
    "Replace a gateway": Jobs.replace_gateway,
    "Add a service address": Jobs.add_address,
    "Renumber a service address": Jobs.renumber_address,
}
