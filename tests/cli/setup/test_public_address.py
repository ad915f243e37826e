"""`gossipsa setup --public-address`."""

import pytest

from tests.cli.setup.test_gateway import FILE, SWANCTL, _host, become_second_host, pytestmark, run
from tests.cli.setup.test_harmful_plans import refusal

__all__ = ["_host", "pytestmark"]

PUBLIC = "--public-address 203.0.113.1 --service-address 192.0.2.101"
PAIR = f"{PUBLIC} --standby-for 192.0.2.102"
INITIATED = """connections { site {
    local_addrs = 192.0.2.101
    remote_addrs = 198.51.100.7
    children { net { start_action = trap } }
} }"""


def test_four_gateways_get_the_setting_enough_replicas_and_the_route(gateway):
    printed = run(gateway, f"--yes {PAIR} --standby-for 192.0.2.103 --standby-for 192.0.2.104")
    assert (
        "ip route add 203.0.113.1/32 " + " ".join(f"nexthop via 192.0.2.10{it}" for it in "1234") in printed
    )
    run(gateway, f"{become_second_host(gateway, printed)} --service-address 192.0.2.102")
    joined = gateway.configuration
    assert (str(joined.public_address), joined.gateway.replication.replicas) == ("203.0.113.1", 3)


@pytest.mark.parametrize(
    ("arguments", "swanctl", "cause"),
    [
        (PUBLIC, SWANCTL, "needs 2 to 4 service addresses"),
        (f"{PAIR} --address-method route", SWANCTL, 'needs by = "lan"'),
        (f"{PUBLIC} --standby-for 10.0.0.102", SWANCTL, "not in one subnet"),
        (f"{PAIR} --public-address 10.0.0.10", SWANCTL, "is on an interface of this host"),
        (PAIR, SWANCTL.replace("192.0.2.10", "203.0.113.1"), "which charon never sees"),
        (PAIR, SWANCTL + INITIATED, "charon initiates from a service address"),
    ],
)
def test_what_the_design_cannot_serve_is_refused(gateway, arguments, swanctl, cause):
    gateway.write(FILE, swanctl)
    gateway.restart_charon()
    assert cause in refusal(gateway, arguments)
