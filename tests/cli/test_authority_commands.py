"""`gossipsa authority`, as an operator types it."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest

from gossipsa.cli._authority.authority_key_file import is_sealed, write_authority_key
from gossipsa.cli._common.advice import date
from gossipsa.cli.commands import EXIT_CONFIGURATION, EXIT_FAILED, main
from gossipsa.key_files import read_identities, read_identity, read_trust_list, trust_list_text
from gossipsa.wire.authority import first_trust_list
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import MeshIdentity, decode_identity, make_request
from gossipsa.wire.signing import SigningKey
from gossipsa.wire.text_form import TextKind, from_text, to_text
from gossipsa.wire.trust import Refusal, TrustList
from tests.authorities import identity_of, keys_of


class Operator:
    """A directory with an authority, and what its commands print."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.key, self.trust_file = directory / "authority.key", directory / "trust"
        self._capsys = capsys
        self.error = ""

    def type(self, command: str, *arguments: str, key: Path | None = None) -> int:
        files: tuple[str, ...] = ("--trust", str(self.trust_file))
        if command != "show":
            files += ("--key", str(key or self.key))
        status = main(["authority", command, *files, *arguments])
        said = self._capsys.readouterr()
        self.printed, self.error = said.out.strip(), said.err
        return status

    def issue(self, name: str, *arguments: str, key: Path | None = None) -> MeshIdentity:
        request = to_text(TextKind.REQUEST, encode(make_request(keys_of(name))))
        assert self.type("issue", "--name", name, "--request", request, *arguments, key=key) == 0
        return decode_identity(from_text(TextKind.IDENTITY, self.printed))

    def refusal(self, identity: MeshIdentity) -> Refusal | None:
        return self.trust.refusal(identity, now_s=identity.not_before_s + 60)

    @property
    def trust(self) -> TrustList:
        return read_trust_list(self.trust_file)


@pytest.fixture
def operator(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Operator:
    made = Operator(tmp_path, capsys)
    assert made.type("init", "--mesh", "m", "--no-passphrase") == 0
    return made


def test_init_makes_a_key_of_its_owner_alone_and_the_first_trust_list(operator: Operator) -> None:
    assert stat.S_IMODE(operator.key.stat().st_mode) == 0o600
    assert (operator.trust.mesh, operator.trust.version) == ("m", 1)
    assert operator.trust.authorities == (from_text(TextKind.AUTHORITY, operator.printed),)


def test_init_overwrites_nothing(operator: Operator) -> None:
    before = operator.key.read_bytes(), operator.trust_file.read_bytes()
    assert operator.type("init", "--mesh", "m", "--no-passphrase") == EXIT_CONFIGURATION
    operator.trust_file.rename(operator.trust_file.with_name("elsewhere"))
    assert operator.type("init", "--mesh", "m", "--no-passphrase") == EXIT_CONFIGURATION
    assert "never overwritten" in operator.error
    assert not operator.trust_file.exists()
    operator.trust_file.with_name("elsewhere").rename(operator.trust_file)
    assert (operator.key.read_bytes(), operator.trust_file.read_bytes()) == before


def test_key_is_sealed_unless_the_operator_says_otherwise(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    operator = Operator(tmp_path, capsys)
    passphrase = tmp_path / "passphrase"
    passphrase.write_text("correct horse\n")
    with_file = ("--passphrase-file", str(passphrase))
    assert operator.type("init", "--mesh", "m") == EXIT_CONFIGURATION, "there is no terminal"
    assert operator.type("init", "--mesh", "m", *with_file) == 0
    assert is_sealed(operator.key)
    assert operator.issue("a", *with_file).name == "a"
    passphrase.write_text("battery staple\n")
    assert operator.type("revoke", "--name", "a", *with_file) == EXIT_CONFIGURATION
    assert "wrong passphrase" in operator.error
    assert operator.trust.version == 1
    passphrase.write_text("\n")
    assert operator.type("revoke", "--name", "a", *with_file) == EXIT_CONFIGURATION
    assert "the passphrase is empty" in operator.error


def test_issued_identity_says_what_was_asked_for(operator: Operator) -> None:
    identity = operator.issue("a", "--site", "s", "--zone", "z", "--days", "7")
    assert (identity.mesh, identity.name, identity.site, identity.zone) == ("m", "a", "s", "z")
    assert identity.signing_key == keys_of("a").signing.public
    assert identity.not_after_s - identity.not_before_s == 7 * 86_400
    assert operator.refusal(identity) is None
    assert operator.issue("a").serial != identity.serial


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--name", "a", "--request", "gossipsa-request:AAAA"), "--request: "),
        (("--name", "a", "--request", "gossipsa-identity:AAAA"), "not an enrolment request"),
        (("--name", "a", "--request", "x", "--days", "0"), "--days is 0, but must be"),
    ],
)
def test_issue_refuses_what_makes_no_identity(
    operator: Operator, arguments: tuple[str, ...], complaint: str
) -> None:
    assert operator.type("issue", *arguments) == EXIT_CONFIGURATION
    assert complaint in operator.error
    assert operator.printed == ""


