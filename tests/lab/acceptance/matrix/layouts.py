"""The deployments of the matrix. Both are set up by their manual pages, with no further setting."""

from tests.lab.acceptance.clients import User
from tests.lab.acceptance.deployment import Deployment
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, OneLan
from tests.lab.acceptance.three_sites import SitesWithBird

REFUSER = "refuser"
"""A client that refuses the gateway's rekeys: it insists on a PFS group that the gateways do not propose."""
BYSTANDER = "bystander"
"""A client of the third gateway, which no single fault strikes."""


class Layout(Deployment):
    service_address = ""
    ike_unit = "strongswan"


class Pair(Layout, OneLan):
    service_address = SERVICE_ADDRESS
    users = (
        User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True),
        User(name="tablet", server=SERVICE_ADDRESS, is_behind_nat=True, has_mobike=False),
        User(name=REFUSER, server=SERVICE_ADDRESS, is_behind_nat=True, esp="aes256gcm16-modp3072"),
    )
    newcomers = OneLan.newcomers[:1]


class Sites(Layout, SitesWithBird):
    """amsterdam is the owner, and brussels the standby without clients."""

    users = (
        User(name="road1", server="192.0.2.10"),
        User(name="road2", server="192.0.2.10"),
        User(name="branch", server="192.0.2.10", network="172.20.1.0/24"),
        User(name=BYSTANDER, server="203.0.113.10"),
    )
    newcomers = (User(name="new1", server="192.0.2.10"), User(name="new2", server="198.51.100.10"))


LAYOUTS: dict[str, type[Layout]] = {"pair": Pair, "sites": Sites}
