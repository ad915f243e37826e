"""`gossipsa setup --public-address`."""

from types import SimpleNamespace

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.cli.setup.mesh import Mesh
from gossipsa.status import AddressStatus, SteeringStatus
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


def test_clients_of_other_gateways_count(gateway, monkeypatch):
    def others_have(clients, public=None):
        used = AddressStatus(address="192.0.2.103", holder="c", clients=clients)
        steering = public and SteeringStatus(public=public, addresses=())
        mesh = Mesh(statuses=(SimpleNamespace(name="c", addresses=(used,), steering=steering),))
        monkeypatch.setattr("gossipsa.cli.setup.gateway.examine_mesh", lambda _: mesh)

    run(gateway, "--yes --service-address 192.0.2.101 --standby-for 192.0.2.102 --standby-for 192.0.2.103")
    others_have(1)
    turn_on, remove = "--yes --public-address 203.0.113.1", "--yes --remove-address 192.0.2.103"
    assert "clients are connected to 192.0.2.103" in run(gateway, turn_on, status=EXIT_CONFIGURATION)
    assert "Point them to another address" in run(gateway, remove, status=EXIT_CONFIGURATION)
    others_have(1, "203.0.113.1")
    run(gateway, turn_on)
    assert "Remove its connection" in run(gateway, remove, status=EXIT_CONFIGURATION)
    others_have(0, "203.0.113.1")
    run(gateway, remove)
    assert "192.0.2.103" not in gateway.config.read_text()
