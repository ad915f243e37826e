"""Pools and connections are found in every place where strongSwan lets an operator define them."""

import subprocess
from ipaddress import ip_network
from pathlib import Path

import pytest

from gossipsa.backends.strongswan.files import configuration_file
from gossipsa.backends.strongswan.files.charon_configuration import Source, read_charon_configuration
from gossipsa.backends.strongswan.files.pool_listing import list_pools
from gossipsa.daemon.doctor.charon_facts import find_charon
from gossipsa.daemon.doctor.pool_checks import check_pools
from tests.daemon.doctor.local_charon import CHARON, needs_charon, running_charon, running_starter

IPSEC_CONF = """config setup
    uniqueids=no

conn %default
    keyexchange=ikev2
    authby=psk
    leftid=@#0102  # A key ID, not a comment.
    rightsourceip=10.1.0.0/24

conn template
    rightsourceip = 10.2.0.5-10.2.0.9, fd00:2::/120
    rightdns="9.9.9.9, 1.1.1.1"
    leftfirewall=yes

conn weaker
    rightsourceip=10.3.0.0/24

conn plain
    leftsubnet=10.0.0.0/8,172.16.0.0/12
    auto=add

conn merged
    leftsubnet=192.168.0.0/16
    auto=add

conn inheriting
    also=weaker
    also=template
    reauth=no
    auto=add

include conf.d/*.conf
"""
INCLUDED = """conn "named pools"
\trightsourceip=%shared,%dhcp,%missing
\tauto=add
conn swapped
\tright=127.0.0.1
\trightsourceip=
\tleftsourceip=10.4.0.7/24
\trightupdown=/bin/true
\tauto=add
"""
SWANCTL = """defaults {
    pools = first
    local { auth = psk }
    children { net { updown = /bin/true } }
}
more : defaults { version = 2 }
connections {
    one : more { }
    two : connections.one {
        pools = second
        children { net { updown = } }
    }
}
pools {
    first {
        addrs = 10.5.0.0/24
        dns = 9.9.9.9
    }
    second { addrs = 10.6.0.1-10.6.0.4 }
}
secrets { ike { secret = "do not keep" } }
"""


@pytest.fixture(autouse=True)
def _files_of_the_test(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))


@needs_charon
def test_ipsec_conf_is_read_as_starter_reads_it(tmp_path: Path) -> None:
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d" / "more.conf").write_text(INCLUDED)
    with running_starter(tmp_path, IPSEC_CONF, ha_settings="pools { shared = 10.9.0.0/24 }") as vici:
        charon = find_charon((vici,))
        status = f"mount --bind {vici.parent} /run && {CHARON.with_name('stroke')} statusall"
        said = subprocess.check_output(["unshare", "--mount", "sh", "-c", status], text=True)
    pools = {pool.name: pool for pool in charon.all_pools}
    assert {name: (pool.source, pool.connections) for name, pool in pools.items()} == {
        "10.1.0.0/24": (Source.IPSEC_CONF, ("plain", "merged")),
        "10.2.0.5-10.2.0.9": (Source.IPSEC_CONF, ("inheriting",)),
        "fd00:2::/120": (Source.IPSEC_CONF, ("inheriting",)),
        "10.4.0.7/24": (Source.IPSEC_CONF, ("swapped",)),
        "shared": (Source.HA, ("named pools",)),
        "dhcp": (Source.EXTERNAL, ("named pools",)),
        "missing": (Source.UNDEFINED, ("named pools",)),
    }
    for name, pool in pools.items():
        assert pool.source is not Source.IPSEC_CONF or f"  {name}: {pool.size}/0/0" in said
    assert pools["10.4.0.7/24"].file == tmp_path / "conf.d" / "more.conf"
    assert pools["shared"].networks == (ip_network("10.9.0.0/24"),)
    connections = charon.configuration.connections
    assert connections["inheriting"].dns == ("9.9.9.9", "1.1.1.1")
    assert {name for name, each in connections.items() if each.children[name].updown} == {
        "inheriting",
        "swapped",
    }
    assert charon.connections["plain"].local_identity == "01:02"
    assert charon.connections["plain"].reauth_s > 0 == charon.connections["inheriting"].reauth_s
    assert charon.configuration.secrets_file == tmp_path / "ipsec.secrets"


