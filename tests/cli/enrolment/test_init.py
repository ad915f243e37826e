"""`gossipsa init` on a bare host. The tests of `setup.plan` cover existing gateways."""

from pathlib import Path

from gossipsa.daemon.config import load_configuration
from tests.cli.operators import Operator
from tests.daemon.doctor.local_charon import needs_charon, running_charon

CONNECTIONS = """connections {
    roadwarriors {
        local_addrs = 198.51.100.7
        local { auth = psk }
        remote { auth = psk }
        children { net { local_ts = 10.1.0.0/16 } }
    }
}
pools { clients { addrs = 10.99.1.0/24 } }
"""


def test_dry_run_writes_nothing(operator: Operator) -> None:
    shown = operator.init("a", "--listen", "192.0.2.1", "--dry-run")
    assert 'listen = "192.0.2.1:7946"' in shown
    assert not operator.config("a").parent.exists()


@needs_charon
def test_init_finds_charon_its_connections_and_pools(operator: Operator, tmp_path: Path) -> None:
    directory = tmp_path / "charon"
    directory.mkdir()
    with running_charon(directory, CONNECTIONS, has_ha=False) as vici:
        config = operator.config("a")
        assert operator.type("init", "--config", config, "--name", "a", "--vici", vici) == 0, operator.said
    assert "connections: roadwarriors" in operator.said
    assert "pools: clients (10.99.1.1-10.99.1.254, swanctl.conf)" in operator.said
    assert "without its ha plugin" in operator.said
    charon = load_configuration(config).charon
    assert charon is not None
    assert (charon.vici_path, charon.segment_count) == (vici, 16)


def test_gateway_behind_a_static_nat_is_found_at_its_public_address(operator: Operator) -> None:
    request = operator.init("a", "--listen", "10.0.0.5", "--advertise", "198.51.100.10")
    gateway = load_configuration(operator.config("a"))
    assert (str(gateway.listen), str(gateway.gateway.mesh_endpoint)) == (
        "10.0.0.5:7946",
        "198.51.100.10:7946",
    )
    operator.admit(request)
    operator.join("b", operator.admit(operator.init("b", "--listen", "192.0.2.2")))
    assert [str(seed) for seed in load_configuration(operator.config("b")).gateway.seeds] == [
        "198.51.100.10:7946"
    ]
