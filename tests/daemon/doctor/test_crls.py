"""What `doctor` says about CRLs and issuers, beside what real charons do with a login."""

import os
import subprocess
import time
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from gossipsa.backends.kernel.xfrm.codec import offload_modules
from gossipsa.daemon.doctor.charon_facts import find_charon
from gossipsa.daemon.doctor.crl_checks import check_crls
from gossipsa.daemon.doctor.examine import _with_charon, examine
from gossipsa.daemon.doctor.login_checks import compare_authorities
from gossipsa.findings import Check, GatewayDigest
from tests.daemon.doctor.local_charon import _PLUGINS, CHARON, needs_charon, running_charon
from tests.daemon.doctor.test_examination import causes, configured

pytestmark = needs_charon
PEM, DER = serialization.Encoding.PEM, serialization.Encoding.DER
EXPIRED, CURRENT = (-8, -1), (-1, 6)
STRICT = "auth = pubkey\n revocation = strict"
SWANCTL = """connections {{ staff {{
    version = 2
    remote_addrs = 127.0.0.1
    local {{ auth = pubkey\n certs = own.pem\n id = {name} }}
    remote {{ {remote} }}
}} }}
{more}"""


def write(file, data):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)


def in_days(days):
    return [datetime.now(UTC) + timedelta(each) for each in days]


class Authority:
    def __init__(self, name="CA"):
        self.name = x509.Name.from_rfc4514_string(f"CN={name},O=Müller")
        self.key, self.number = ec.generate_private_key(ec.SECP256R1()), 0
        self.key_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())
        self.pem = self._sign(self.name, self.key, x509.BasicConstraints(ca=True, path_length=None))

    def _sign(self, subject, key, *extensions):
        serial, public = x509.random_serial_number(), key.public_key()
        builder = x509.CertificateBuilder(self.name, subject, public, serial, *in_days((-400, 400)))
        for each in (*extensions, self.key_id, x509.SubjectKeyIdentifier.from_public_key(public)):
            builder = builder.add_extension(each, critical=False)
        return builder.sign(self.key, hashes.SHA256()).public_bytes(PEM)

    def equip(self, directory, name, *, url=None):
        key, extensions = ec.generate_private_key(ec.SECP256R1()), []
        if url:
            point = x509.DistributionPoint([x509.UniformResourceIdentifier(url)], None, None, None)
            extensions.append(x509.CRLDistributionPoints([point]))
        names = x509.SubjectAlternativeName([x509.DNSName(name)])
        subject = x509.Name.from_rfc4514_string(f"CN={name}")
        write(directory / "x509/own.pem", self._sign(subject, key, names, *extensions))
        write(directory / "x509ca/ca.pem", self.pem)
        private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        write(directory / "private/own.pem", private)

    def publish(self, file, days):
        self.number += 1
        builder = x509.CertificateRevocationListBuilder(self.name, *in_days(days))
        for each in (self.key_id, x509.CRLNumber(self.number)):
            builder = builder.add_extension(each, critical=False)
        write(file, builder.sign(self.key, hashes.SHA256()).public_bytes(DER))


class Gateway:
    """A charon with a certificate of its authority."""

    def __init__(self, directory, monkeypatch):
        self.directory, self.authority = directory, Authority()
        self.crl, self.served = directory / "x509crl/ca.crl", directory / "served.crl"
        self.authority.equip(directory, "vpn.example.net")
        monkeypatch.setenv("SWANCTL_DIR", str(directory))
        monkeypatch.setenv("STRONGSWAN_CONF", str(directory / "strongswan.conf"))

    @contextmanager
    def running(self, remote=STRICT, *, plugins="curl", more=""):
        swanctl = SWANCTL.format(name="vpn.example.net", remote=remote, more=more)
        load = f"charon {{ load = {_PLUGINS} revocation {plugins}\n port = 500\n port_nat_t = 4500 }}"
        with running_charon(self.directory, swanctl, more=load, has_ha=False) as self.vici:
            yield

    def findings(self):
        return list(check_crls(find_charon([self.vici]), datetime.now(UTC).replace(tzinfo=None)))

    def severities(self):
        return [each.severity for each in self.findings()]

    def admits_client(self, *, url=None):
        """Let a second charon log in, over the gateway's loopback interface."""
        home = self.directory / "client"
        self.authority.equip(home, "laptop", url=url)
        remote = "auth = pubkey\n id = vpn.example.net"
        (home / "swanctl.conf").write_text(SWANCTL.format(name="laptop", remote=remote, more=""))
        (home / "strongswan.conf").write_text(f"charon {{ load = {_PLUGINS}\n port = 0\n port_nat_t = 0 }}")
        files = {**os.environ, "SWANCTL_DIR": str(home), "STRONGSWAN_CONF": str(home / "strongswan.conf")}
        enter = ["nsenter", "--net", "--target", (self.directory / "run/charon.pid").read_text().strip()]
        start = ["unshare", "--mount", "sh", "-c", f"mount --bind {home} /run && exec {CHARON}"]

        def swanctl(*words):
            command = ["swanctl", *words, "--uri", f"unix://{home}/charon.vici"]
            return subprocess.run(command, env=files, check=False).returncode == 0

        with subprocess.Popen([*enter, *start], env=files) as client:
            try:
                deadline_s = time.monotonic() + 20
                while not swanctl("--load-all"):
                    assert time.monotonic() < deadline_s, "the client's charon does not answer"
                    time.sleep(0.05)
                return swanctl("--initiate", "--ike", "staff", "--timeout", "20")
            finally:
                client.terminate()


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    return Gateway(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("days", "revocation", "admits", "severities"),
    [
        (EXPIRED, "strict", False, ["problem"]),
        (EXPIRED, "ifuri", False, ["problem"]),
        (EXPIRED, "relaxed", True, []),
        ((-28, 2), "strict", True, ["warning"]),
        ((-0.5, 0.5), "strict", True, []),
        ((-700, 40), "strict", True, []),
    ],
)
def test_expiry_is_reported_where_it_stops_logins(gateway, days, revocation, admits, severities):
    gateway.authority.publish(gateway.crl, days)
    with gateway.running(f"auth = pubkey\n revocation = {revocation}"):
        assert (gateway.admits_client(), gateway.severities()) == (admits, severities)


