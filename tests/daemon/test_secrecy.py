"""After real daemons have replicated and moved clients, nothing that they wrote or answered has a key."""

import base64
import json
import socket
import tempfile
from functools import partial
from pathlib import Path

import trio

from gossipsa.ikev2.sa_keys import child_keys_of, ike_keys_of
from gossipsa.wire.handshake import VERSION, WELCOME
from tests.releases.fixed_day import IDENTITIES, client_of, play
from tests.releases.gateway_process import ROOT

_SHORTEST_KEY = 16


def secrets_in(value):
    if isinstance(value, bytes):
        return [bytes(value)] if len(value) >= _SHORTEST_KEY else []
    fields = getattr(value, "__struct_fields__", None) or getattr(value, "__dataclass_fields__", ())
    return [each for field in fields for each in secrets_in(getattr(value, field))]


def spellings(secret):
    """Base64 has three, by the offset of the secret in the encoded data."""
    part = secret[:15]
    texts = (part.hex(), part.hex().upper(), part.hex(":"), repr(part)[2:-1])
    return (
        part,
        *(each.encode() for each in texts),
        *(base64.b64encode(secret[at:][:12]) for at in range(3)),
    )


def cause_a_debug_line(files):
    """Send a handshake response that nobody awaits. Otherwise, a run has a debug line only by chance."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(bytes((VERSION, WELCOME)) + bytes(128), (str(files.mesh.address), files.mesh.port))


def test_no_key_is_in_a_debug_log_a_state_file_an_answer_or_a_metric():
    with tempfile.TemporaryDirectory() as directory:
        day = partial(play, ROOT, Path(directory), log_level="debug", once_started=cause_a_debug_line)
        answers = trio.run(day)
        written = {each.name: each.read_bytes() for each in Path(directory).rglob("*") if each.is_file()}
    assert b"level=debug" in written["amsterdam.log"]
    assert b"level=debug" in written["brussels.log"]
    assert "history" in written
    written["answers"] = json.dumps(answers).encode()
    for index in range(len(IDENTITIES)):
        state = client_of(index)[1]
        ike_sa = state.ike_sa
        derived = (*secrets_in(ike_keys_of(ike_sa)), *secrets_in(child_keys_of(ike_sa, state.children[0])))
        assert len(derived) >= 5
        for secret in (bytes(ike_sa.shared_secret), *derived):
            assert not [name for name, data in written.items() if any(it in data for it in spellings(secret))]
