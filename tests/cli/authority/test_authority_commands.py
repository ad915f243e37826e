"""`gossipsa authority init`, as an operator types it."""

import json
import stat
from pathlib import Path

import pytest

from gossipsa.cli.authority.authority_key_file import authority_key_text
from gossipsa.cli.commands import EXIT_CONFIGURATION, main
from gossipsa.key_files import read_trust_list, trust_list_text
from gossipsa.wire.codec import encode
from gossipsa.wire.signing import SigningKey
from gossipsa.wire.text_form import TextKind, from_text
from tests.authorities import old_trust_list
from tests.cli.authority.conftest import Operator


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


def test_key_made_for_a_list_that_cannot_be_written_does_not_stay(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    operator = Operator(tmp_path, capsys)
    operator.trust_file = tmp_path / "nowhere" / "trust"
    assert operator.type("init", "--mesh", "m", "--no-passphrase") == EXIT_CONFIGURATION
    assert not operator.key.exists()


@pytest.mark.parametrize("options", [(), ("--current-protocol-only",)])
def test_first_trust_list_forbids_the_retired_handshake(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    options: tuple[str, ...],
) -> None:
    monkeypatch.chdir(tmp_path)
    assert main(["authority", "init", "--mesh", "example", "--no-passphrase", *options]) == 0
    capsys.readouterr()
    assert main(["authority", "show", "--json"]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert (shown["upgrade_ended"], shown["revoked_serials"]) == (True, [])


def test_end_upgrade_forbids_the_retired_handshake_in_an_old_list_once(operator: Operator) -> None:
    old = old_trust_list("m", SigningKey.from_seed(bytes(32)))
    operator.key.write_text(authority_key_text(bytes(32)))
    operator.trust_file.write_bytes(trust_list_text(encode(old)))
    for _ in range(2):
        assert operator.type("end-upgrade") == 0
        trust = read_trust_list(operator.trust_file)
        assert (trust.version, trust.revoked_serials) == (2, (b"level\0\0\1",))
