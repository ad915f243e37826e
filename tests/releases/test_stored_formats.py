"""What earlier releases stored opens whole in this one, and what this one stores is still of that format."""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from pathlib import Path

import pytest

from gossipsa.cli.authority.authority_key_file import is_sealed, read_authority_key, write_authority_key
from gossipsa.cli.authority.issued_identities import issued_under, recorded_grants
from gossipsa.daemon.features.radius.session_file import read_state
from gossipsa.daemon.state.state_files import (
    FORMAT_FILE,
    is_drained,
    newest_identity,
    newest_trust_list,
    read_called_owners,
    read_members,
    read_pins,
    read_renewed,
    write_called_owners,
    write_drained,
    write_members,
    write_trust_list,
)
from gossipsa.identifiers import BootId, Endpoint, GatewayInstance, GatewayName
from gossipsa.key_files import (
    read_gateway_keys,
    read_identities,
    read_identity,
    read_trust_list,
    write_gateway_key,
)
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import decode_token
from gossipsa.wire.enrolment_key import decode_enrolment_key
from gossipsa.wire.identity import decode_request, make_request
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.signing import SigningKey
from gossipsa.wire.text_form import TextKind, from_text, to_text
from gossipsa.wire.trust import OLD_HANDSHAKE_SERIAL
from tests.releases.earlier_release import BEFORE, FIFTH, LATEST, SIXTH, THIRD, Release

RECORDED = Path(__file__).parents[1] / "vectors" / "format_1"
RECORDED_BEFORE = RECORDED.with_name("stored_before")
SEED_OF_GATEWAY = "ecfd9451de663bad3dab5812f795f66d9446b6f27bee58555d9007a58887fa28"
SEED_OF_AUTHORITY = "2dc24b34c8a6d758ba54e09afa999d85cb769bcd80b0f5712b7a670c2671b8da"
"""Both made for tests."""


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    """A copy whose keys are their owner's alone, which a repository does not keep."""
    directory = tmp_path / "stored"
    shutil.copytree(RECORDED, directory)
    for key in directory.glob("*.key"):
        key.chmod(0o600)
    return directory


def test_gateway_starts_with_the_files_of_the_first_release(stored: Path) -> None:
    keys, identity = read_gateway_keys(stored / "private.key"), read_identity(stored / "identity")
    trust = read_trust_list(stored / "trust")
    keyring = Keyring(keys=keys, identity=identity, trust=trust, unix_s=int(time.time()))
    assert (keyring.mesh, keyring.name, identity.site) == ("made-for-tests", "amsterdam", "ams1")
    assert trust.version == 4
    assert [entry.name for entry in trust.revoked_names] == ["rome"]
    assert trust.revoked_serials == (bytes.fromhex("0011223344556677"),)


def test_authority_goes_on_with_the_files_of_the_first_release(stored: Path) -> None:
    trust = read_trust_list(stored / "trust")
    first = read_authority_key(stored / "authority.key", passphrase=None)
    successor = read_authority_key(stored / "sealed.key", passphrase=b"made for tests")
    assert trust.authorities == (first.public, successor.public)
    assert from_text(TextKind.AUTHORITY, (stored / "authority").read_text()) == first.public
    assert [is_sealed(stored / name) for name in ("authority.key", "sealed.key")] == [False, True]
    request = decode_request(from_text(TextKind.REQUEST, (stored / "request").read_text()))
    assert request == make_request(read_gateway_keys(stored / "private.key"))


def test_what_a_gateway_of_the_first_release_kept_is_there_after_an_upgrade(stored: Path) -> None:
    state = stored / "state"
    kept = read_trust_list(state / "trust")
    assert newest_trust_list(kept, state) == kept
    assert read_members(state) == (
        Endpoint(ip_address("192.0.2.1"), 7946),
        Endpoint(ip_address("2001:db8::1"), 7946),
    )
    assert read_called_owners(state) == (GatewayInstance(GatewayName("rome 2"), BootId(bytes(range(16)))),)
    assert is_drained(state)


