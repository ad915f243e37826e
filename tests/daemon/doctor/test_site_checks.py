"""What `doctor` says about the site-to-site tunnels of a real charon."""

from ipaddress import ip_address

import pytest

from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.doctor.charon_facts import find_charon
from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.doctor.site_checks import check_sites, marked_children, read_children
from gossipsa.findings import Finding, GatewayDigest
from tests.daemon.doctor.local_charon import needs_charon, running_charon

pytestmark = needs_charon

SERVICE = AddressSettings(own=(ip_address("192.0.2.100"),))
PEER = "remote_addrs = 198.51.100.1"
AT_SERVICE = f"{PEER}; local_addrs = 192.0.2.100"
ANY, BRANCH, TRAP = "remote_ts = 0.0.0.0/0", "remote_ts = 172.20.1.0/24", "start_action = trap"
CONNECTIONS = {
    "staff": ("", ""),
    "narrowed": ("", ANY),
    "internet": (PEER, ANY),
    "trapped": (PEER, f"{ANY}; {TRAP}"),
    "eight": (PEER, "remote_ts = 11.0.0.0/8"),
    "vti1": (PEER, f"{ANY}; mark_out = 1; {TRAP}"),
    "vti2": (PEER, f"{ANY}; mark_out = 2/0xff"),
    "scripted": (PEER, f"{ANY}; mark_out = 3; updown = true"),
    "primary": (AT_SERVICE, f"{BRANCH}; {TRAP}"),
    "backup": (AT_SERVICE, f"{BRANCH}; {TRAP}"),
    "redirected": (PEER, f"{BRANCH}; {TRAP}"),
}


@pytest.fixture(scope="module")
def children(tmp_path_factory):
    directory = tmp_path_factory.mktemp("sites")
    text = "".join(
        f"connections {{ {name} {{ {ike}; children {{ net {{ local_ts = 10.0.0.0/16; {child}; }} }} }} }};"
        for name, (ike, child) in CONNECTIONS.items()
    )
    with pytest.MonkeyPatch.context() as patch, running_charon(directory, text.replace(";", "\n")) as vici:
        patch.setenv("STRONGSWAN_CONF", str(directory / "strongswan.conf"))
        patch.setenv("SWANCTL_DIR", str(directory))
        return {each.connection_name: each for each in read_children(find_charon((vici,)))}


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ("staff narrowed trapped primary backup", ""),
        ("internet", "internet/net: the remote network is too wide"),
        ("eight vti1 vti2", "not checked: traffic for eight/net, vti1/net, vti2/net may leave"),
        ("primary redirected", "primary, redirected: of tunnels with identical selectors"),
    ],
)
def test_unguarded_and_clashing_tunnels_are_named(children, names, expected):
    outcomes = check_sites([children[name] for name in names.split()], SERVICE)
    said = [each.cause if isinstance(each, Finding) else f"not checked: {each.reason}" for each in outcomes]
    assert [each[: len(expected)] for each in said] == ([expected] if expected else [])


@pytest.mark.parametrize(
    ("alpha", "beta", "expected"),
    [({1, 0x102, 3}, {1}, [("beta", "problem", "vti2/net")]), ({1, 2}, {1, 2}, []), (set(), set(), [])],
)
def test_vti_is_missed_only_if_another_gateway_has_it(children, alpha, beta, expected):
    digests = {
        name: GatewayDigest(unix_s=0, marked_children=marked_children(list(children.values()), keys))
        for name, keys in (("alpha", alpha), ("beta", beta))
    }
    found = compare(digests | {"older": GatewayDigest(unix_s=0)}, own="alpha")
    assert [(each.gateway, each.severity, each.cause.partition(":")[0]) for each in found] == expected
