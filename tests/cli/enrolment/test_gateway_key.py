"""`gossipsa genkey` and `gossipsa request`."""

import stat
from pathlib import Path

import pytest

from gossipsa.cli.commands import EXIT_CONFIGURATION, main
from gossipsa.key_files import read_gateway_keys
from gossipsa.wire.identity import decode_request
from gossipsa.wire.text_form import TextKind, from_text


def test_genkey_makes_a_key_that_only_its_owner_reads(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["genkey", "--config", str(config)]) == 0
    key_file = config.parent / "a.key"
    printed = capsys.readouterr().out.strip()

    assert stat.S_IMODE(key_file.stat().st_mode) == 0o600
    request = decode_request(from_text(TextKind.REQUEST, printed))
    assert request.signing_key == read_gateway_keys(key_file).signing.public
    assert main(["request", "--config", str(config)]) == 0
    assert capsys.readouterr().out.strip() == printed


def test_genkey_overwrites_nothing(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    key_file = tmp_path / "key"
    main(["genkey", "--out", str(key_file)])
    before = key_file.read_bytes()

    assert main(["genkey", "--out", str(key_file)]) == EXIT_CONFIGURATION
    assert key_file.read_bytes() == before
    assert "never overwritten" in capsys.readouterr().err
