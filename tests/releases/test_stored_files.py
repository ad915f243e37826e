"""The files of every released format open whole, and the previous release opens those of this version."""

import subprocess
import sys
import time
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from gossipsa.cli.authority.authority_key_file import is_sealed, read_authority_key
from gossipsa.cli.authority.issued_identities import issued_under, recorded_grants
from gossipsa.cli.setup.backup import Backup, Record
from gossipsa.cli.setup.pools import stored_shared_pools
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.daemon.admin.session_list import SessionSearch
from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.daemon.features.guards.network_guards import STATE_FILE, load_state
from gossipsa.daemon.features.history import ledger as history
from gossipsa.daemon.features.history.entries import Account, join
from gossipsa.daemon.features.leases.gate import Gate
from gossipsa.daemon.features.leases.ledger import Ledger, Range, between
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
from gossipsa.daemon.features.radius.session_file import read_state
from gossipsa.daemon.features.sessions.database import Database
from gossipsa.daemon.features.sessions.messages import Find, Standing
from gossipsa.daemon.features.sessions.names import wanted_names
from gossipsa.daemon.features.sessions.search import describe
from gossipsa.daemon.state import state_files
from gossipsa.identifiers import Endpoint, Epoch, GatewayInstance
from gossipsa.ipsec.security_association import Identity, IkeSpis
from gossipsa.key_files import read_gateway_keys, read_identities, read_identity, read_trust_list
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import decode_token
from gossipsa.wire.enrolment_key import decode_enrolment_key
from gossipsa.wire.identity import decode_request, make_request
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.text_form import TextKind, from_text
from tests.releases.earlier_release import LATEST, NoHistoryError
from tests.releases.record import write_files
from tests.releases.samples import unpack, versions

CURRENT, ROLLED_BACK = "current", "rolled-back"


@pytest.fixture(scope="module")
def stored(request, tmp_path_factory):
    """A sample, the files of this version, or those after the previous release has run on them."""
    directory = tmp_path_factory.mktemp("stored")
    if request.param not in (CURRENT, ROLLED_BACK):
        return unpack(directory, request.param, "files")
    write_files(directory)
    if request.param == ROLLED_BACK:
        try:
            source = LATEST.source()
        except NoHistoryError as error:
            pytest.skip(str(error))
        script = Path(__file__).with_name("rewrite_with_0_8.py")
        subprocess.run([sys.executable, "-P", script, directory], cwd=source, check=True)
    return directory


def written_by(*names):
    return pytest.mark.parametrize("stored", names, indirect=True)


def since(version, *, also=()):
    return written_by(*also, *versions("files", since=version), CURRENT, ROLLED_BACK)


@written_by("0.1.0")
def test_gateway_starts_with_its_key_identity_and_trust_list(stored):
    keys, identity = read_gateway_keys(stored / "private.key"), read_identity(stored / "identity")
    trust = read_trust_list(stored / "trust")
    keyring = Keyring(keys=keys, identity=identity, trust=trust, unix_s=int(time.time()))
    assert (keyring.mesh, keyring.name, identity.site) == ("made-for-tests", "amsterdam", "ams1")
    assert trust.version == 4
    assert [entry.name for entry in trust.revoked_names] == ["rome"]
    assert trust.revoked_serials == (bytes.fromhex("0011223344556677"),)


@written_by("0.1.0")
def test_authority_opens_its_plain_and_its_encrypted_key(stored):
    trust = read_trust_list(stored / "trust")
    first = read_authority_key(stored / "authority.key", passphrase=None)
    successor = read_authority_key(stored / "sealed.key", passphrase=b"made for tests")
    assert trust.authorities == (first.public, successor.public)
    assert from_text(TextKind.AUTHORITY, (stored / "authority").read_text()) == first.public
    assert [is_sealed(stored / name) for name in ("authority.key", "sealed.key")] == [False, True]
    request = decode_request(from_text(TextKind.REQUEST, (stored / "request").read_text()))
    assert request == make_request(read_gateway_keys(stored / "private.key"))


