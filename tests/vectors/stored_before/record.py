"""Records files that the release before this one writes, and the first one did not, with its own commands.

Run it in that release's source, which `tests/releases/earlier_release.py` has, and name an empty directory:

    python -P .../tests/vectors/stored_before/record.py DIRECTORY

The keys are made for tests, and public with this repository.
"""

from __future__ import annotations

import contextlib
import io
import sys
from pathlib import Path

sys.path.insert(0, "")

from gossipsa.cli import main
from gossipsa.key_files import read_identities
from gossipsa.state_files import write_identities
from gossipsa.wire.codec import encode

_DAYS = "36500"


def _type(*arguments: str) -> str:
    """What a command prints."""
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        assert main(arguments) == 0
    return printed.getvalue()


def _record(directory: Path) -> None:
    trust = str(directory / "trust")
    with_files = ("--key", str(directory / "authority.key"), "--trust", trust)
    _type("authority", "init", *with_files, "--mesh", "made-for-tests", "--no-passphrase")
    request = _type("genkey", "--out", str(directory / "private.key"))
    of_gateway = ("--name", "amsterdam", "--days", _DAYS, request)
    (directory / "token").write_text(_type("authority", "admit", *with_files, *of_gateway))
    renewed = directory / "trust.renewed"
    _type("authority", "renew", *with_files, "--days", _DAYS, "--out", str(renewed))
    _type("authority", "end-upgrade", *with_files)
    state = directory / "state"
    state.mkdir()
    write_identities(state, map(encode, read_identities(renewed)))


_record(Path(sys.argv[1]))
