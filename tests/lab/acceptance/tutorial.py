"""The pages that use `gossipsa setup`. All clients are behind NAT."""

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import User
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.images import FRESH
from tests.lab.acceptance.manual import Step
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, OneLan
from tests.lab.certificates import CertificateAuthority
from tests.lab.stand_ins import STAND_INS


def _user(name: str, ike: str = "aes256-sha256-modp2048", esp: str = "aes256-sha256", **options) -> User:
    return User(name=name, server=SERVICE_ADDRESS, is_behind_nat=True, ike=ike, esp=esp, **options)


class Tutorial(GatewayPair):
    """The example VPN on fresh hosts, then the tutorial. Three clients propose what built-in ones do."""

    earlier_page = "../examples/networks/example-vpn"
    page = "tutorial"
    ike_daemon = FRESH
    page_users = (_user("client"),)
    users = (
        # The page's PowerShell commands replace the default proposals of Windows.
        _user("windows"),
        *(
            _user(each.name, each.ike, each.esp, has_mobike=each.has_mobike)
            for each in STAND_INS
            if each.name != "windows"
        ),
    )
    newcomers = (_user("new1"), _user("new2"))

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        gateway.path("/etc/sysctl.d/forward.conf").unlink()
        credentials.add_accounts(gateway, [*self.users, *self.newcomers])


class SetupFromKeepalived(OneLan):
    """The gateways and connected clients of the page on one LAN, migrated with one command on each."""

    @classmethod
    def sections(cls) -> dict[str, list[Step]]:
        return {**super().sections(), CHECK: []}
