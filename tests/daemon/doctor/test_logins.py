"""Whether clients could log in, judged on a real charon."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from gossipsa.daemon.doctor.charon_facts import find_charon
from gossipsa.daemon.doctor.login_checks import check_logins, compare_authorities
from gossipsa.daemon.doctor.presented_certificates import with_presented
from gossipsa.findings import ConnectionDigest, GatewayDigest
from tests.daemon.doctor.local_charon import _PLUGINS, needs_charon, running_charon

NAME, KEY, PEM = "vpn.example.net", ec.generate_private_key(ec.SECP256R1()), serialization.Encoding.PEM
SWANCTL = """connections {{ staff {{
    version = 2
    proposals = {proposals}
    local {{ auth = pubkey\n certs = gateway.pem\n id = vpn.example.net }}
    remote {{ auth = {method}\n eap_id = %any }}
    children {{ net {{ }} }}
}} }}"""


def issue(directory, *, file="gateway", name=NAME, has_san=True, days=(-90, 90)):
    subject = x509.Name.from_rfc4514_string(f"CN={name},O=Müller\\, Inc")
    begins, ends = (datetime.now(UTC) + timedelta(each) for each in days)
    builder = x509.CertificateBuilder(
        subject, subject, KEY.public_key(), x509.random_serial_number(), begins, ends
    )
    if has_san:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    key = KEY.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    for folder, data in (("x509", builder.sign(KEY, hashes.SHA256()).public_bytes(PEM)), ("private", key)):
        (directory / folder).mkdir(exist_ok=True)
        (directory / folder / f"{file}.pem").write_bytes(data)


@contextmanager
def gateway(directory, *, proposals="default", method="eap-mschapv2"):
    """Yield a function that runs a swanctl command, and returns the findings."""
    more = f"charon {{ load = {_PLUGINS} eap-identity eap-mschapv2\n port = 500\n port_nat_t = 4500 }}"
    with running_charon(directory, SWANCTL.format(proposals=proposals, method=method), more=more) as vici:

        def examine(command="--stats", ignored=()):
            files = {
                **os.environ,
                "SWANCTL_DIR": str(directory),
                "STRONGSWAN_CONF": str(directory / "strongswan.conf"),
            }
            subprocess.run(["swanctl", command, "--uri", f"unix://{vici}"], env=files, check=True)
            enter = ["nsenter", "--net", "--target", (directory / "run/charon.pid").read_text().strip()]
            return json.loads(
                subprocess.check_output([*enter, sys.executable, "-m", __name__, vici, *ignored], env=files)
            )

        yield examine


@needs_charon
@pytest.mark.parametrize("proposals", ["default", "aes256-sha256-modp2048", "aes256gcm16-prfsha384-x25519"])
def test_renewal_counts_once_the_connection_presents_it(tmp_path, proposals):
    issue(tmp_path, days=(-90, -1))
    with gateway(tmp_path, proposals=proposals) as examine:
        issue(tmp_path)
        (finding,) = examine("--load-creds")
        assert finding.startswith("problem")
        assert "its renewal is loaded, but not in use" in finding
        assert examine("--load-all") == []


@needs_charon
def test_renewal_is_not_checked_if_charon_shows_strangers_no_certificate(tmp_path):
    issue(tmp_path, days=(-90, -1))
    with gateway(tmp_path, method="pubkey") as examine:
        issue(tmp_path)
        (finding,) = examine("--load-creds")
    assert finding.startswith("warning")
    assert "Not checked" in finding


@needs_charon
@pytest.mark.parametrize(
    ("certificate", "method", "severity", "words"),
    [
        ({"name": "beta.example.net"}, "pubkey", "problem", "is for beta.example.net"),
        ({"has_san": False}, "pubkey", "warning", "some clients"),
        ({"days": (1, 90)}, "pubkey", "problem", "not valid before"),
        ({"file": "old", "name": "old.example.net", "days": (-9, -1)}, "pubkey", "warning", "no connection"),
        ({}, "eap-radius", "problem", "plugin eap-radius"),
    ],
)
def test_what_the_connection_uses_is_judged(tmp_path, certificate, method, severity, words):
    issue(tmp_path)
    issue(tmp_path, **certificate)
    with gateway(tmp_path, method=method) as examine:
        (finding,) = examine()
    assert finding.startswith(severity)
    assert words in finding


@needs_charon
def test_acknowledged_name_and_plugin_do_not_hide_an_expiry(tmp_path):
    issue(tmp_path, has_san=False, days=(-90, -1))
    with gateway(tmp_path, method="eap-radius") as examine:
        (finding,) = examine(ignored=["connection staff: login"])
    assert finding.startswith("problem")
    assert "expired" in finding


@pytest.mark.parametrize(
    ("authority", "ignored", "expected"),
    [
        ("CN=A", (), []),
        ("itself", (), ["problem"]),
        ("CN=B", (), ["warning"] * 2),
        ("CN=B", ("connection *: issuer",), []),
    ],
)
def test_authorities_are_compared(authority, ignored, expected):
    a, b = (
        GatewayDigest(unix_s=0, connections={"staff": ConnectionDigest(authority=each)}, ignored=ignored)
        for each in ("CN=A", authority)
    )
    assert [each.severity for each in compare_authorities({"a": a, "b": b})] == expected


if __name__ == "__main__":
    now = datetime.now(UTC).replace(tzinfo=None)
    found = check_logins(with_presented(find_charon([Path(sys.argv[1])]), (), now), now, ignored=sys.argv[2:])
    print(json.dumps([f"{each.severity}: {each.cause}; {each.remedy}" for each in found]))
