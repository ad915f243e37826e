"""A real charon on gateways as operators have them: no false problem, and no false all-clear."""

import os
import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.doctor import host_facts
from gossipsa.daemon.doctor.charon_checks import check_charon
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.daemon.doctor.examine import examine
from gossipsa.daemon.doctor.keepalived import Keepalived, VrrpAddress
from gossipsa.daemon.doctor.keepalived_checks import check_keepalived
from gossipsa.findings import OF_GATEWAY, Check, Examination
from tests.daemon.doctor.local_charon import needs_charon, running_charon, running_starter

ROAD_WARRIORS = """conn clients
    keyexchange=ikev2
    authby=psk
    leftid=@vpn.example.org
    leftsubnet=0.0.0.0/0
    {more}
    auto=add
conn lan
    type=passthrough
    right=127.0.0.9
    leftsubnet=192.168.0.0/24
    rightsubnet=192.168.0.0/24
    auto=add
"""
SITE = """connections { site {
    local { auth = psk }
    remote { auth = psk }
    children { net {
        local_ts = 10.1.0.0/24
        remote_ts = 10.2.0.0/24
    } }
} }
secrets { ike { secret = test } }
"""
_EXAMINE = """
import sys, msgspec, pathlib
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.doctor.examine import examine
found = examine(load_configuration(pathlib.Path(sys.argv[1])), is_running=sys.argv[2] == "True")
print(msgspec.json.encode(found).decode())
"""


@pytest.fixture(autouse=True)
def _files_of_the_test(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))


def configured(directory: Path, more: str = "") -> Configuration:
    """A configuration for the charon in a directory. `more` continues the table `[ike]`."""
    file = directory / "gossipsa.toml"
    file.write_text(
        '[gateway]\nlisten = "127.0.0.1:7946"\n'
        f'[ike]\nsegment_count = 16\nvici_path = "run/charon.vici"\n{more}'
    )
    return load_configuration(file)


def examined_in(
    namespace: list[str], configuration: Configuration, *, is_running: bool = True
) -> Examination:
    command = [*namespace, sys.executable, "-c", _EXAMINE, str(configuration.file), str(is_running)]
    return msgspec.json.decode(subprocess.check_output(command), type=Examination)


def causes(found: Examination, check: Check, severity: str = "problem") -> str:
    return "\n".join(
        each.cause for each in found.findings if (each.check, each.severity) == (check, severity)
    )


@needs_charon
def test_ipsec_conf_gateway_as_an_installer_leaves_it(tmp_path: Path) -> None:
    conf = ROAD_WARRIORS.format(more="rightsourceip=10.10.10.0/24\n    leftfirewall=yes")
    with running_starter(tmp_path, conf, secrets=': PSK "not for findings"\n'):
        found = examine(configured(tmp_path), is_running=True)
    assert found.digest.pools == {"10.10.10.0/24": "10.10.10.1-10.10.10.254"}
    assert f"of {tmp_path}/ipsec.conf forgets its leases" in causes(found, Check.POOLS)
    assert found.digest.has_updown
    assert "updown" not in causes(found, Check.CONNECTIONS, "warning")
    assert any("`reauth=no`" in each.remedy and "`ipsec reload`" in each.remedy for each in found.findings)
    assert "preshared" not in causes(found, Check.SECRETS)
    assert "'lan'" not in causes(found, Check.SECRETS)
    assert Check.SECRETS not in found.checked
    assert b"not for findings" not in msgspec.json.encode(found)
    assert {*found.checked, *(check for each in found.not_checked for check in each.checks)} == {
        *OF_GATEWAY,
        Check.FIREWALL,
    }
    assert any("way to the Internet" in each.reason for each in found.not_checked)


@needs_charon
def test_converted_pool_is_fine_only_once_charon_has_read_it(tmp_path: Path) -> None:
    conf = ROAD_WARRIORS.format(more="rightsourceip=%clients")
    configuration = configured(tmp_path, 'address_pools = ["10.10.10.0/24"]')
    with running_starter(tmp_path, conf, ha_settings="pools { clients = 10.10.10.0/24 }") as vici:
        found = examine(configuration, is_running=True)
        os.utime(tmp_path / "strongswan.conf", (0, vici.stat().st_mtime + 1))
        edited = examine(configuration, is_running=True)
    # No setting avoids the warning about the release of Debian 13.
    failed = {each.check for each in found.findings if "6.0.1 can crash" not in each.cause}
    assert {Check.POOLS, Check.CHARON} <= {*found.checked} - failed
    assert not any(each.required for each in found.not_checked)
    assert Check.POOLS not in edited.checked
    assert any(each.required and "changed after charon started" in each.reason for each in edited.not_checked)