@since("0.3.0", also=["0.1.0"])
def test_trust_list_members_redirected_owners_and_drain_open(stored):
    state = stored / "state"
    assert read_trust_list(state / "trust") == read_trust_list(stored / "trust")
    members = tuple(Endpoint(ip_address(each), 7946) for each in ("192.0.2.1", "2001:db8::1"))
    assert state_files.read_members(state) == members
    assert state_files.read_redirected_owners(state) == (GatewayInstance("rome 2", bytes(range(16))),)
    assert state_files.is_drained(state)


@since("0.2.0")
def test_tokens_and_issued_and_renewed_identities_open(stored):
    trust = read_trust_list(stored / "trust")
    assert trust.authorities == (read_authority_key(stored / "authority.key", passphrase=None).public,)
    issued = issued_under(stored / "trust", trust)
    first, renewed = issued.identities
    assert issued.is_complete
    assert decode_token(from_text(TextKind.TOKEN, (stored / "token").read_text())).identity == first
    assert read_identities(stored / "trust.renewed") == (renewed,)
    assert state_files.newest_identity(first, stored / "state") == renewed
    assert state_files.read_renewed(stored / "state") == (encode(renewed),)
    keys = read_gateway_keys(stored / "private.key")
    assert Keyring(keys=keys, identity=renewed, trust=trust, unix_s=int(time.time())).name == "amsterdam"


@since("0.3.0")
def test_enrolment_keys_pins_and_radius_sessions_open(stored):
    key = decode_enrolment_key(from_text(TextKind.ENROLMENT_KEY, (stored / "enrolment.key").read_text()))
    assert recorded_grants(stored / "trust", read_trust_list(stored / "trust")) == [key.grant]
    assert state_files.read_pins(stored / "state") == (ip_address("192.0.2.1"),)
    radius = read_state(stored / "state")
    (saved,), (request,) = radius.sessions, radius.requests
    assert (saved.inherited.bytes_in, saved.counted.bytes_in, saved.sas[0].mark) == (1, 2, (3, 4))
    assert (request.status.name, request.session.timeout_s) == ("STOP", 60)


def assert_leases(stored, *, share, share_6):
    pool, parked = Range(ip_address("10.99.0.1"), 254), {2: Identity(2, b"carol")}
    assert LedgerFile(stored / "state", stored / "admin.sock").read("12:34") == {
        "staff": Ledger(pool, top=8, held=0xF0, given=0x0F, parked=parked, allotted=share),
        "staff6": Ledger(Range(ip_address("2001:db8::1"), 1 << 20), allotted=share_6, is_unsure=True),
    }
    assert Gate(stored / "state", port=500, nat_port=4500).is_needed


@written_by("0.5.0", "0.6.0")
def test_leases_without_a_share_open_with_the_reserve(stored):
    assert_leases(stored, share=between(8, 33), share_6=between(0, 128))


@since("0.8.0")
def test_leases_open_with_their_share(stored):
    assert_leases(stored, share=between(100, 200), share_6=0)


@since("0.5.0")
def test_failover_history_opens(stored):
    accounts = history.read(stored / "state" / "history")
    drain = {"origin": "a", "planned": True, "cause": "drain", "addresses": ("192.0.2.100",)}
    assert accounts[:2] == [
        Account(author="a", time=1000.0, version=2, expected=5, stayed=1, target="b", **drain),
        Account(author="b", time=1000.5, version=3, duration_s=1.5, moved=4, settled=True, **drain),
    ]
    entry = join(accounts)[0]
    assert (entry.gateway, entry.to, entry.lost, entry.duration_s) == ("a", {"b": 4}, 2, 2.0)


@pytest.mark.parametrize(
    ("stored", "lost"), [(CURRENT, (1, True)), (ROLLED_BACK, (0, False))], indirect=["stored"]
)
def test_previous_release_keeps_a_failover_but_not_its_count_of_clients(stored, lost):
    _, entry = join(history.read(stored / "state" / "history"))
    assert (entry.gateway, entry.moved, (entry.lost, entry.lost_is_complete)) == ("b", 3, lost)


