"""Real charons load edited files with swanctl, and their inventories are compared."""

import datetime
import os
import subprocess
from types import SimpleNamespace

import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.questions import AnswerGateway
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.drift.comparison import differences, gaps
from gossipsa.daemon.features.drift.files import take_inventory
from gossipsa.daemon.features.drift.inventory import Inventory, pack, unpack
from gossipsa.daemon.features.drift.loaded import read_listing
from gossipsa.daemon.features.drift.task import MESSAGES, DriftTask
from tests.backends.strongswan import real_charon
from tests.lab.certificates import CertificateAuthority

pytestmark = real_charon.needs_charon

SERVICE = "192.0.2.100"
CONF = f"""
connections {{; staff {{; local_addrs = HOST, {SERVICE}; pools = staff; proposals = aes128-sha256-x25519
    local {{; auth = pubkey; certs = NAME.pem; }}; remote {{; auth = eap-mschapv2; eap_id = %any; }}
    children {{; net {{; local_ts = 10.0.0.0/16, HOST[udp/53]; }}; }}; }}; }}
pools {{; staff {{; addrs = 10.99.0.0/24; dns = 10.0.8.53, HOST; }}; }}
secrets {{; eap-bob {{; id = bob; secret = hunter2; }}; private-key {{; file = none; secret = NAME; }}; }}
END
"""
PARTNER = """
connections {; partner {; local_addrs = 192.0.2.200; local {; auth = psk; }; remote {; auth = psk; id = p; }
    children {; partner {; remote_ts = 172.20.0.0/24; }; }; }; }
secrets {; ike-partner {; id = p; secret = theirs; }; }
"""


class Host:
    def __init__(self, directory, name, number, authority):
        self.name, self.address, self.authority = name, f"10.255.0.{number}", authority
        self.charon = real_charon.RealCharon(
            directory=directory,
            ike_port=500 + number,
            ike_nat_port=4500 + number,
            plugins="openssl pem pkcs1 x509 pubkey",
            ha=f"ha {{ pools {{ own = 10.98.{number}.0/24 }} }}",
        )
        self.swanctl = directory / "swanctl"
        for each in ("x509", "x509ca", "x509crl", "private"):
            (self.swanctl / each).mkdir(parents=True)
        authority.trust(self.swanctl)
        authority.issue(self.swanctl, name)

    def inventory(self, old="", new="", *, end="", loads=True, addresses=(SERVICE,), **gateway):
        text = CONF.replace(old, new).replace("HOST", self.address).replace("NAME", self.name)
        (self.swanctl / "swanctl.conf").write_text(text.replace("END", end).replace(";", "\n"))
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("STRONGSWAN_CONF", str(self.charon.directory / "strongswan.conf"))
            patch.setenv("SWANCTL_DIR", str(self.swanctl))
            if loads:
                command = ["swanctl", "--load-all", "--clear", "-n", "-u", f"unix://{self.charon.vici_path}"]
                subprocess.run(command, check=True, capture_output=True)
            listing = trio.run(read_listing, CharonSettings(vici_path=self.charon.vici_path))
            return unpack(pack(take_inventory(Inventory(addresses=addresses, **gateway), listing, mesh="m")))


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    authority = CertificateAuthority()
    both = [Host(tmp_path_factory.mktemp(name), name, n, authority) for n, name in enumerate("ab", 1)]
    with real_charon.network_namespace():
        try:
            for each in both:
                trio.run(each.charon.start)
            yield both
        finally:
            for each in both:
                trio.run(each.charon.kill)


@pytest.fixture(scope="module")
def a(hosts):
    return hosts[0].inventory()


@pytest.fixture
def b(hosts):
    return hosts[1]


