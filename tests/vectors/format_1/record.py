"""Records the files that the first release writes, with that release's own commands.

Run it where commit 2b13500 is checked out, with that as the working directory, and an empty directory to
write to:

    python -P .../tests/vectors/format_1/record.py DIRECTORY

The keys are made for tests, and public with this repository.
"""

from __future__ import annotations

import contextlib
import io
import sys
from ipaddress import ip_address
from pathlib import Path

sys.path.insert(0, "")

from gossipsa.cli import main
from gossipsa.identifiers import BootId, Endpoint, GatewayName, Holder
from gossipsa.key_files import read_trust_list
from gossipsa.state_files import write_called_owners, write_drained, write_members, write_trust_list
from gossipsa.wire.codec import encode

_DAYS = "36500"


def _type(*arguments: str) -> str:
    """What a command prints."""
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        assert main(arguments) == 0
    return printed.getvalue()


def _record(directory: Path) -> None:
    authority, successor, trust = (str(directory / name) for name in ("authority.key", "sealed.key", "trust"))
    passphrase = directory / "passphrase"
    passphrase.write_text("made for tests\n")
    with_files = ("--key", authority, "--trust", trust)
    old = _type("authority", "init", *with_files, "--mesh", "made-for-tests", "--no-passphrase")
    (directory / "authority").write_text(old)
    request = _type("genkey", "--out", str(directory / "private.key"))
    (directory / "request").write_text(request)
    identify = ("--name", "amsterdam", "--site", "ams1", "--zone", "netherlands", "--days", _DAYS)
    identity = _type("authority", "issue", *with_files, *identify, "--request", request)
    (directory / "identity").write_text(identity)
    _type("authority", "revoke", *with_files, "--name", "rome")
    _type("authority", "revoke", *with_files, "--serial", "0011223344556677")
    rotate = ("--successor", successor, "--successor-passphrase-file", str(passphrase))
    _type("authority", "rotate", *with_files, *rotate)

    state = directory / "state"
    state.mkdir()
    write_trust_list(state, encode(read_trust_list(Path(trust))))
    endpoints = (Endpoint(ip_address("192.0.2.1"), 7946), Endpoint(ip_address("2001:db8::1"), 7946))
    write_members(state, endpoints)
    write_called_owners(state, (Holder(GatewayName("rome 2"), BootId(bytes(range(16)))),))
    write_drained(state, draining=True)


_record(Path(sys.argv[1]))
