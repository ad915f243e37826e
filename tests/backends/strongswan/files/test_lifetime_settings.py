"""charon's timers, as gossipsa derives them from its files and its listing."""

import pytest

from gossipsa.backends.strongswan.exporting.lifetimes import listed_lifetimes
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.lifetime_settings import configured_lifetimes
from gossipsa.backends.strongswan.vici.sa_listing import ListedChild, ListedConnection
from gossipsa.core.model.lifetimes import Lifetime

IKE, CHILD = ("rw", ""), ("rw", "net")


@pytest.fixture
def listed(tmp_path, monkeypatch):
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))

    def read(ike="", child="", *, conn=None, charon="", loaded=(14_400, 3_600)):
        (tmp_path / "strongswan.conf").write_text(f"charon {{\n{charon}\n}}\n")
        if conn is None:
            net = f"children {{\nnet {{\nlocal_ts = 10.0.0.0/8\n{child}\n}}\n}}"
            (tmp_path / "swanctl.conf").write_text(f"connections {{\nrw {{\n{ike}\n{net}\n}}\n}}\n")
        else:
            (tmp_path / "ipsec.conf").write_text(f"conn rw\n auto=add\n {conn}\n")
        children = {"net" if conn is None else "rw": ListedChild(rekey_s=loaded[1])}
        connections = {"rw": ListedConnection(rekey_s=loaded[0], children=children)}
        return listed_lifetimes(connections, configured_lifetimes(read_charon_configuration()))

    return read


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", Lifetime(14_400, 1_440, 15_840)),
        ("rekey_time = 1h\nover_time = 50m", Lifetime(3_600, 1_800, 6_600)),
        ("rekey_time = 1 D\nrand_time = 0", Lifetime(86_400, 0, 95_040)),
        ("reauth_time = 8h", Lifetime(0, 2_880, 0)),
        ("rekey_time = 100\nreauth_time = 1000", Lifetime(100, 50, 200)),
        ("rekey_time = 0x10\nrand_time = 99", Lifetime(16, 16, 17)),
    ],
)
def test_timers_of_the_ike_sa(listed, text, expected):
    assert listed(ike=text, loaded=(expected.rekey_s, 3_600)).lifetimes[IKE] == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", Lifetime(3_600, 360, 3_960)),
        ("life_time = 1h", Lifetime(3_272, 328, 3_600)),
        ("rekey_time = 0", Lifetime(0)),
        ("rekey_time = 0\nlife_time = 8h", Lifetime(0, 28_800, 28_800)),
        ("rekey_time = 60s\nlife_time = 80s\nrand_time = 0\ninactivity = 5m", Lifetime(60, 0, 80, 300)),
    ],
)
def test_timers_of_a_child(listed, text, expected):
    found = listed(child=text, loaded=(14_400, expected.rekey_s))
    assert (found.lifetimes[CHILD], found.seconds[CHILD]) == (expected, expected.rekey_s)


@pytest.mark.parametrize(
    ("text", "ike", "child"),
    [
        ("reauth=no", Lifetime(10_260, 540, 10_800), Lifetime(3_060, 540, 3_600)),
        ("keylife=20m\n rekeymargin=3m\n rekeyfuzz=50%", Lifetime(0), Lifetime(1_020, 90, 1_200)),
        ("rekey=no\n inactivity=60", Lifetime(0), Lifetime(0, 0, 0, 60)),
    ],
)
def test_timers_in_ipsec_conf(listed, text, ike, child):
    found = listed(conn=text, loaded=(ike.rekey_s, child.rekey_s))
    assert found.lifetimes == {IKE: ike, ("rw", "rw"): child}


def test_inactivity_can_end_the_session(listed):
    assert listed(child="inactivity = 1", charon="inactivity_close_ike = yes").lifetimes[CHILD].closes_ike_sa


@pytest.mark.parametrize("text", ["rekey_time = 10m\nlife_time = 11m", "life_time = soon"])
def test_file_that_charon_has_not_loaded_sets_no_hard_lifetime(listed, text):
    found = listed(child=text)
    assert CHILD not in found.lifetimes
    assert found.seconds[CHILD] == 3_600


@pytest.mark.parametrize(
    ("text", "loaded_s"),
    [("rekey_bytes = 0\nlife_bytes = 1000000", 3_600), ("rekey_packets = 9", None), ("", 0)],
    ids=["hard volume limit", "soft volume limit", "no rekeys, and an unknown hard lifetime"],
)
def test_keys_that_could_outlive_a_limit_are_not_kept_in_a_move(listed, text, loaded_s):
    assert CHILD not in listed(child=text, loaded=(14_400, loaded_s)).seconds
