"""A new mesh can refuse the handshake of the first release from the start."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from gossipsa.cli.commands import main


@pytest.mark.parametrize("options", [(), ("--current-protocol-only",)])
def test_option_ends_the_upgrade_in_the_first_trust_list(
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
    assert (shown["upgrade_ended"], shown["revoked_serials"]) == (bool(options), [])
