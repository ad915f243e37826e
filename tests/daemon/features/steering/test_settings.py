import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.steering.boot import steering_of
from gossipsa.errors import ConfigurationError

PUBLIC = 'public = "203.0.113.1"\n'
PAIR = 'own = ["192.0.2.102"]\ntakes = ["192.0.2.101"]\n'
FOUR = 'takes = ["192.0.2.101", "192.0.2.102", "192.0.2.103", "192.0.2.104"]\n'


def load(directory, settings):
    (file := directory / "gossipsa.toml").write_text(
        f'[gateway]\nlisten = "192.0.2.10"\n[addresses]\n{settings}'
    )
    return load_configuration(file)


def test_all_gateways_order_the_service_addresses_alike(tmp_path):
    assert list(map(str, steering_of(load(tmp_path, PUBLIC + PAIR)).addresses)) == [
        "192.0.2.101",
        "192.0.2.102",
    ]


@pytest.mark.parametrize(
    ("settings", "complaint"),
    [
        (f'public = "2001:db8::1"\n{PAIR}', "is not an IPv4 address"),
        (f'public = "224.0.0.1"\n{PAIR}', "clients cannot connect"),
        (f'public = "192.0.2.101"\n{PAIR}', "is also a service address"),
        (f'{PUBLIC}{PAIR}by = "route"', 'needs by = "lan"'),
        (f'{PUBLIC}own = ["192.0.2.101", "2001:db8::1"]', "only with IPv4"),
        (f'{PUBLIC}own = ["192.0.2.101"]\ntakes = ["192.0.2.0/25"]', "names 1"),
        (f'{PUBLIC}{FOUR}own = ["192.0.2.105"]', "names 5"),
        (f"{PUBLIC}{FOUR}", "replicas = 3"),
        (f"{PUBLIC}{PAIR}[ike]\nport = 4501", "standard IKE ports"),
    ],
)
def test_what_the_design_cannot_serve_is_refused(tmp_path, settings, complaint):
    with pytest.raises(ConfigurationError, match=f"addresses.public: .*{complaint}"):
        load(tmp_path, settings)
