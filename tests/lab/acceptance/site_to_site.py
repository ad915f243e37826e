"""Branch offices without MOBIKE at the service address of two gateways."""

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import SERVER_ID, User
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair
from tests.lab.certificates import CertificateAuthority

_CONNECTION = """
connections {{
    {user.name} {{
        local_addrs = {address}
        proposals = {user.ike}
        local {{
            auth = psk
            id = {own_id}
        }}
        remote {{
            auth = psk
            id = {user.name}
        }}
        children {{
            net {{
                local_ts = 10.0.0.0/16
                remote_ts = {user.network}
                esp_proposals = {user.esp}
            }}
        }}
    }}
}}
"""


def _branch(name: str, number: int, *, is_behind_nat: bool = False) -> User:
    network = f"172.20.{number}.0/24"
    return User(
        name=name, server=SERVICE_ADDRESS, network=network, has_mobike=False, is_behind_nat=is_behind_nat
    )


class SiteToSite(GatewayPair):
    page = "../examples/networks/site-to-site"
    page_users = (_branch("branch", 1),)
    users = (_branch("shop", 2, is_behind_nat=True),)
    newcomers = (_branch("new1", 3), _branch("new2", 4))
    client_networks = "172.20.0.0/16"

    def equip(self, gateway: Gateway, authority: CertificateAuthority) -> None:
        """Add further branch offices, each in a file of its own as on the page."""
        others = [*self.users, *self.newcomers]
        for user in others:
            connection = _CONNECTION.format(user=user, address=SERVICE_ADDRESS, own_id=SERVER_ID)
            gateway.write(f"/etc/swanctl/conf.d/{user.name}.conf", connection)
        credentials.add_accounts(gateway, others)
