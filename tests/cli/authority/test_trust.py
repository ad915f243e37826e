"""What `gossipsa trust` says and refuses, by the status of the daemon that gets the list."""

import shutil
from pathlib import Path

import msgspec
import pytest

from gossipsa.cli.authority.trust import (
    ExpulsionError,
    KnownMember,
    KnownMesh,
    OwnIdentity,
    install_trust_list,
)
from gossipsa.cli.commands import EXIT_CONFIGURATION, main
from gossipsa.wire.authority import add_successor, retire, revoke
from gossipsa.wire.identity import MeshIdentity
from gossipsa.wire.trust import TrustList
from tests.authorities import AUTHORITY, NOW_S, SUCCESSOR, TRUST, identity_of, old_trust_list
from tests.cli.small_gateway import STATUS, daemon_answering, enrol

BOTH = add_successor(TRUST, AUTHORITY, SUCCESSOR.public)
RETIRING = retire(BOTH, SUCCESSOR, AUTHORITY.public)


def _known(identity: MeshIdentity) -> dict[str, object]:
    return {
        "authority": identity.authority.hex(),
        "serial": identity.serial.hex(),
        "issued_s": identity.not_before_s,
    }


def _member(identity: MeshIdentity, state: str = "alive") -> KnownMember:
    return KnownMember(name=identity.name, state=state, **_known(identity))


def _status(*members: KnownMember, own: MeshIdentity, version: int) -> KnownMesh:
    return KnownMesh(
        name=own.name, identity=OwnIdentity(trust_version=version, **_known(own)), members=members
    )


def _hand(trust: TrustList, status: KnownMesh, **options: bool) -> tuple[list[str], int]:
    """What is said, and how often the list was handed over."""
    handed: list[TrustList] = []
    said = install_trust_list(
        trust, status, lambda: handed.append(trust), **{"dry_run": False, "force": False, **options}
    )
    return said.lines(), len(handed)


def test_list_that_would_expel_whom_nobody_revoked_is_not_handed_over() -> None:
    new = identity_of("a", authority=SUCCESSOR, trust=BOTH)
    status = _status(
        _member(identity_of("b")),
        _member(identity_of("c"), "failed"),
        _member(identity_of("d"), "left"),
        _member(identity_of("e", authority=SUCCESSOR, trust=BOTH)),
        own=new,
        version=BOTH.version,
    )
    with pytest.raises(ExpulsionError, match=r"would expel 2 of 4 gateways \(b, c\)"):
        _hand(RETIRING, status)
    said, handed = _hand(RETIRING, status, force=True)
    assert (said[1], handed) == ("It expels b, c.", 1)


def test_revoked_gateways_go_and_are_named() -> None:
    trust = revoke(TRUST, AUTHORITY, names=("b",), serials=(identity_of("a").serial,), now_s=NOW_S)
    status = _status(_member(identity_of("b")), _member(identity_of("c")), own=identity_of("a"), version=1)
    said, handed = _hand(trust, status)
    assert said[1:] == [
        "It expels a, b.",
        "a is this gateway. To rejoin the mesh, it needs a new identity and a restart.",
    ]
    assert handed == 1
    said, handed = _hand(trust, status, dry_run=True)
    assert said[1] == "It would expel a, b."
    assert handed == 0


def test_list_that_is_there_already_changes_nothing() -> None:
    status = _status(own=identity_of("a"), version=RETIRING.version)
    assert _hand(RETIRING, status)[0] == [
        f"a already has trust list version {RETIRING.version}. Nothing was changed."
    ]
    assert "which is newer than version 1" in _hand(TRUST, status, dry_run=True)[0][0]


def test_daemon_of_an_earlier_release_gets_the_list_as_before() -> None:
    status = _status(_member(identity_of("b")), own=identity_of("a"), version=BOTH.version)
    silent = msgspec.structs.replace(
        status,
        identity=msgspec.structs.replace(status.identity, authority=""),
        members=(msgspec.structs.replace(status.members[0], authority="", serial=""),),
    )
    said, handed = _hand(RETIRING, silent)
    assert (len(said), handed) == (1, 1)


def test_trust_list_is_handed_to_the_daemon(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    enrol(config)
    trust = str(config.parent / "trust")
    with daemon_answering(config.parent / "a.sock") as asked:
        assert main(["trust", trust, "--config", str(config)]) == 0
        assert main(["trust", str(config), "--config", str(config)]) == EXIT_CONFIGURATION
    assert asked == ["trust list version 1"]
    assert "is a gossipsa configuration file, not a trust list" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("change", "named"), [("revoke --name x", "revocation of x,"), ("end-upgrade", "retired handshake,")]
)
def test_list_from_an_outdated_copy_does_not_undo_a_revocation(config, capsys, monkeypatch, change, named):
    monkeypatch.setattr("gossipsa.cli.authority.authority_commands.first_trust_list", old_trust_list)
    enrol(config)
    current, copy = config.parent / "trust", config.parent / "copy"

    def sign(file, change):
        key = config.parent / "authority.key"
        unlisted = ["--unlisted"] * change.startswith("revoke")
        assert main(["authority", *change.split(), *unlisted, "--key", str(key), "--trust", str(file)]) == 0

    def install(*options):
        return main(["trust", str(copy), "--config", str(config), *options])

    shutil.copy(current, copy)
    sign(current, change)
    sign(current, "revoke --name a1")
    for name in ("a1", "a2", "a3"):
        sign(copy, f"revoke --name {name}")
    alone = msgspec.structs.replace(STATUS, members=())
    with daemon_answering(config.parent / "a.sock", status=lambda: alone) as asked:
        assert install("--dry-run") == install() != 0
        assert named in capsys.readouterr().err
        assert not asked
        assert install("--force") == 0
        shutil.copy(current, copy)
        sign(copy, "revoke --name a2")
        assert install() == 0
        assert not capsys.readouterr().err
    assert asked == ["trust list version 4"] * 2
