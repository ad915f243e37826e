"""The handshake `Noise_KK_25519_ChaChaPoly_BLAKE2b` of the Noise Protocol Framework, revision 34.

Both sides know each other's static keys:

    -> e, es, ss
    <- e, ee, se

Names are those of the framework (sections 5 and 7.5). A state is a value: a message that does not open leaves
the state before it as it was, so that a forged one ends nothing.
"""

from __future__ import annotations

import hashlib
import hmac

import msgspec
from nacl import bindings
from nacl.exceptions import CryptoError

from gossipsa.errors import PeerError
from gossipsa.identifiers import Secret
from gossipsa.wire.key_pair import PUBLIC_KEY_BYTES, KeyPair

PROTOCOL_NAME = b"Noise_KK_25519_ChaChaPoly_BLAKE2b"
TAG_BYTES = 16
_HASH_BYTES = 64
_KEY_BYTES = 32
_NO_KEY = Secret(b"")


class NoiseError(PeerError):
    """A message that was not made with the keys of the one who is to have sent it."""


class SymmetricState(msgspec.Struct, frozen=True):
    """Section 5.2. Each key seals one message of the handshake, so that its nonce is always 0."""

    chaining_key: Secret
    transcript: bytes
    """The hash of all that was said: `h`."""
    key: Secret = _NO_KEY

    def mix_hash(self, data: bytes) -> SymmetricState:
        transcript = hashlib.blake2b(self.transcript + data).digest()
        return SymmetricState(self.chaining_key, transcript, self.key)

    def mix_key(self, private: bytes, public: bytes) -> SymmetricState:
        """Mixes in what two keys have in common. Raises NoiseError."""
        try:
            shared = bindings.crypto_scalarmult(private, public)
        except (CryptoError, RuntimeError):
            raise NoiseError("the public key has low order") from None
        chaining_key, key = _hkdf(self.chaining_key, shared)
        return SymmetricState(Secret(chaining_key), self.transcript, Secret(key[:_KEY_BYTES]))

    def seal(self, plain: bytes) -> tuple[SymmetricState, bytes]:
        """`EncryptAndHash`."""
        sealed = seal(self.key, 0, plain, associated=self.transcript)
        return self.mix_hash(sealed), sealed

    def open(self, sealed: bytes) -> tuple[SymmetricState, bytes]:
        """`DecryptAndHash`. Raises NoiseError."""
        plain = open_sealed(self.key, 0, sealed, associated=self.transcript)
        return self.mix_hash(sealed), plain

    def split(self) -> tuple[Secret, Secret]:
        """The keys of what follows the handshake: the initiator's, and the responder's."""
        initiator, responder = _hkdf(self.chaining_key, b"")
        return Secret(initiator[:_KEY_BYTES]), Secret(responder[:_KEY_BYTES])


def begin(prologue: bytes, *, initiator: bytes, responder: bytes) -> SymmetricState:
    """What both know before the first message: a prologue, and each other's static public keys."""
    start = PROTOCOL_NAME.ljust(_HASH_BYTES, b"\0")
    return SymmetricState(Secret(start), start).mix_hash(prologue).mix_hash(initiator).mix_hash(responder)


def write_first(
    state: SymmetricState, payload: bytes, *, own: KeyPair, peer: bytes, ephemeral: KeyPair
) -> tuple[SymmetricState, bytes]:
    """The initiator's message, `e, es, ss`."""
    state = state.mix_hash(ephemeral.public).mix_key(ephemeral.private, peer).mix_key(own.private, peer)
    state, sealed = state.seal(payload)
    return state, ephemeral.public + sealed


def read_first(
    state: SymmetricState, message: bytes, *, own: KeyPair, peer: bytes
) -> tuple[SymmetricState, bytes]:
    """Returns the payload as well. Raises NoiseError."""
    ephemeral = message[:PUBLIC_KEY_BYTES]
    state = state.mix_hash(ephemeral).mix_key(own.private, ephemeral).mix_key(own.private, peer)
    return state.open(message[PUBLIC_KEY_BYTES:])


def write_second(
    state: SymmetricState, payload: bytes, *, peer: bytes, peer_ephemeral: bytes, ephemeral: KeyPair
) -> tuple[SymmetricState, bytes]:
    """The responder's message, `e, ee, se`. Raises NoiseError."""
    state = state.mix_hash(ephemeral.public).mix_key(ephemeral.private, peer_ephemeral)
    state, sealed = state.mix_key(ephemeral.private, peer).seal(payload)
    return state, ephemeral.public + sealed


def read_second(
    state: SymmetricState, message: bytes, *, own: KeyPair, ephemeral: KeyPair
) -> tuple[SymmetricState, bytes]:
    """Returns the payload as well. Raises NoiseError."""
    peer_ephemeral = message[:PUBLIC_KEY_BYTES]
    state = state.mix_hash(peer_ephemeral).mix_key(ephemeral.private, peer_ephemeral)
    return state.mix_key(own.private, peer_ephemeral).open(message[PUBLIC_KEY_BYTES:])


def seal(key: bytes, number: int, plain: bytes, *, associated: bytes = b"") -> bytes:
    """`ENCRYPT` of ChaChaPoly (section 12.3)."""
    return bindings.crypto_aead_chacha20poly1305_ietf_encrypt(plain, associated, nonce(number), key)


def open_sealed(key: bytes, number: int, sealed: bytes, *, associated: bytes = b"") -> bytes:
    """`DECRYPT` of ChaChaPoly. Raises NoiseError."""
    try:
        return bindings.crypto_aead_chacha20poly1305_ietf_decrypt(sealed, associated, nonce(number), key)
    except CryptoError:
        raise NoiseError("authentication failed") from None


def nonce(number: int) -> bytes:
    """The number of a message as ChaChaPoly takes it (section 12.3)."""
    return (number << 32).to_bytes(12, "little")


def _hkdf(chaining_key: bytes, material: bytes) -> tuple[bytes, bytes]:
    """Section 4.3, with two outputs."""
    temporary = hmac.digest(chaining_key, material, hashlib.blake2b)
    first = hmac.digest(temporary, b"\x01", hashlib.blake2b)
    return first, hmac.digest(temporary, first + b"\x02", hashlib.blake2b)
