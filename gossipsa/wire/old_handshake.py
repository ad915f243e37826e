"""The handshake of protocol level 1, kept for compatibility with the first release.

It has the Diffie-Hellman exchanges of Noise KK but its own key schedule, which chains keys with keyed BLAKE2b
and has no transcript hash. Sessions use XChaCha20-Poly1305, with a key per direction and channel.
"""

from __future__ import annotations

import hashlib

import msgspec
from nacl import bindings
from nacl.exceptions import CryptoError

from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Secret
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.handshake import (
    EPHEMERAL_BYTES,
    HELLO,
    HELLO_HEADER_BYTES,
    SESSION_INDEX_BYTES,
    WELCOME,
    WELCOME_HEADER_BYTES,
    WIRE_VERSION,
    Agreement,
    Cipher,
    Greeting,
    HandshakeError,
    Parties,
)
from gossipsa.wire.key_pair import KeyPair

_TAG_BYTES = 16
_BODY_BYTES = SESSION_INDEX_BYTES + BOOT_ID_BYTES
HELLO_BYTES = HELLO_HEADER_BYTES + EPHEMERAL_BYTES + _BODY_BYTES + _TAG_BYTES
WELCOME_BYTES = WELCOME_HEADER_BYTES + EPHEMERAL_BYTES + _BODY_BYTES + _TAG_BYTES

# A constant nonce is safe, because each handshake key encrypts exactly one message.
_ZERO_NONCE = bytes(24)
_NONCE_PREFIX = bytes(16)
"""Pads a session's 8-byte counter to the 24-byte nonce of XChaCha20."""


class KeyedCipher(msgspec.Struct, frozen=True):
    """A `Cipher` with its own key. The packet header is the associated data."""

    key: Secret

    def seal(self, counter: int, header: bytes, payload: bytes) -> bytes:
        nonce = _NONCE_PREFIX + counter.to_bytes(8, "big")
        return bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(payload, header, nonce, self.key)

    def open(self, counter: int, header: bytes, sealed: bytes) -> bytes:
        nonce = _NONCE_PREFIX + counter.to_bytes(8, "big")
        try:
            return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed, header, nonce, self.key)
        except CryptoError:
            raise SealError("forged") from None


class OldHello(msgspec.Struct, frozen=True):
    """The `PendingHello` of the level 1 handshake."""

    session_index: bytes
    ephemeral: KeyPair
    data: bytes
    own: KeyPair
    chain: Secret

    def accept(self, welcome: bytes) -> Agreement:
        if len(welcome) != WELCOME_BYTES:
            raise HandshakeError(
                f"a handshake response (welcome) must have {WELCOME_BYTES} bytes, not {len(welcome)}"
            )
        header, sealed = _halves(welcome, WELCOME_HEADER_BYTES)
        peer_ephemeral = header[-EPHEMERAL_BYTES:]
        chain = _mix(
            self.chain,
            peer_ephemeral,
            _exchange(self.ephemeral.private, peer_ephemeral),
            _exchange(self.own.private, peer_ephemeral),
        )
        peer = _greeting(_open(_mix(chain, b"welcome"), header, sealed))
        return Agreement(peer, _ciphers(chain, b"i"), _ciphers(chain, b"r"))


class HeardOldHello(msgspec.Struct, frozen=True):
    """The `HeardHello` of the level 1 handshake."""

    peer: Greeting
    peer_ephemeral: bytes
    peer_public: bytes
    chain: Secret

    def answer(self, greeting: Greeting, *, ephemeral_private: bytes) -> tuple[bytes, Agreement]:
        ephemeral = KeyPair.from_private(ephemeral_private)
        header = bytes((WIRE_VERSION, WELCOME)) + self.peer.session_index + ephemeral.public
        chain = _mix(
            self.chain,
            ephemeral.public,
            _exchange(ephemeral.private, self.peer_ephemeral),
            _exchange(ephemeral.private, self.peer_public),
        )
        sealed = _seal(_mix(chain, b"welcome"), header, greeting.session_index + greeting.boot)
        return header + sealed, Agreement(self.peer, _ciphers(chain, b"r"), _ciphers(chain, b"i"))


def make_hello(
    parties: Parties, greeting: Greeting, *, own_hint: bytes, ephemeral_private: bytes
) -> OldHello:
    """Start a handshake as the initiator; see `handshake.Handshake`."""
    own, peer_public = parties.own, parties.peer_public
    ephemeral = KeyPair.from_private(ephemeral_private)
    header = bytes((WIRE_VERSION, HELLO)) + own_hint + ephemeral.public
    chain = _start_chain(parties.context, own.public, peer_public, ephemeral.public)
    chain = _mix(chain, _exchange(ephemeral.private, peer_public), _exchange(own.private, peer_public))
    sealed = _seal(_mix(chain, b"hello"), header, greeting.session_index + greeting.boot)
    return OldHello(greeting.session_index, ephemeral, header + sealed, own, chain)


def open_hello(data: bytes, parties: Parties) -> HeardOldHello:
    """Authenticate a received hello; see `handshake.Handshake`."""
    if len(data) != HELLO_BYTES:
        raise HandshakeError(f"a handshake request (hello) must have {HELLO_BYTES} bytes, not {len(data)}")
    own, peer_public = parties.own, parties.peer_public
    header, sealed = _halves(data, HELLO_HEADER_BYTES)
    peer_ephemeral = header[-EPHEMERAL_BYTES:]
    chain = _start_chain(parties.context, peer_public, own.public, peer_ephemeral)
    chain = _mix(chain, _exchange(own.private, peer_ephemeral), _exchange(own.private, peer_public))
    return HeardOldHello(
        _greeting(_open(_mix(chain, b"hello"), header, sealed)), peer_ephemeral, peer_public, chain
    )


def _halves(data: bytes, header_bytes: int) -> tuple[bytes, bytes]:
    """Split a packet into its cleartext part, which ends with the ephemeral key, and its ciphertext."""
    return data[: header_bytes + EPHEMERAL_BYTES], data[header_bytes + EPHEMERAL_BYTES :]


def _greeting(body: bytes) -> Greeting:
    return Greeting(body[:SESSION_INDEX_BYTES], BootId(body[SESSION_INDEX_BYTES:]))


def _mix(chain: bytes, *parts: bytes) -> Secret:
    return Secret(hashlib.blake2b(b"".join(parts), key=chain, digest_size=32, person=b"gossipsa KK").digest())


def _exchange(private: bytes, public: bytes) -> bytes:
    try:
        return bindings.crypto_scalarmult(private, public)
    except (CryptoError, RuntimeError):
        raise HandshakeError("the public key has low order") from None


def _seal(key: bytes, associated: bytes, plain: bytes) -> bytes:
    return bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(plain, associated, _ZERO_NONCE, key)


def _open(key: bytes, associated: bytes, sealed: bytes) -> bytes:
    try:
        return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed, associated, _ZERO_NONCE, key)
    except CryptoError:
        raise HandshakeError("authentication failed for the gateway that the message names") from None


def _start_chain(
    context: bytes, initiator_public: bytes, responder_public: bytes, ephemeral_public: bytes
) -> Secret:
    return _mix(b"gossipsa mesh 1", context, initiator_public, responder_public, ephemeral_public)


def _ciphers(chain: bytes, side: bytes) -> dict[Channel, Cipher]:
    """Derive the ciphers for the packets that the initiator (`i`) or the responder (`r`) sends."""
    return {
        Channel.DATAGRAM: KeyedCipher(_mix(chain, side + b" dgram")),
        Channel.STREAM: KeyedCipher(_mix(chain, side + b" stream")),
    }