def said(**gateways):
    return [f"{each.item} {each.detail}" for each in differences(gateways)]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("/16", "/16, 10.7.0.0/16", "connection staff: net.local_ts differs (10.7.0.0/16 only on b)"),
        ("/16", "/16[tcp/22]", "net.local_ts differs (10.0.0.0/16 only on a; 10.0.0.0/16[6/22] only on b)"),
        ("net {", "lan {", "connection staff: children differs (net only on a; lan only on b)"),
        (f", {SERVICE}", "", f"connection staff: local_addrs differs ({SERVICE} only on a)"),
        ("eap-mschapv2", "eap-md5", "connection staff: remote.auth differs"),
        ("eap_id = %any", "eap_id = %any; groups = x", "remote.groups differs (x only on b)"),
        ("NAME.pem", "NAME.pem; id = b", "connection staff: local.id differs"),
        ("aes128", "aes256", "connection staff: proposals differs in the files"),
        ("net {", "net {; esp_proposals = aes256gcm16", "net.esp_proposals differs in the files"),
        ("pools = staff", "", "connection staff: pools differs in the files (staff only on a)"),
        ("10.99.0.0/24", "10.99.1.0/24", "pool staff: addrs differs (10.99.0.1-10.99.0.254 only on a;"),
        ("8.53", "8.54", "pool staff: dns differs in the files (10.0.8.53 only on a; 10.0.8.54 only on b)"),
        ("hunter2", "hunter3", "secret eap-bob: secret differs in the files (a versus b)"),
        ("id = bob", "id = bob secret = hunter2", "secret eap-bob: id differs in the files (a versus b)"),
        ("eap-bob {; id = bob; secret = hunter2; }", "", "secret eap-bob is loaded on a, but not on b"),
        ("END", "pools {; new {; addrs = fd00::/64; }; }", "pool new is loaded on b, but not on a"),
    ],
)
def test_one_change_is_one_difference(a, b, old, new, expected):
    (found,) = said(a=a, b=b.inventory(old, new))
    assert expected in found
    assert "hunter" not in found
    assert a.files["secret"]["eap-bob"]["secret"][0] not in found


@pytest.mark.parametrize(
    ("old", "new", "gateway"),
    [
        ("", "", {}),
        (f"HOST, {SERVICE}", "%any", {}),
        ("10.0.0.0/16, HOST[udp/53]", "HOST[udp/53],10.0.0.0/16", {}),
        ("net {", "net {; esp_proposals = default; hostaccess = false; rekey_time = 2h; reqid = 7", {}),
        ("hunter2", f"0x{b'hunter2'.hex()}", {}),
        ("END", "connections {; lan {; children {; lan {; mode = pass; }; }; }; }", {}),
        ("10.99.0.0/24", "10.99.1.0/24", {"addresses": ()}),
        ("NAME.pem", "NAME.pem; id = b", {"addresses": ()}),
        ("0.0/24; dns = 10.0.8", "1.0/24; dns = 10.1.8", {"site": "elsewhere"}),
        ("END", PARTNER, {"addresses": (SERVICE, "192.0.2.200")}),
        ("END", PARTNER, {"ignore": ("connection part*",)}),
        ("8.53", "8.54", {"ignore": ("pool *: dns",)}),
    ],
)
def test_proper_differences_are_allowed(a, b, old, new, gateway):
    both = {"a": a, "b": b.inventory(old, new, **gateway)}
    assert said(**both) == list(gaps(both, own="a")) == []


@pytest.mark.parametrize("pattern", ["secret eap-bob", "secret *: secret"])
def test_nothing_that_is_sent_depends_on_an_ignored_secret(a, b, pattern):
    changed = b.inventory("hunter2", "other", ignore=(pattern,))
    assert changed == b.inventory(ignore=(pattern,))
    assert said(a=a, b=changed) == list(gaps({"a": a, "b": changed}, own="a")) == []


def test_each_gateway_has_its_own_ha_pool(hosts):
    a, b = (it.inventory("END", "pools {; own {; addrs = HOST; dns = 10.0.0.1; }; }") for it in hosts)
    assert "own" not in a.loaded["pool"]
    assert said(a=a, b=b) == []


def test_a_connection_needs_one_standby_and_a_role_excuses_no_user(a, b):
    role = b.inventory("END", PARTNER)
    assert said(a=a, b=role)[0] == "connection partner is loaded on b, but not on a"
    assert said(a=a, b=role, c=role) == []
    user = b.inventory("END", PARTNER + "secrets {; eap-eve {; secret = x; }; }")
    assert said(a=a, b=user, c=user) == ["secret eap-eve is loaded on b, c, but not on a"]


def test_a_file_that_was_not_loaded(a, b):
    b.inventory()
    assert said(a=a, b=b.inventory("/16", "/15", loads=False)) == [
        "connection staff: net.local_ts differs in the files (10.0.0.0/16 only on a; 10.0.0.0/15 only on b)"
    ]
    assert "hunter" not in str(said(a=a, b=b.inventory("dns = ", 'dns = "', loads=False)))