def test_examination_reports_the_crl_and_the_hosts_precautions(gateway, monkeypatch):
    (gateway.directory / "modules/esp6_offload").mkdir(parents=True)
    monkeypatch.setattr(offload_modules, "_MODULES", gateway.directory / "modules")
    gateway.authority.publish(gateway.crl, EXPIRED)
    with gateway.running(plugins=""):
        found = examine(configured(gateway.directory), is_running=True)
    assert "the CRL of 'O=Müller, CN=CA' expired" in causes(found, Check.CERTIFICATES)
    assert "module esp6_offload" in causes(found, Check.KERNEL, "warning")


def test_expiry_is_uncertain_while_a_clients_certificate_could_name_a_url(gateway):
    gateway.authority.publish(gateway.crl, EXPIRED)
    with gateway.running():
        (finding,) = gateway.findings()
    assert finding.severity == "warning"
    assert "Not checked" in finding.cause


def test_newer_crl_counts_once_it_is_loaded_as_the_remedy_says(gateway):
    gateway.authority.publish(gateway.crl, EXPIRED)
    with gateway.running(plugins=""):
        gateway.authority.publish(gateway.crl.with_name("new.crl"), CURRENT)
        (finding,) = gateway.findings()
        assert finding.severity == "problem"
        subprocess.run([*finding.remedy.split("`")[1].split(), "--uri", f"unix://{gateway.vici}"], check=True)
        assert (gateway.admits_client(), gateway.findings()) == (True, [])


@pytest.mark.parametrize("named_by", ["client", "authorities"])
def test_crl_that_charon_fetches_raises_nothing(gateway, named_by):
    """The fetched CRL is about to expire too. charon fetches the next one only after that."""
    gateway.authority.publish(gateway.crl, EXPIRED)
    gateway.authority.publish(gateway.served, (-7, 0.01))
    url = gateway.served.as_uri()
    section = f"authorities {{ ca {{ cacert = ca.pem\n crl_uris = {url} }} }}"
    with gateway.running(more=section if named_by == "authorities" else ""):
        assert gateway.admits_client(url=url if named_by == "client" else None)
        assert gateway.findings() == []


def test_url_is_no_help_without_a_plugin_that_fetches(gateway):
    gateway.authority.publish(gateway.crl, EXPIRED)
    gateway.authority.publish(gateway.served, CURRENT)
    with gateway.running(plugins=""):
        assert not gateway.admits_client(url=gateway.served.as_uri())
        assert gateway.severities() == ["problem"]


def test_url_in_an_included_ca_section_of_ipsec_conf_counts(gateway):
    gateway.authority.publish(gateway.crl, EXPIRED)
    (gateway.directory / "ipsec.conf").write_text("include more.conf\n")
    with gateway.running(plugins="curl stroke"):
        assert gateway.findings()
        (gateway.directory / "more.conf").write_text(f"ca ours\n crluri={gateway.served.as_uri()}\n")
        assert not gateway.findings()


@pytest.mark.parametrize(
    ("name", "is_loaded", "remote", "severities"),
    [
        ("Other", True, STRICT, ["problem"]),
        ("Other", True, f"{STRICT}\n cacerts = other.pem", ["problem"]),
        ("Other", True, "auth = eap-tls\n revocation = strict", ["problem"]),
        ("Other", True, "auth = eap-mschapv2\n revocation = strict", []),
        ("Other", True, f"{STRICT}\n cacerts = ca.pem", []),
        ("Other", False, STRICT, []),
        ("CA", False, STRICT, []),
    ],
)
def test_only_authorities_that_a_connection_accepts_matter(gateway, name, is_loaded, remote, severities):
    other = Authority(name)
    other.publish(gateway.crl.with_name("other.crl"), EXPIRED)
    gateway.authority.publish(gateway.crl, CURRENT)
    if is_loaded:
        write(gateway.directory / "x509ca/other.pem", other.pem)
    with gateway.running(remote, plugins=""):
        assert gateway.severities() == severities


@pytest.mark.parametrize(("is_same", "severities"), [(True, []), (False, ["warning"] * 2)])
def test_issuers_of_one_name_are_told_apart_by_their_keys(tmp_path, monkeypatch, is_same, severities):
    """Only the first gateway has loaded its authority's certificate."""
    digests, first = {}, Authority()
    for name, authority in (("a", first), ("b", first if is_same else Authority())):
        gateway = Gateway(tmp_path / name, monkeypatch)
        authority.equip(gateway.directory, "vpn.example.net")
        if name == "b":
            (gateway.directory / "x509ca/ca.pem").unlink()
        with gateway.running():
            digests[name] = _with_charon(GatewayDigest(unix_s=0), find_charon([gateway.vici]), None)
    assert [each.severity for each in compare_authorities(digests)] == severities
