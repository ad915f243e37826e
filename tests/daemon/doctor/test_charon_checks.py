"""Checks of a misconfigured charon: a real one, and facts that are slow to produce with one."""

from datetime import datetime, timedelta
from pathlib import Path

import pytest

from gossipsa.backends.strongswan.files.configuration_file import read_settings, read_settings_file
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ListedChild, ListedConnection
from gossipsa.daemon.doctor.charon_checks import check_charon
from gossipsa.daemon.doctor.charon_facts import Certificate, CharonFacts, ConnectionFacts, find_charon
from gossipsa.findings import Check, Finding
from tests.daemon.doctor.local_charon import needs_charon, running_charon
from tests.lab.certificates import CertificateAuthority

NOW = datetime(2027, 1, 1)
SETTINGS = {
    "charon.plugins.ha.local": "127.0.0.2",
    "charon.plugins.ha.remote": "127.0.0.1",
    "charon.plugins.ha.segment_count": "16",
    "charon.plugins.ha.fifo_interface": "no",
}
OURS = CharonSettings(segment_count=16)
CONNECTION = ConnectionFacts(
    listed=ListedConnection(ike_version="IKEv2", children={"net": ListedChild(mode="TUNNEL")}),
    needs_shared_key=True,
    needs_private_key=False,
)
HEALTHY = {
    "vici_path": Path("/run/charon.vici"),
    "version": "5.9.8",
    "plugins": frozenset({"ha"}),
    "ike_sas": 0,
    "connections": {"clients": CONNECTION},
    "shared_keys": 1,
}
SWANCTL = """connections {
    shared {
        local { auth = psk }
        remote { auth = psk }
        children { net { local_ts = 10.1.0.0/16 } }
    }
    gossipsa-leases { local { auth = psk } }
    certified {
        local { auth = pubkey }
        remote { auth = psk }
    }
}
pools { tiny { addrs = 10.99.1.1-10.99.1.2 } }
"""


def found(facts: dict[str, object], settings: dict[str, str] | None = None) -> list[Finding]:
    charon = CharonFacts(**{**HEALTHY, **facts})  # type: ignore[arg-type]
    return list(check_charon(charon, OURS, SETTINGS if settings is None else settings, now=NOW))


def test_healthy_charon_has_no_findings() -> None:
    assert found({}) == []


def test_many_clients_need_a_table() -> None:
    (finding,) = found({"ike_sas": 500})
    assert "ikesa_table_size = 4096" in finding.remedy
    assert found({"ike_sas": 499}) == []
    assert found({"ike_sas": 100_000}, {**SETTINGS, "charon.ikesa_table_size": "4096"}) == []


@pytest.mark.parametrize(
    ("facts", "check", "cause"),
    [
        ({"version": "5.4.0"}, Check.CHARON, "strongSwan 5.4.0 cannot rekey"),
        ({"version": "5.9.1"}, Check.CHARON, "5.9.1 does not report when a client changes its address"),
        ({"plugins": frozenset({"ha", "kernel-libipsec"})}, Check.CHARON, "ESP in user space"),
        ({"plugins": frozenset()}, Check.CHARON, "without its plugin `ha`"),
        ({"connections": {}}, Check.CONNECTIONS, "no connection loaded"),
        ({"shared_keys": 0}, Check.SECRETS, "'clients' needs a preshared key"),
        ({"full_pools": ("p",)}, Check.POOLS, "pool 'p' has no address left"),
        (
            {"certificates": (Certificate(subject="CN=gw", ends=NOW, has_private_key=True),)},
            Check.CERTIFICATES,
            "no connection presents: 'CN=gw' expired on 2027-01-01",
        ),
        (
            {"certificates": (Certificate(subject="CN=ca", ends=NOW + timedelta(9), has_private_key=False),)},
            Check.CERTIFICATES,
            "expires on 2027-01-10",
        ),
    ],
)
def test_each_fault_is_told_with_its_remedy(facts: dict[str, object], check: Check, cause: str) -> None:
    (finding,) = found(facts)
    assert finding.check is check
    assert cause in finding.cause
    assert finding.remedy