@since("0.5.0")
def test_client_networks_and_known_gateways_open(stored):
    homes, served_in = load_state(stored / "state" / STATE_FILE)
    assert (list(homes), homes["a"].is_guarded, served_in) == (["a"], True, "a boot ID")
    assert [each.to_network() for each in homes["a"].published] == [ip_network("10.99.0.0/24")]
    assert [each.to_network() for each in homes["a"].seen] == [ip_network("2001:db8:1::/48")]
    (identity,) = read_identities(stored / "trust.renewed")
    assert state_files.read_gateways(stored / "state") == (("192.0.2.1:7946", identity),)


@since("0.5.0")
def test_undo_record_backups_and_shared_pools_open(stored):
    backup = Backup(stored / "gossipsa.toml")
    assert backup.record == Record(
        replaced_keepalived=True,
        keepalived_was_enabled=False,
        enabled_charon="strongswan.service",
        owes_test_move=True,
    )
    edits = [(file, each.before, each.after) for file, runs in backup.edits().items() for each in runs]
    assert edits == [(stored / "swanctl.conf", "before\n", "after\n")]
    assert backup.last_undone(stored / "gossipsa.conf").read_text() == "removed\n"
    assert stored_shared_pools(stored / "gossipsa.toml") == {"staff": ip_network("10.99.0.0/22")}


@since("0.6.0")
def test_ended_sessions_and_moved_sites_open(stored):
    confirmed = SentRequest(spis=IkeSpis(b"i" * 8, b"r" * 8), message_id=7)
    last = Ownership(client=bytes(16), owner="a", epoch=Epoch(3, b"b" * 16), last_confirmed=confirmed)
    assert EndFile(stored / "state", report=print).ends == [
        SessionEnd(bytes([kind]) * 16, kind, None if kind is EndKind.ORDERED else last) for kind in EndKind
    ]
    assert state_files.read_sites(stored / "state") == (ip_network("10.1.0.0/16"), ip_address("2001:db8::7"))


@since("0.8.0")
def test_stopped_gateways_open(stored):
    (identity,) = read_identities(stored / "trust.renewed")
    assert state_files.read_stopped(stored / "state") == (("192.0.2.1:7946", identity),)


@since("0.9.0")
def test_session_log_opens_and_its_index_finds_each_name(stored):
    database = Database(stored / "state")
    database.begin(now_ms=6_000)
    search = SessionSearch(
        about="laptop", user="carol", virtual_ip="10.99.0.7", remote="2001:db8::1", connection="staff"
    )
    find = Find(below=1 << 61, since_ms=4_000, count=9, names=tuple(wanted_names(search).values()))
    assert database.find(find) == (500, [(900 << 17, bytes(16))])
    entry, held = database.fetch([bytes(16), b"h" * 16])
    session = describe(entry, Standing.NOTHING)
    assert (session.identity, session.start, session.end, session.reason) == (
        "carol@example.org",
        0.9,
        4,
        "timeout",
    )
    assert [(each.time, each.gateway) for each in session.legs] == [(1, "a"), (2, "b")]
    assert (entry.seen_ms, entry.end.is_own, held.seen_ms, held.is_duplicate) == (3_000, True, 5_000, True)


@pytest.mark.parametrize(
    ("file", "text", "reason"),
    [
        ("members", "gossipsa-members-2:\n192.0.2.1:7946 and more\n", "is gossipsa-members of format 2, but"),
        (state_files.FORMAT_FILE, "gossipsa-state-2:\n", "is gossipsa-state of format 2"),
    ],
    ids=["list", "directory"],
)
def test_lists_of_a_later_format_are_left_out_with_the_reason(file, text, reason, tmp_path, caplog):
    state = unpack(tmp_path, "0.1.0", "files") / "state"
    (state / file).write_text(text)
    assert state_files.read_members(state) == ()
    assert caplog.messages[0].startswith(f"{state / 'members'}: cannot be used: {reason}")


def test_private_key_may_name_its_kind(tmp_path):
    file = unpack(tmp_path, "0.1.0", "files") / "private.key"
    keys = read_gateway_keys(file)
    file.write_text(f"gossipsa-key:{file.read_text()}")
    assert read_gateway_keys(file) == keys