def test_issue_refuses_names_that_are_none(operator: Operator) -> None:
    request = to_text(TextKind.REQUEST, encode(make_request(keys_of("a"))))
    assert operator.type("issue", "--name", "a\tb", "--request", request) == EXIT_FAILED
    assert "printable" in operator.error


def test_revocation_takes_one_identity_or_all_of_a_name(operator: Operator, tmp_path: Path) -> None:
    first, second, other = operator.issue("a"), operator.issue("a"), operator.issue("b")
    file = tmp_path / "identity"
    file.write_text(to_text(TextKind.IDENTITY, encode(first)))
    assert operator.type("revoke", "--identity", str(file)) == 0
    assert [operator.refusal(identity) for identity in (first, second)] == [Refusal.REVOKED, None]
    assert operator.type("revoke", "--serial", other.serial.hex()) == 0
    assert operator.refusal(other) is Refusal.REVOKED
    assert operator.type("revoke", "--name", "a") == 0
    assert operator.refusal(second) is Refusal.REVOKED
    assert operator.trust.version == 4
    assert operator.type("revoke", "--serial", "00") == EXIT_CONFIGURATION
    assert operator.trust.version == 4


def test_rotation_in_two_steps(operator: Operator, tmp_path: Path) -> None:
    first_list, old = operator.trust, operator.printed
    by_old = operator.issue("a")
    new_key = tmp_path / "new.key"
    assert operator.type("rotate", "--successor", str(new_key), "--no-successor-passphrase") == 0
    assert f"rotate --key {new_key} --trust {operator.trust_file} --retire {old}" in operator.error
    by_new = operator.issue("b", key=new_key)
    assert [operator.refusal(identity) for identity in (by_old, by_new)] == [None, None]
    assert operator.type("rotate", "--retire", old) == EXIT_FAILED
    assert "cannot retire itself" in operator.error
    assert operator.type("rotate", "--retire", old, key=new_key) == 0
    assert "the new list would expel a. " in operator.error
    assert [operator.refusal(identity) for identity in (by_old, by_new)] == [Refusal.UNKNOWN_AUTHORITY, None]
    assert first_list.accepts(operator.trust)
    assert operator.type("revoke", "--name", "b") == EXIT_FAILED
    assert "this authority key is not in the trust list" in operator.error


def test_show_prints_what_retire_takes(operator: Operator) -> None:
    authority = operator.printed
    gone, there = operator.issue("a"), operator.issue("b")
    assert operator.type("revoke", "--name", "a") == 0
    assert operator.type("show") == 0
    lines = [" ".join(line.split()) for line in operator.printed.splitlines()]
    assert lines[:3] == ["Mesh: m", "Trust list: version 2", f"Authority: {authority}"]
    assert lines[4].startswith("Revoked name: a (identities issued up to 20")
    assert lines[-2:] == [
        f"a {gone.serial.hex()} {date(gone.not_after_s)} revoked",
        f"b {there.serial.hex()} {date(there.not_after_s)} valid",
    ]


def test_revocation_of_what_was_never_issued_is_refused(operator: Operator) -> None:
    """A stolen key would stay valid, and its owner would think otherwise."""
    amsterdam = operator.issue("amsterdam")
    for name, complaint in (("Amsterdam", "Did you mean amsterdam?"), ("rome", "--unlisted")):
        assert operator.type("revoke", "--name", name) == EXIT_CONFIGURATION
        assert complaint in operator.error
    assert operator.type("revoke", "--serial", "00" * 8) == EXIT_CONFIGURATION
    assert operator.trust.version == 1
    assert operator.type("revoke", "--name", "rome", "--unlisted") == 0
    assert operator.type("revoke", "--name", "amsterdam") == 0
    assert operator.refusal(amsterdam) is Refusal.REVOKED


def test_identities_of_earlier_releases_can_be_revoked_as_before(operator: Operator) -> None:
    listed = operator.trust_file.with_name("trust.issued")
    listed.unlink()
    assert operator.type("revoke", "--name", "rome") == 0
    assert "Check the spelling" in operator.error
    operator.issue("amsterdam")
    assert operator.type("revoke", "--name", "paris") == 0
    assert "Check the spelling" in operator.error
    assert operator.type("revoke", "--name", "AMSTERDAM") == EXIT_CONFIGURATION
    listed.write_text(listed.read_text() + "gossipsa-identity:AAAA\n")
    assert operator.type("revoke", "--name", "amsterdam") == 0
    assert "of amsterdam is revoked as soon as the gateways have the new list" in operator.error


