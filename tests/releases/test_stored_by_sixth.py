"""The current code reads every field of the state files that exist since version 0.6.0, and the reverse."""

import json
import subprocess
import sys
from ipaddress import ip_address, ip_network

import msgspec
import pytest

from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.daemon.state.state_files import read_sites
from tests.releases.earlier_release import LATEST, SIXTH

_STORE = """
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path

import msgspec

from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.daemon.state.state_files import write_sites
from gossipsa.identifiers import Epoch
from gossipsa.ipsec.security_association import IkeSpis

state = Path(sys.argv[1])
obeyed = SentRequest(spis=IkeSpis(b"i" * 8, b"r" * 8), message_id=7)
last = Ownership(client=bytes(16), owner="a", epoch=Epoch(3, b"b" * 16), obeyed=obeyed)
ends = [SessionEnd(bytes([kind]) * 16, kind, None if kind is EndKind.ORDERED else last) for kind in EndKind]
EndFile(state, report=print)._write(ends, True)
write_sites(state, [ip_network("10.1.0.0/16"), ip_address("2001:db8::7")])
print(msgspec.json.encode(ends).decode())
"""
_READ = """
import sys
from pathlib import Path

import msgspec

from gossipsa.daemon.features.ends.end_file import EndFile

print(msgspec.json.encode(EndFile(Path(sys.argv[1]), report=print).ends).decode())
"""


def _run_release(release, program, state):
    return json.loads(subprocess.check_output([sys.executable, "-c", program, state], cwd=release.source()))


@pytest.mark.parametrize(
    ("release", "defaults"), [(SIXTH, [False]), (LATEST, [])], ids=[str(SIXTH), str(LATEST)]
)
def test_ended_sessions_and_moved_sites_open(release, defaults, tmp_path):
    written = _run_release(release, _STORE, tmp_path)
    assert len(written) == 4
    # `Ownership.is_unproven` is newer than 0.6.0, and gets its default.
    expected = [[client, kind, last and [*last, *defaults]] for client, kind, last in written]
    assert json.loads(msgspec.json.encode(EndFile(tmp_path, report=print).ends)) == expected
    assert read_sites(tmp_path) == (ip_network("10.1.0.0/16"), ip_address("2001:db8::7"))


@pytest.mark.parametrize("release", [SIXTH, LATEST], ids=str)
def test_ended_sessions_open_after_a_rollback(release, tmp_path):
    written = _run_release(release, _STORE, tmp_path)
    file = EndFile(tmp_path, report=print)
    file._write(file.ends, True)
    assert _run_release(release, _READ, tmp_path) == written