@needs_charon
def test_remedy_names_the_edit_that_remains_of_a_conversion(tmp_path: Path) -> None:
    conf = ROAD_WARRIORS.format(more="rightsourceip=10.10.10.0/24")
    with running_starter(tmp_path, conf, ha_settings="pools { clients = 10.10.10.0/25 }"):
        found = examine(configured(tmp_path), is_running=True)
    assert any("replace 10.10.10.0/24 with %clients" in each.remedy for each in found.findings)


@needs_charon
def test_routing_table_of_charon_must_be_known(tmp_path: Path) -> None:
    with running_charon(tmp_path, SITE, more="charon { routing_table = 221 }"):
        wrong = examine(configured(tmp_path), is_running=True)
        right = examine(configured(tmp_path, "[kernel]\nike_routing_table = 221"), is_running=True)
    assert "routing_table is 221" in causes(wrong, Check.CHARON, "warning")
    assert not causes(right, Check.CHARON, "warning")


@needs_charon
def test_missing_strongswan_conf_is_not_checked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with running_charon(tmp_path, SITE):
        monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "elsewhere.conf"))
        found = examine(configured(tmp_path), is_running=True)
    assert not causes(found, Check.CHARON)
    assert not {Check.CHARON, Check.POOLS, Check.PORTS} & {*found.checked}
    assert any(each.required and "STRONGSWAN_CONF" in each.remedy for each in found.not_checked)


@needs_charon
def test_expired_certificate_is_a_problem_until_it_is_renewed(tmp_path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=vpn.example.org")
    pem = serialization.Encoding.PEM

    def issue(file: str, ends: datetime) -> None:
        builder = x509.CertificateBuilder(name, name, key.public_key(), ends.year, datetime(2020, 1, 1), ends)
        (tmp_path / "x509" / file).write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(pem))

    for directory in ("x509", "private"):
        (tmp_path / directory).mkdir()
    encoded = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    (tmp_path / "private" / "key.pem").write_bytes(encoded)
    issue("old.pem", datetime(2021, 3, 4))
    staff = 'connections { staff { local { auth = pubkey\n id = "CN=vpn.example.org" } } }\n'
    with running_charon(tmp_path, staff + SITE) as vici:
        expired = examine(configured(tmp_path), is_running=True)
        issue("new.pem", datetime.now(UTC).replace(tzinfo=None) + timedelta(400))
        subprocess.run(
            ["swanctl", "--load-creds", "--uri", f"unix://{vici}"], check=True, capture_output=True
        )
        renewed = examine(configured(tmp_path), is_running=True)
    assert "'CN=vpn.example.org' of this gateway expired on 2021-03-04" in causes(expired, Check.CERTIFICATES)
    assert not causes(renewed, Check.CERTIFICATES)
    assert Check.CERTIFICATES in renewed.checked