def test_identity_of_another_mesh_is_not_revoked_here(operator: Operator, tmp_path: Path) -> None:
    file = tmp_path / "identity"
    file.write_text(to_text(TextKind.IDENTITY, encode(identity_of("a"))))
    assert operator.type("revoke", "--identity", str(file)) == EXIT_CONFIGURATION
    assert "was not issued by an authority of" in operator.error


def test_identity_is_written_to_a_file_only_when_it_is_whole(operator: Operator, tmp_path: Path) -> None:
    file = tmp_path / "identity"
    request = to_text(TextKind.REQUEST, encode(make_request(keys_of("a"))))
    assert operator.type("issue", "--name", "a", "--request", request, "--out", str(file)) == 0
    assert operator.printed == ""
    assert f"next: copy {file} to /etc/gossipsa/identity" in operator.error
    before = read_identity(file)
    assert operator.type("issue", "--name", "a", "--request", request[:-9], "--out", str(file)) != 0
    assert "--request: " in operator.error
    assert read_identity(file) == before


def test_request_is_taken_as_a_mail_program_wraps_it(operator: Operator) -> None:
    request = to_text(TextKind.REQUEST, encode(make_request(keys_of("a"))))
    pieces = [request[start : start + 76] for start in range(0, len(request), 76)]
    assert operator.type("issue", "--name", "a", "--request", "\ufeff" + "\r\n".join(pieces)) == 0
    assert operator.type("issue", "--name", "a", "--request", *pieces) == 0


def test_key_made_for_a_list_that_cannot_be_written_does_not_stay(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    operator = Operator(tmp_path, capsys)
    operator.trust_file = tmp_path / "nowhere" / "trust"
    assert operator.type("init", "--mesh", "m", "--no-passphrase") == EXIT_CONFIGURATION
    assert not operator.key.exists()


def test_passphrase_is_the_same_with_a_byte_order_mark(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    operator, file = Operator(tmp_path, capsys), tmp_path / "passphrase"
    with_file = ("--passphrase-file", str(file))
    file.write_text("correct horse\r\n", encoding="utf-8-sig")
    assert operator.type("init", "--mesh", "m", *with_file) == 0
    file.write_text("correct horse")
    operator.issue("a", *with_file)
    # An earlier release took the mark for a part of the passphrase.
    operator.key.unlink()
    seed = bytes(32)
    write_authority_key(operator.key, seed, passphrase=b"\xef\xbb\xbfcorrect horse", salt=bytes(16))
    operator.trust_file.write_bytes(
        trust_list_text(encode(first_trust_list("m", SigningKey.from_seed(seed))))
    )
    file.write_text("correct horse\n", encoding="utf-8-sig")
    operator.issue("a", *with_file)


def test_dry_run_changes_nothing(operator: Operator) -> None:
    operator.issue("a")
    before = operator.trust_file.read_bytes()
    assert operator.type("revoke", "--name", "a", "--dry-run") == 0
    assert "version 2 was not written" in operator.printed
    successor = operator.key.with_name("next.key")
    rotate = ("rotate", "--successor", str(successor), "--no-successor-passphrase", "--dry-run")
    assert operator.type(*rotate) == 0
    assert operator.trust_file.read_bytes() == before
    assert not successor.exists()


def test_key_that_goes_on_counting_under_another_identity_is_told_of(operator: Operator) -> None:
    first, second = operator.issue("a"), operator.issue("a")
    assert operator.type("revoke", "--serial", first.serial.hex()) == 0
    assert f"identity {second.serial.hex()} of a has the same key, and stays valid" in operator.error
    assert operator.type("revoke", "--name", "a") == 0
    assert "stays valid" not in operator.error


def test_renewal_is_for_all_that_count_and_keeps_keys_and_places(operator: Operator) -> None:
    former = {name: operator.issue(name, "--site", f"site-{name}") for name in "abc"}
    assert operator.type("revoke", "--name", "c") == 0
    assert operator.type("renew", "--days", "30") == 0
    assert "not renewed, because revoked: c" in operator.error
    renewed = {each.name: each for each in read_identities(operator.trust_file.with_name("trust.renewed"))}
    assert renewed.keys() == {"a", "b"}
    for name, identity in renewed.items():
        assert identity.renews(former[name])
        assert identity.site == f"site-{name}"
        assert operator.refusal(identity) is None
    assert operator.type("renew", "--name", "nobody") == EXIT_CONFIGURATION
    assert "no identity of nobody is recorded" in operator.error