@pytest.mark.parametrize(
    ("name", "value", "cause"),
    [
        (
            "segment_count",
            "1",
            "segment_count is 1, but ike.segment_count in gossipsa.toml is 16",
        ),
        ("local", "127.0.0.9", "ike.ha_remote in gossipsa.toml is 127.0.0.2"),
        ("remote", "192.0.2.2", "synchronises with another node"),
        ("fifo_interface", "yes", "fifo_interface is on"),
        ("pools.p", "10.99.1.0/24", "charon leases from 10.99.1.0/24, which is missing from gossipsa's"),
    ],
)
def test_both_ends_of_the_link_have_to_agree(name: str, value: str, cause: str) -> None:
    (finding,) = found({}, {**SETTINGS, f"charon.plugins.ha.{name}": value})
    assert cause in finding.cause


@needs_charon
def test_running_charon_is_examined(tmp_path: Path) -> None:
    with running_charon(tmp_path, SWANCTL) as vici:
        charon = find_charon((vici,))
        settings = read_settings(tmp_path / "strongswan.conf")
    assert charon.has_ha
    assert charon.connections.keys() == {"shared", "certified"}
    assert str(charon.pools["tiny"]) == "10.99.1.1-10.99.1.2"
    assert settings["charon.plugins.ha.segment_count"] == "16"
    causes = [finding.cause for finding in check_charon(charon, OURS, settings, now=NOW)]
    assert causes == [
        "connection 'certified' has no child, so it carries no traffic",
        "connection 'certified' needs a preshared key, and charon has none loaded",
        "connection 'certified' uses a certificate, and charon has no private key loaded: logins fail",
        "connection 'shared' needs a preshared key, and charon has none loaded",
        "pool 'tiny' of swanctl.conf forgets its leases when charon restarts, and gossipsa does not reserve "
        "addresses in it: after a failover, a new client can get the virtual IP of a client that moved",
    ]


@needs_charon
def test_certificate_needs_its_own_key(tmp_path: Path) -> None:
    for name in ("x509", "private"):
        (tmp_path / name).mkdir()
    swanctl = ""
    for name in ("good", "bad"):
        CertificateAuthority().issue(tmp_path, name)
        swanctl += f"connections {{ {name} {{ local {{ auth = pubkey\n certs = {name}.pem }} }} }}\n"
    (tmp_path / "private/bad.pem").unlink()
    with running_charon(tmp_path, swanctl) as vici:
        findings = check_charon(find_charon((vici,)), OURS, None, now=NOW)
    assert [each.cause for each in findings if each.check is Check.SECRETS] == [
        "connection 'bad' uses a certificate, and charon has no private key that matches it: logins fail"
    ]


@needs_charon
@pytest.mark.parametrize(("secrets", "warnings"), [("", 1), ("secrets { eap-bob { secret = x } }", 0)])
def test_a_connection_with_passwords_needs_an_account(tmp_path: Path, secrets: str, warnings: int) -> None:
    swanctl = f"connections {{ staff {{ remote {{ auth = eap-mschapv2 }} }} }}\n{secrets}\n"
    with running_charon(tmp_path, swanctl) as vici:
        findings = check_charon(find_charon((vici,)), OURS, None, now=NOW)
    assert sum("no user can log in" in each.cause for each in findings) == warnings


@needs_charon
@pytest.mark.parametrize(
    "text",
    [
        "a {\n",
        "a {\n}\n}\n",
        'a {\n b = "c\n}\n',
        'a { # "{\n b = "c}\\"#" }\n d = e{\n f = g "}" h # "\n i = "j\nk"\n',
    ],
)
def test_a_file_is_unreadable_if_strongswan_rejects_it(tmp_path: Path, text: str) -> None:
    with running_charon(tmp_path, SWANCTL + text) as vici:
        is_rejected = not find_charon((vici,)).connections
    assert bool(read_settings_file(tmp_path / "swanctl.conf").unreadable) == is_rejected
