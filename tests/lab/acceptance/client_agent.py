"""The three sites with BIRD, and a laptop behind NAT that only the client agent can protect."""

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import shell
from tests.lab.acceptance.three_sites import SitesWithBird
from tests.lab.certificates import CertificateAuthority


class ClientAgent(SitesWithBird):
    earlier_page = SitesWithBird.page
    page = "../examples/networks/client-agent"
    page_users = (User(name="laptop", server="192.0.2.10", is_behind_nat=True),)
    users = tuple(user for user in SitesWithBird.users if user.network)

    def equip_client(self, host: Gateway, authority: CertificateAuthority) -> None:
        authority.trust(host.path("/etc/swanctl"))
        credentials.add_accounts(host, self.page_users)
        # The gateways ask for an EAP identity, which takes a plugin of this package.
        shell(f"cd {host.path('/')} && dpkg-deb --extract srv/repository/libcharon-extra-plugins_*.deb .")