@needs_charon
def test_other_ports_and_a_site_without_its_route(tmp_path: Path) -> None:
    (tmp_path / "gossipsa.conf").write_text(
        "charon {\n install_routes = no\n port = 501\n port_nat_t = 4501\n}"
    )
    with running_charon(tmp_path, SITE, more="include gossipsa.conf") as vici:
        inside = ["nsenter", f"--net=/proc/{(vici.parent / 'charon.pid').read_text().strip()}/ns/net"]

        def ip(commands: str) -> None:
            subprocess.run([*inside, "ip", "-batch", "-"], input=commands, text=True, check=True)

        ip(
            "link add wan type veth peer name lan\nlink set wan up\nlink set lan up\n"
            "address add 192.0.2.1/24 dev wan\naddress add 10.1.0.1/24 dev lan\n"
            "route add default via 192.0.2.254\n"
        )
        wrong = examined_in(inside, configured(tmp_path))
        ip("route add 10.2.0.0/24 via 192.0.2.254 src 10.1.0.1\n")
        right = examined_in(inside, configured(tmp_path, "port = 4501"))
    assert "site/net: because of install_routes = no" in causes(wrong, Check.CONNECTIONS)
    assert "port_nat_t is 4501, but ike.port in gossipsa.toml is 4500" in causes(wrong, Check.PORTS)
    assert not causes(right, Check.CONNECTIONS)
    assert "500" not in causes(right, Check.PORTS)
    assert "501" not in causes(right, Check.PORTS)
    assert right.digest.ike_ports == (501, 4501)


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_kernel_is_fine_only_if_it_accepts_an_esp_sa(tmp_path: Path) -> None:
    add = "ip xfrm state add src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 enc cbc(aes) 0123456789abcdef"
    has_esp = (
        subprocess.run(["unshare", "--net", *add.split()], capture_output=True, check=False).returncode == 0
    )
    found = examined_in(["unshare", "--net"], configured(tmp_path), is_running=False)
    assert ("cannot install ESP SAs" in causes(found, Check.KERNEL)) != has_esp
    unprivileged = ["unshare", "--net", "setpriv", "--bounding-set=-net_admin", "--inh-caps=-net_admin"]
    found = examined_in(unprivileged, configured(tmp_path), is_running=False)
    assert not causes(found, Check.KERNEL)
    assert Check.KERNEL not in found.checked


def test_refused_question_about_the_clock_is_not_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    # adjtimex fails without a buffer, as it does under systemd's ProtectClock.
    monkeypatch.setattr("ctypes.create_string_buffer", lambda _size: None)
    assert not host_facts.read_host().knows(Check.CLOCK)


@pytest.mark.parametrize(
    ("settings", "has_selinux", "remedy"),
    [
        ({"charon.plugins.ha.local": ""}, False, "gossipsa setup"),
        ({"charon.load": "vici sha1 kernel-netlink"}, False, "add `ha` to the list charon.load"),
        ({"charon.load_modular": "yes", "charon.plugins.ha.load": "no"}, False, "ha.load = yes"),
        ({}, False, "install the plugin"),
        ({}, True, "semanage port"),
    ],
)
def test_remedy_for_a_missing_ha_plugin_fits_the_cause(
    settings: dict[str, str], has_selinux: bool, remedy: str
) -> None:
    charon = CharonFacts(vici_path=Path("vici"), version="6.0.1", plugins=frozenset(), ike_sas=0)
    written = {"charon.plugins.ha.local": "127.0.0.2", "charon.plugins.ha.remote": "127.0.0.1", **settings}
    first, *_ = check_charon(
        charon, CharonSettings(), written, now=datetime(2027, 1, 1), has_selinux=has_selinux
    )
    assert remedy in first.remedy


@pytest.mark.parametrize("version", ["5.9.8", "6.0.0", "6.0.1", "6.0.2", "6.0.10"])
def test_crash_of_one_release_is_reported_at_any_log_level(version: str) -> None:
    charon = CharonFacts(vici_path=Path("vici"), version=version, plugins=frozenset({"ha"}), ike_sas=0)
    found = check_charon(charon, CharonSettings(), {"charon.journal.ike": "0"}, now=datetime(2027, 1, 1))
    assert [each.severity for each in found if "crash" in each.cause] == ["warning"] * (version == "6.0.1")


def test_address_of_keepalived_is_a_problem_if_clients_or_gossipsa_use_it(tmp_path: Path) -> None:
    address = ip_address("192.0.2.100")
    running = Keepalived(addresses=(VrrpAddress(address=address),), is_running=True)
    plain, with_address = configured(tmp_path), configured(tmp_path, f'[addresses]\nown = ["{address}"]')

    def said(keepalived: Keepalived, configuration: Configuration, *, is_used: bool) -> str:
        return repr(list(check_keepalived(keepalived, configuration, used_by_clients=[address] * is_used)))

    assert "'problem'" in said(running, plain, is_used=True)
    assert "'warning'" in said(running, plain, is_used=False)
    assert "both gossipsa and keepalived" in said(running, with_address, is_used=False)
    assert said(replace(running, is_running=False), with_address, is_used=True) == "[]"
