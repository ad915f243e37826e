"""How address groups are read, and which layouts `doctor` reports."""

from ipaddress import ip_address

import pytest

from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.groups.checks import check_return_paths
from gossipsa.errors import ConfigurationError

ONE, TWO, INNER = map(ip_address, ("192.0.2.100", "192.0.2.101", "10.0.0.100"))


@pytest.fixture
def load(tmp_path):
    def read(text):
        (tmp_path / "gossipsa.toml").write_text(f'[gateway]\nlisten = "192.0.2.10"\n[addresses]\n{text}')
        configuration = load_configuration(tmp_path / "gossipsa.toml")
        return configuration.gateway.addresses, configuration.address_backend

    return read


def table(*addresses, routes=()):
    return f"\n[[addresses.group]]\naddresses = {list(map(str, addresses))}\nroutes = {list(routes)}"


def test_linked_addresses_are_a_group(load):
    older = load(f'takes = ["{ONE}"]\ninterface = "wan"\nlinked = {{ "{ONE}" = ["{INNER}"] }}')
    service, host = load(table(f"{ONE} dev wan", INNER))
    assert (service, host.groups) == (older[0], older[1].groups)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (table(), "1 to 64"),
        (table(f"{ONE}/33"), "from 1 to 32"),
        (table(f"{ONE} dev"), "exactly one value"),
        (table(f"{ONE} label x"), "not supported"),
        (table(ONE, "fe80::1"), "needs a device"),
        (table("fe80::1 dev lan"), "link-local"),
        (table(ONE, "192.0.2.10"), "cannot move"),
        (table(ONE, INNER) + table(TWO, INNER), "listed twice"),
        (table(ONE, routes=["default"]), "no next hop"),
        (table(ONE, routes=["10.0.0.0/8 via fd00::1"]), "one family"),
        (f'own = ["{INNER}"]' + table(ONE, INNER), f"list only {ONE}"),
        ('by = "route"' + table(f"{ONE}/24"), 'need by = "lan"'),
        ("[addresses.group]", "list of tables"),
        ("[[addresses.group]]\naddress = []", "did you mean"),
    ],
)
def test_a_faulty_group_is_refused(load, text, complaint):
    with pytest.raises(ConfigurationError, match=complaint):
        load(text)


@pytest.mark.parametrize(
    ("text", "local", "cause"),
    [
        (table(ONE, INNER) + table(TWO, INNER + 1), [], "share the pool"),
        (table(ONE, INNER) + table(TWO, INNER + 1), [ONE, TWO], "share the pool"),
        (table(ONE, INNER) + table(TWO, INNER + 1), [TWO], None),
        (table(ONE, INNER) + table(TWO), [TWO], "no inner next hop"),
        (table(ONE, TWO, INNER), [], None),
        (table(ONE) + table(TWO), [], None),
    ],
)
def test_a_pool_must_follow_one_next_hop(load, text, local, cause):
    pool = Pool(name="staff", base="10.99.0.1", size=254, connections=("rw",))
    findings = check_return_paths(*load(text), [pool], {"rw": local})
    assert [cause in each.cause for each in findings] == [True] * bool(cause)