def test_files_are_written_byte_for_byte_as_the_first_release_wrote_them(
    stored: Path, tmp_path: Path
) -> None:
    """So that a gateway can go back to it, its files included."""
    again = tmp_path / "again"
    again.mkdir()
    write_trust_list(again, encode(read_trust_list(stored / "trust")))
    write_members(again, read_members(stored / "state"))
    write_called_owners(again, read_called_owners(stored / "state"))
    write_drained(again, draining=True)
    # The one that came later: the first release never looks at it.
    assert (again / FORMAT_FILE).read_text().startswith("gossipsa-state:")
    (again / FORMAT_FILE).unlink()
    recorded = {file.name: file.read_bytes() for file in (stored / "state").iterdir()}
    assert {file.name: file.read_bytes() for file in again.iterdir()} == recorded

    text = to_text(TextKind.IDENTITY, encode(read_identity(stored / "identity")))
    assert text + "\n" == (stored / "identity").read_text()
    gateway_seed = bytes.fromhex(SEED_OF_GATEWAY)
    write_gateway_key(again / "private.key", gateway_seed)
    assert (again / "private.key").read_bytes() == (stored / "private.key").read_bytes()
    authority_seed = bytes.fromhex(SEED_OF_AUTHORITY)
    assert SigningKey.from_seed(authority_seed) == read_authority_key(
        stored / "authority.key", passphrase=None
    )
    write_authority_key(again / "authority.key", authority_seed, passphrase=None, salt=bytes(16))
    assert (again / "authority.key").read_bytes() == (stored / "authority.key").read_bytes()


def _copy_recording(directory: Path) -> None:
    shutil.copytree(RECORDED_BEFORE, directory)


def _record_with_release_before(directory: Path) -> None:
    source = BEFORE.source()
    directory.mkdir()
    subprocess.run([sys.executable, "-P", RECORDED_BEFORE / "record.py", directory], cwd=source, check=True)


def _record_with(release: Release, directory: Path) -> None:
    directory.mkdir()
    for script in (RECORDED_BEFORE / "record.py", Path(__file__).with_name("store_third.py")):
        subprocess.run([sys.executable, "-P", script, directory], cwd=release.source(), check=True)


@pytest.mark.parametrize("release", [THIRD, FIFTH, SIXTH, LATEST], ids=str)
def test_enrolment_keys_pins_and_radius_sessions_open(release: Release, tmp_path: Path) -> None:
    stored = tmp_path / "stored"
    _record_with(release, stored)
    key = decode_enrolment_key(from_text(TextKind.ENROLMENT_KEY, (stored / "enrolment.key").read_text()))
    assert recorded_grants(stored / "trust", read_trust_list(stored / "trust")) == [key.grant]
    assert read_pins(stored / "state") == (ip_address("192.0.2.1"),)
    radius = read_state(stored / "state")
    (saved,), (request,) = radius.sessions, radius.requests
    assert (saved.inherited.bytes_in, saved.counted.bytes_in, saved.sas[0].mark) == (1, 2, (3, 4))
    assert (request.status.name, request.session.timeout_s) == ("STOP", 60)


@pytest.mark.parametrize(
    "store",
    [
        _copy_recording,
        _record_with_release_before,
        *(pytest.param(partial(_record_with, each), id=str(each)) for each in (THIRD, FIFTH, SIXTH, LATEST)),
    ],
)
def test_files_introduced_by_the_second_release_open(store: Callable[[Path], None], tmp_path: Path) -> None:
    stored = tmp_path / "stored"
    store(stored)
    (stored / "private.key").chmod(0o600)
    trust = read_trust_list(stored / "trust")
    assert OLD_HANDSHAKE_SERIAL in trust.revoked_serials

    issued = issued_under(stored / "trust", trust)
    first, renewed = issued.identities
    assert issued.is_complete
    assert decode_token(from_text(TextKind.TOKEN, (stored / "token").read_text())).identity == first
    assert read_identities(stored / "trust.renewed") == (renewed,)
    assert newest_identity(first, stored / "state") == renewed
    assert read_renewed(stored / "state") == (encode(renewed),)
    keys = read_gateway_keys(stored / "private.key")
    assert Keyring(keys=keys, identity=renewed, trust=trust, unix_s=int(time.time())).name == "amsterdam"


def test_lists_of_a_later_format_are_left_out_with_the_reason(
    stored: Path, caplog: pytest.LogCaptureFixture
) -> None:
    members = stored / "state" / "members"
    members.write_text("gossipsa-members-2:\n192.0.2.1:7946 and more\n")
    assert read_members(stored / "state") == ()
    assert caplog.messages[0].startswith(f"{members}: cannot be used: is gossipsa-members of format 2, but")


def test_lists_in_a_directory_of_a_later_format_are_left_out_with_the_reason(
    stored: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (stored / "state" / FORMAT_FILE).write_text("gossipsa-state-2:\n")
    assert read_members(stored / "state") == ()
    assert "is gossipsa-state of format 2" in caplog.messages[0]


def test_private_key_may_tell_its_kind(stored: Path) -> None:
    file = stored / "private.key"
    keys = read_gateway_keys(file)
    file.write_text(f"gossipsa-key:{file.read_text()}")
    assert read_gateway_keys(file) == keys
