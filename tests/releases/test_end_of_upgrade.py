"""The operator ends the upgrade from the first release with one command, when nobody is left behind."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gossipsa.cli import main
from gossipsa.cli.authority.trust import (
    ExpulsionError,
    KnownMember,
    KnownMesh,
    OwnIdentity,
    hand_over,
)
from gossipsa.key_files import read_trust_list
from gossipsa.wire.levels import OLDEST_LEVEL


def test_list_that_ends_the_upgrade_waits_for_the_last_gateway(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    assert main(["authority", "init", "--mesh", "tests", "--no-passphrase"]) == 0
    assert main(["authority", "end-upgrade"]) == 0
    trust = read_trust_list(Path("trust"))
    assert (trust.version, trust.has_ended(OLDEST_LEVEL)) == (2, True)
    assert main(["authority", "end-upgrade"]) != 0
    assert main(["authority", "show"]) == 0
    assert "gossipsa 0.1.0: refused" in capsys.readouterr().out

    members = (
        KnownMember(name="new", state="alive", level=2),
        KnownMember(name="old", state="alive", level=1),
    )
    mesh = KnownMesh(name="own", identity=OwnIdentity(trust_version=1), members=members)
    handed: list[int] = []

    def hand() -> None:
        handed.append(trust.version)

    with pytest.raises(ExpulsionError, match="still runs on old"):
        hand_over(trust, mesh, hand, dry_run=False, force=False)
    hand_over(trust, msgspec.structs.replace(mesh, members=members[:1]), hand, dry_run=False, force=False)
    assert handed == [2]
