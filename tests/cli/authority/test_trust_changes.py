"""`gossipsa authority revoke` and `rotate`."""

from pathlib import Path

from gossipsa.cli.commands import EXIT_CONFIGURATION, EXIT_FAILED
from gossipsa.wire.codec import encode
from gossipsa.wire.text_form import TextKind, to_text
from gossipsa.wire.trust import Refusal
from tests.authorities import identity_of
from tests.cli.authority.conftest import Operator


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
