"""What a later release says of itself in other words than ours moves nobody, and takes nobody for dead."""

import msgspec
import pytest

from gossipsa.core.mesh.mesh_message import METADATA_DECODER
from gossipsa.core.swim import credentials as statements
from gossipsa.core.swim.messages import StateReply, Update
from gossipsa.wire.codec import encode
from tests.hostile.rig import OTHERS, SECOND, Other, Rig, credentials_of


def told_anew(other: Other, metadata: bytes, incarnation: int) -> Update:
    """What a gateway says of itself, with other metadata than before."""
    words = msgspec.structs.replace(
        other.claim_of_itself(), metadata=metadata, incarnation=incarnation, identity=b"", signature=b""
    )
    credentials = credentials_of(other.name)
    signature = credentials.sign(statements.own_words(words))
    return msgspec.structs.replace(words, identity=credentials.identity, signature=signature)


def test_metadata_of_a_later_release_changes_nothing() -> None:
    rig = Rig()
    rig.join()
    rig.pass_time(5 * SECOND)
    chosen = rig.reports["replicas-chosen"]
    known = METADATA_DECODER.decode(rig.others[OTHERS[0]].claim_of_itself().metadata)
    fields = msgspec.msgpack.decode(encode(known))
    newer = [
        encode([*fields, "a field that is not known here"]),
        encode([2, *fields[1:]]),
        encode({"in": "other words"}),
        b"\xc1",
    ]
    for incarnation, metadata in enumerate(newer, start=2):
        for other in rig.others.values():
            update = told_anew(other, metadata, incarnation)
            rig.say(other, other.gossip(StateReply(sequence=0), updates=(update,)))
        rig.pass_time(5 * SECOND)
        assert rig.states() == dict.fromkeys(OTHERS, "alive")
        assert rig.reports["replicas-chosen"] == chosen
    assert not {"gateway-failed", "gateway-left", "takeover-begun"} & set(rig.reports)


@pytest.mark.parametrize("metadata", [b"\xc1", encode({"in": "other words"})])
def test_whoever_was_never_understood_is_alive_and_keeps_no_records(metadata: bytes) -> None:
    rig = Rig()
    for other in rig.others.values():
        update = told_anew(other, metadata, 1)
        rig.say(other, other.gossip(StateReply(sequence=0), updates=(update,)))
    rig.pass_time(5 * SECOND)
    assert rig.states() == dict.fromkeys(OTHERS, "alive")
    assert "replicas-chosen" not in rig.reports
