"""The passphrase of the authority's key."""

from pathlib import Path

import pytest

from gossipsa.cli.authority.authority_key_file import is_sealed, write_authority_key
from gossipsa.cli.commands import EXIT_CONFIGURATION
from gossipsa.key_files import trust_list_text
from gossipsa.wire.authority import first_trust_list
from gossipsa.wire.codec import encode
from gossipsa.wire.signing import SigningKey
from tests.cli.authority.conftest import Operator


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
