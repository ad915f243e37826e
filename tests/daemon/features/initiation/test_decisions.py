"""Which tunnels the holder of a service address initiates, and when."""

from ipaddress import ip_address

import pytest

from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.vici.sa_listing import connections_in, ike_sas_in
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.initiation.checks import check_initiation
from gossipsa.daemon.features.initiation.plan import Plan, is_unanswered, plan_for
from gossipsa.daemon.features.initiation.tunnels import Tunnel, tunnels_of

SERVICE, PEER = ip_address("192.0.2.100"), "198.51.100.7"


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))

    def read(text, name="swanctl.conf"):
        (tmp_path / name).write_text(text.replace(";", "\n"))
        return read_charon_configuration()

    return read


def swanctl(child, local=SERVICE):
    ends = f"local_addrs = {local}; remote_addrs = {PEER}"
    return f"connections {{ site {{ {ends}; children {{ net {{ {child}; }} }} }} }}"


def loaded(*children, remote=PEER):
    listed = {"remote_addrs": [remote], "children": {name: {"mode": "TUNNEL"} for name in children}}
    return dict(connections_in({"site": listed}))


def sa(number, *children, state="ESTABLISHED", **more):
    section = {
        "state": state,
        "initiator": "yes",
        "initiator-spi": f"{number:016x}",
        "responder-spi": f"{number:016x}",
        "remote-host": PEER,
        "remote-port": "500",
        "child-sas": {name: {"name": name, "spi-in": "c1"} for name in children},
    }
    return next(ike_sas_in({"site": section | {key.replace("_", "-"): it for key, it in more.items()}}))


@pytest.mark.parametrize(
    ("child", "kind"),
    [
        ("start_action = start", "started"),
        ("start_action = trap|Start", "started"),
        ("start_action = trap", "resumed"),
        ("dpd_action = restart", "resumed"),
        ("close_action = start", "resumed"),
        ("dpd_action = clear", None),
    ],
)
def test_actions_of_swanctl_conf(files, child, kind):
    expected = (
        [Tunnel(connection="site", address=SERVICE, has_trap="trap" in child, **{kind: {"net"}})]
        if kind
        else []
    )
    assert list(tunnels_of(files(swanctl(child)), loaded("net"))) == expected
    assert list(tunnels_of(files(swanctl(child)), loaded("net", remote="%any"))) == []


def test_actions_of_ipsec_conf_whose_conns_charon_has_merged(files):
    text = (
        f"conn %default; left={SERVICE}; right={PEER}; auto=add;conn site;conn up; auto=start;"
        "conn routed; auto=route;conn dpd; dpdaction=restart;conn close; closeaction=hold"
    )
    (tunnel,) = tunnels_of(files(text, "ipsec.conf"), loaded("site", "up", "routed", "dpd", "close"))
    assert tunnel == Tunnel(
        connection="site", address=SERVICE, started={"up"}, resumed={"routed", "dpd", "close"}, has_trap=True
    )


@pytest.mark.parametrize(
    ("local", "action", "warnings"),
    [
        (SERVICE, "start", 0),
        (f"2001:db8::1, 192.0.2.0/24, {SERVICE}", "start", 0),
        (f"%any, {SERVICE}", "start", 1),
        ("", "start", 1),
        ("192.0.2.10", "start", 1),
        ("%any", "trap", 0),
    ],
)
def test_doctor_warns_of_start_without_a_service_address(files, local, action, warnings):
    read = files(swanctl(f"start_action = {action}", local))
    assert len(list(check_initiation(read, loaded("net"), AddressSettings(own=(SERVICE,))))) == warnings


@pytest.mark.parametrize(
    ("sas", "expected"),
    [
        ([], Plan(initiate=("data", "voice"))),
        ([sa(1, "data", "voice", state="DELETING")], Plan(initiate=("data", "voice"))),
        ([sa(1, "data")], Plan(initiate=("voice",))),
        ([sa(1, "data", tasks_active=["CHILD_CREATE"])], Plan(wait=True)),
        ([sa(1, state="CONNECTING")], Plan(wait=True)),
        ([sa(1, "data", state="PASSIVE")], Plan(wait=True)),
        ([sa(1, "data"), sa(2, "voice", state="REKEYING")], Plan()),
    ],
)
def test_only_missing_children_are_initiated(sas, expected):
    assert plan_for({"data", "voice"}, sas, owned=set(), imported=()) == expected


def test_a_tunnel_that_only_the_kernel_carries_is_not_initiated():
    assert plan_for({"data"}, [], owned={sa(1).spis}, imported=()) == Plan(wait=True)


@pytest.mark.parametrize(
    ("new", "is_replaced"),
    [
        (sa(2, "data"), True),
        (sa(2, "voice"), False),
        (sa(2, "data", initiator="no"), False),
        (sa(2, "data", remote_host="198.51.100.8"), False),
    ],
)
def test_an_import_gives_way_only_to_charons_own_duplicate(new, is_replaced):
    old = sa(1, "data")
    plan = plan_for({"data"}, [old, new], owned={old.spis}, imported={old.spis})
    assert plan == Plan(terminate=(old,) if is_replaced else ())


def test_an_answered_handshake_is_not_cancelled():
    assert is_unanswered(sa(1, state="CONNECTING", responder_spi="0" * 16))
    assert not is_unanswered(sa(1, state="CONNECTING"))
