"""The published vectors of the hybrid handshake, against gossipsa and against the specification's steps."""

import hmac
import re
from hashlib import blake2b
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from nacl.bindings import crypto_scalarmult, crypto_scalarmult_base

from gossipsa.wire import handshake
from gossipsa.wire import hybrid as _hybrid
from gossipsa.wire.channel import Channel
from gossipsa.wire.conversation import Session
from gossipsa.wire.handshake import Greeting, Parties, key_hint
from gossipsa.wire.key_pair import KeyPair

PAGE = Path(__file__).parents[2] / "docs/internals/protocol-hybrid-vectors.md"
S_I, S_R, E_I, E_R = (bytes([each]) * 32 for each in (1, 2, 3, 4))
SEED = bytes([5]) * 64
PROLOGUE = b"\0\4mesh\0\1a\0\1b"


def published():
    blocks = re.findall(r"## ([^\n]+)\n\n```text\n(.*?)```", PAGE.read_text(), re.DOTALL)
    return {name: bytes.fromhex(digits) for name, digits in blocks}


def initiator():
    own = KeyPair.from_private(S_I)
    hello = handshake.make_hello(
        Parties(own, crypto_scalarmult_base(S_R), PROLOGUE),
        Greeting(b"i" * 8, b"a" * 16, 2, 1, 128),
        own_hint=key_hint("mesh", "a", own.public),
        ephemeral_private=E_I,
    )
    return _hybrid.HybridHello(hello, SEED)


def test_gossipsa_reproduces_the_vectors():
    vectors, pending = published(), initiator()
    assert (pending.data, pending.key_share) == (vectors["Hello"], vectors["Key share"])
    session = Session(pending.accept(vectors["Welcome"]), own_index=b"i" * 8, now_ns=0)
    assert session.seal(Channel.DATAGRAM, b"payload") == vectors["First datagram"]


class Symmetric:
    """Noise's SymmetricState, without gossipsa's code."""

    def __init__(self):
        self.h = self.ck = b"Noise_KK_25519_ChaChaPoly_BLAKE2b".ljust(64, b"\0")

    def mix_hash(self, *parts):
        for part in parts:
            self.h = blake2b(self.h + part).digest()

    def mix_key(self, *secrets):
        for secret in secrets:
            temporary = hmac.digest(self.ck, secret, blake2b)
            self.ck = hmac.digest(temporary, b"\1", blake2b)
            self.k, self.n = hmac.digest(temporary, self.ck + b"\2", blake2b)[:32], 0

    def decrypt(self, sealed):
        plain = ChaCha20Poly1305(self.k).decrypt(bytes(4) + self.n.to_bytes(8, "little"), sealed, self.h)
        self.n += 1
        self.mix_hash(sealed)
        return plain


def test_specification_leads_to_the_vectors():
    vectors, state, kem = published(), Symmetric(), MLKEM768PrivateKey.from_seed_bytes(SEED)
    s_i, s_r, e_i, e_r = map(crypto_scalarmult_base, (S_I, S_R, E_I, E_R))
    state.mix_hash(PROLOGUE, s_i, s_r, e_i)
    state.mix_key(crypto_scalarmult(E_I, s_r), crypto_scalarmult(S_I, s_r))
    state.decrypt(vectors["Hello"][42:])
    assert state.decrypt(vectors["Key share"][26:]) == kem.public_key().public_bytes_raw()
    state.mix_hash(e_r)
    state.mix_key(crypto_scalarmult(E_I, e_r))
    assert kem.decapsulate(state.decrypt(vectors["Welcome"][42:1146])) == vectors["ML-KEM secret"]
    state.mix_key(vectors["ML-KEM secret"], crypto_scalarmult(S_I, e_r))
    state.decrypt(vectors["Welcome"][1146:])
    state.mix_key(b"")
    nonce = bytes(4) + (1).to_bytes(8, "little")
    assert ChaCha20Poly1305(state.ck[:32]).decrypt(nonce, vectors["First datagram"][18:], None) == b"payload"