def test_what_was_loaded_without_a_file(a, b):
    b.inventory()
    trio.run(b.charon.request, "load-conn", {"gossipsa-x": {"version": "2"}})
    for name in ("gossipsa-x", "portal"):
        trio.run(b.charon.request, "load-shared", {"id": name, "type": "EAP", "data": "x"})
    both = {"a": a, "b": b.inventory(loads=False)}
    assert said(**both) == ["secret portal is loaded on b, but not on a"]
    assert [it.reason for it in gaps(both, own="a")] == [
        "secret portal is loaded, but no file has its details"
    ]


def test_another_authority_of_the_same_name(a, b):
    CertificateAuthority().trust(b.swanctl)
    try:
        found = said(a=a, b=b.inventory())
    finally:
        b.authority.trust(b.swanctl)
    assert [each.startswith("authority CN=Lab CA (key ID") for each in found] == [True, True]


@pytest.mark.parametrize("method", ["pubkey", "eap-tls", "eap-ttls", "eap-peap", "eap-dynamic", "eap-md5"])
def test_an_authority_matters_beside_another_role_if_clients_may_have_certificates(hosts, b, method):
    a = hosts[0].inventory("eap-mschapv2", method, end=PARTNER, addresses=(SERVICE, "192.0.2.200"))
    CertificateAuthority().trust(b.swanctl)
    try:
        found = said(a=a, b=b.inventory("eap-mschapv2", method))
    finally:
        b.authority.trust(b.swanctl)
    assert any(each.startswith("authority") for each in found) == (method != "eap-md5")


def test_a_revocation_on_one_gateway(b):
    def with_crl(*serials):
        now = datetime.datetime.now(datetime.UTC)
        revoked = [x509.RevokedCertificateBuilder(each, now).build() for each in serials]
        crl = x509.CertificateRevocationListBuilder(b.authority._name, now, now, [], revoked)
        file = b.swanctl / "x509crl/ca.crl"
        file.write_bytes(crl.sign(b.authority._key, hashes.SHA256()).public_bytes(serialization.Encoding.DER))
        try:
            return b.inventory(loads=False)
        finally:
            os.unlink(file)

    b.inventory()
    assert said(a=with_crl(1), b=with_crl(1)) == []
    assert said(a=with_crl(1), b=with_crl(1, 2))[0].startswith("CRL CN=Lab CA: content differs")


def comparing(b, answer, note_change=list):
    """The task on b, to which the other gateway always gives `answer`."""

    async def tell(asked):
        reply = AnswerGateway(number=asked.message.number, answer=answer)
        task.topics[MESSAGES](HeardFromGateway(sender=asked.to, message=reply))

    task = DriftTask(
        SimpleNamespace(
            tell=tell,
            note_change=note_change,
            kernel=None,
            ike=None,
            status=lambda: SimpleNamespace(identity=SimpleNamespace(site="", zone="", mesh="m")),
            configuration=lambda: SimpleNamespace(
                charon=CharonSettings(vici_path=b.charon.vici_path),
                gateway=SimpleNamespace(addresses=AddressSettings()),
                drift_ignore=(),
            ),
            inspection=SimpleNamespace(
                name="b",
                live_peers=lambda: ["a"],
                serves_clients=bool,
                address_holders=dict,
                keep_narrowing=len,
            ),
        )
    )
    return task


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        (b'{"error":"this version of gossipsa does not support the query inventory"}', "invalid"),
        (b"\x81\xa9inventory\xc4\x01x", "invalid"),
    ],
)
async def test_a_gateway_without_a_usable_answer_is_not_compared(b, answer, why):
    found = await comparing(b, answer).requests["compare"](None)
    assert found.summary.startswith("not compared (a: ")
    assert why in found.summary


async def test_changed_configuration_is_examined_and_an_unchanged_one_is_not(b):
    changes = []
    compare = comparing(b, b"", lambda: changes.append(None)).requests["compare"]
    for secret, count in (("hunter2", 0), ("hunter2", 0), ("hunter3", 1), ("hunter3", 1)):
        await trio.to_thread.run_sync(b.inventory, "hunter2", secret)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("STRONGSWAN_CONF", str(b.charon.directory / "strongswan.conf"))
            patch.setenv("SWANCTL_DIR", str(b.swanctl))
            await compare(None)
        assert len(changes) == count
