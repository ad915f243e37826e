"""The handshake is the one of the Noise Protocol Framework: published vectors come out."""

import json
from pathlib import Path

import pytest

from gossipsa.wire import noise
from gossipsa.wire.key_pair import KeyPair

VECTORS = json.loads((Path(__file__).parents[1] / "vectors" / "noise_kk.json").read_text())


def pair_of(vector: dict, side: str) -> tuple[KeyPair, KeyPair, bytes]:
    static, ephemeral = (
        KeyPair.from_private(bytes.fromhex(vector[f"{side}_{kind}"])) for kind in ("static", "ephemeral")
    )
    return static, ephemeral, bytes.fromhex(vector[f"{side}_remote_static"])


@pytest.mark.parametrize("vector", VECTORS, ids=lambda vector: vector["source"])
def test_published_vectors(vector: dict) -> None:
    assert vector["protocol_name"].encode() == noise.PROTOCOL_NAME
    own, ephemeral, peer = pair_of(vector, "init")
    other, other_ephemeral, other_peer = pair_of(vector, "resp")
    assert (own.public, other.public) == (other_peer, peer)
    said = [
        tuple(bytes.fromhex(message[part]) for part in ("payload", "ciphertext"))
        for message in vector["messages"]
    ]
    start = noise.begin(bytes.fromhex(vector["init_prologue"]), initiator=own.public, responder=peer)

    ours, first = noise.write_first(start, said[0][0], own=own, peer=peer, ephemeral=ephemeral)
    theirs, heard = noise.read_first(start, first, own=other, peer=own.public)
    assert (first, heard) == (said[0][1], said[0][0])

    theirs, second = noise.write_second(
        theirs, said[1][0], peer=own.public, peer_ephemeral=first[:32], ephemeral=other_ephemeral
    )
    ours, heard = noise.read_second(ours, second, own=own, ephemeral=ephemeral)
    assert (second, heard) == (said[1][1], said[1][0])

    assert ours.transcript == theirs.transcript
    assert ours.transcript.hex() == vector.get("handshake_hash", ours.transcript.hex())
    assert ours.split() == theirs.split()
    for number, (payload, sealed) in enumerate(said[2:]):
        # Both count their own messages, and take turns.
        key = ours.split()[number % 2]
        assert noise.seal(key, number // 2, payload) == sealed
        assert noise.open_sealed(key, number // 2, sealed) == payload


def test_a_forged_answer_changes_nothing() -> None:
    one, two, ephemeral = (KeyPair.from_private(bytes([number]) * 32) for number in (1, 2, 3))
    start = noise.begin(b"", initiator=one.public, responder=two.public)
    ours, first = noise.write_first(start, b"", own=one, peer=two.public, ephemeral=ephemeral)
    theirs, _ = noise.read_first(start, first, own=two, peer=one.public)
    theirs, second = noise.write_second(
        theirs, b"true", peer=one.public, peer_ephemeral=first[:32], ephemeral=two
    )
    with pytest.raises(noise.NoiseError):
        noise.read_second(ours, second[:-1] + bytes([second[-1] ^ 1]), own=one, ephemeral=ephemeral)
    assert noise.read_second(ours, second, own=one, ephemeral=ephemeral)[1] == b"true"
    with pytest.raises(noise.NoiseError, match="low order"):
        noise.read_second(ours, bytes(32) + second[32:], own=one, ephemeral=ephemeral)