@needs_charon
def test_references_of_swanctl_conf_are_followed(tmp_path: Path) -> None:
    (tmp_path / "ipsec.conf").write_text(IPSEC_CONF)
    with running_charon(tmp_path, SWANCTL) as vici:
        charon = find_charon((vici,))
    assert not charon.configuration.uses_ipsec_conf, "charon has not loaded it"
    assert [(pool.name, pool.connections, dict(pool.attributes)) for pool in charon.all_pools] == [
        ("first", ("one",), {"dns": "9.9.9.9"}),
        ("second", ("two",), {}),
    ]
    connections = charon.configuration.connections
    assert [connections[name].children["net"].updown for name in ("one", "two")] == ["/bin/true", ""]
    assert "do not keep" not in repr(charon)
    from_files = {pool.name: str(pool) for pool in list_pools(read_charon_configuration())}
    assert from_files.items() >= {pool.name: str(pool) for pool in charon.all_pools}.items()


def test_charon_systemd_reads_its_own_section_first(tmp_path: Path) -> None:
    (tmp_path / "strongswan.conf").write_text(
        "charon-systemd { port = 1 }\ncharon {\n port = 2\n port_nat_t = 3\n}\n"
    )
    settings = read_charon_configuration(daemon="charon-systemd").settings
    assert (settings["charon.port"], settings["charon.port_nat_t"]) == ("1", "3")
    assert read_charon_configuration().settings["charon.port"] == "2"


def test_files_are_found_in_the_layout_of_fedora(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("STRONGSWAN_CONF")
    monkeypatch.delenv("SWANCTL_DIR")
    places = [tmp_path / each.relative_to("/") for each in configuration_file.STRONGSWAN_CONF_PLACES]
    monkeypatch.setattr(configuration_file, "STRONGSWAN_CONF_PLACES", places)
    directory = tmp_path / "etc" / "strongswan"
    (directory / "swanctl").mkdir(parents=True)
    (directory / "strongswan.conf").write_text("")
    (directory / "swanctl" / "swanctl.conf").write_text(SWANCTL)
    (directory / "ipsec.conf").write_text(IPSEC_CONF)
    configuration = read_charon_configuration()
    assert configuration.file == directory / "strongswan.conf"
    assert {"one", "plain"} <= configuration.connections.keys()


def test_loops_and_missing_files_end_the_reading(tmp_path: Path) -> None:
    (tmp_path / "swanctl.conf").write_text("include *\na : b { x = 1\n c : a { } }\nb : a { y = 2 }\n")
    (tmp_path / "ipsec.conf").write_text("include ipsec*\nconn a\n also=b\n auto=add\nconn b\n also=a\n")
    configuration = read_charon_configuration()
    assert configuration.file is None
    assert list(configuration.connections) == ["a", "b"]


@needs_charon
def test_doctor_warns_of_each_pool_whose_leases_end_with_a_move(tmp_path: Path) -> None:
    with running_charon(tmp_path, "connections {\n c {\n pools = dhcp, radius, staff\n }\n}\n") as vici:
        with (tmp_path / "strongswan.conf").open("a") as settings:
            settings.write("\ncharon { plugins { attr-sql {\n database = sqlite:///leases\n } } }\n")
        findings = list(check_pools(find_charon((vici,))))
    for finding, remedy in zip(findings, ("identity_lease", "Framed-IP-Address", "timeout 0"), strict=True):
        assert finding.severity == "warning"
        assert remedy in finding.remedy
