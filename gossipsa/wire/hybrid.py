"""Adds ML-KEM-768 to the Noise handshake, so that a quantum computer cannot decrypt recorded sessions.

The tokens `e1` and `ekem1` are those of "KEM-based Hybrid Forward Secrecy for Noise" (Perrin, 2018):

    -> e, es, ss, payload                  hello
    -> e1                                  key share
    <- e, ee, ekem1, se, payload           welcome

That document's `KKhfs` has `e1` inside the hello. Here it follows in a packet of its own, so that each packet
fits an MTU of 1,280 bytes, and a gateway without ML-KEM can answer the same hello. The key share has the
header of a welcome, and is told apart by its length.
"""

from functools import cache

import msgspec

from gossipsa.ipsec import crypto
from gossipsa.wire import noise
from gossipsa.wire.capabilities import Capability
from gossipsa.wire.codec import encode
from gossipsa.wire.handshake import (
    EPHEMERAL_BYTES,
    HANDSHAKE_BYTES_MAX,
    HELLO_HEADER_BYTES,
    VERSION,
    WELCOME,
    WELCOME_HEADER_BYTES,
    Agreement,
    Greeting,
    HandshakeError,
    HeardHello,
    PendingHello,
    ciphers_of,
    read_greeting,
)
from gossipsa.wire.key_pair import KeyPair

SEED_BYTES = 64
_PUBLIC_BYTES = 1_184
_CIPHERTEXT_BYTES = 1_088
_KIND = bytes((VERSION, WELCOME))
_SHARE_HEADER_BYTES = HELLO_HEADER_BYTES + 16
KEY_SHARE_BYTES = _SHARE_HEADER_BYTES + _PUBLIC_BYTES + noise.TAG_BYTES
"""Every welcome is shorter, so the length identifies a key share, and the response amplifies nothing."""
_CIPHERTEXT_AT = WELCOME_HEADER_BYTES + EPHEMERAL_BYTES
_PAYLOAD_AT = _CIPHERTEXT_AT + _CIPHERTEXT_BYTES + noise.TAG_BYTES
_SHARE_NONCE = 1
"""The hello's payload has used nonce 0 of the same key."""


@cache
def is_available() -> bool:
    """False if `cryptography` is too old, or was built with an OpenSSL that lacks ML-KEM."""
    try:
        crypto.MLKEM768PrivateKey.from_seed_bytes(bytes(SEED_BYTES))
    except ImportError, crypto.UnsupportedAlgorithm:
        return False
    return True


def is_key_share(data: bytes) -> bool:
    """True if the header and the length are those of a key share."""
    return len(data) == KEY_SHARE_BYTES and data.startswith(_KIND)


def share_header(hello: bytes) -> bytes:
    """The header of a hello's key share, which repeats the hint and half of the ephemeral key."""
    return _KIND + hello[2:_SHARE_HEADER_BYTES]


class HybridHello:
    """A `PendingHello` that announces `Capability.HYBRID`.

    Args:
        seed: SEED_BYTES fresh random bytes, for the ML-KEM key.
    """

    def __init__(self, hello: PendingHello, seed: bytes) -> None:
        self.session_index, self.ephemeral, self.data = hello.session_index, hello.ephemeral, hello.data
        self._hello = hello
        self._key = crypto.MLKEM768PrivateKey.from_seed_bytes(seed)
        public = self._key.public_key().public_bytes_raw()
        sealed = noise.seal(hello.state.key, _SHARE_NONCE, public, associated=hello.state.transcript)
        self._state = hello.state.mix_hash(sealed)
        self.key_share = share_header(hello.data) + sealed

    def accept(self, welcome: bytes) -> Agreement:
        """Complete the handshake. Only a peer that lacks ML-KEM may omit it. Raises HandshakeError."""
        if len(welcome) <= HANDSHAKE_BYTES_MAX:
            agreement = self._hello.accept(welcome)
            if agreement.peer.capabilities & Capability.HYBRID:
                raise HandshakeError("the welcome announces ML-KEM, but has no ciphertext")
            return agreement
        if not _PAYLOAD_AT + noise.TAG_BYTES <= len(welcome) < KEY_SHARE_BYTES:
            raise HandshakeError(f"a hybrid welcome cannot have {len(welcome)} bytes")
        theirs = welcome[WELCOME_HEADER_BYTES:_CIPHERTEXT_AT]
        try:
            state = self._state.mix_hash(theirs).mix_key(self.ephemeral.private, theirs)
            state, ciphertext = state.open(welcome[_CIPHERTEXT_AT:_PAYLOAD_AT])
            state = state.mix_secret(self._key.decapsulate(ciphertext))
            state, payload = state.mix_key(self._hello.own.private, theirs).open(welcome[_PAYLOAD_AT:])
        except noise.NoiseError as error:
            raise HandshakeError(str(error)) from None
        initiator, responder = state.split()
        return Agreement(read_greeting(payload), ciphers_of(initiator), ciphers_of(responder))


class HeardHybridHello(msgspec.Struct, frozen=True):
    """A hello and its key share, both authenticated."""

    hello: HeardHello
    state: noise.SymmetricState
    public: bytes

    @property
    def peer(self) -> Greeting:
        return self.hello.peer

    def answer(self, greeting: Greeting, *, ephemeral_private: bytes) -> tuple[bytes, Agreement]:
        try:
            secret, ciphertext = crypto.MLKEM768PublicKey.from_public_bytes(self.public).encapsulate()
        except ValueError:
            raise HandshakeError("the key share is not a valid ML-KEM key") from None
        ephemeral = KeyPair.from_private(ephemeral_private)
        # Both of the peer's X25519 keys have passed `mix_key` in the hello.
        state = self.state.mix_hash(ephemeral.public).mix_key(ephemeral.private, self.hello.peer_ephemeral)
        state, sealed = state.seal(ciphertext)
        state = state.mix_secret(secret).mix_key(ephemeral.private, self.hello.peer_public)
        state, payload = state.seal(encode(greeting))
        initiator, responder = state.split()
        welcome = _KIND + self.peer.session_index + ephemeral.public + sealed + payload
        return welcome, Agreement(self.peer, ciphers_of(responder), ciphers_of(initiator))


def open_key_share(data: bytes, hello: HeardHello) -> HeardHybridHello:
    """Authenticate a hello's key share, without any public-key operation. Raises HandshakeError."""
    if not is_key_share(data):
        raise HandshakeError("not a key share")
    sealed, state = data[_SHARE_HEADER_BYTES:], hello.state
    try:
        public = noise.open_sealed(state.key, _SHARE_NONCE, sealed, associated=state.transcript)
    except noise.NoiseError as error:
        raise HandshakeError(str(error)) from None
    return HeardHybridHello(hello, state.mix_hash(sealed), public)
