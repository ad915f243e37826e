"""The handshake `Noise_KK_25519_ChaChaPoly_BLAKE2b` of the Noise Protocol Framework, revision 34.

Both sides know each other's static keys:

    -> e, es, ss
    <- e, ee, se

Names follow the specification (sections 5 and 7.5). States are immutable, so a forged message leaves the
previous state intact and cannot abort a handshake.
"""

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
    """A Noise message failed authentication or has an invalid public key."""


class SymmetricState(msgspec.Struct, frozen=True):
    """The SymmetricState of section 5.2. Each key encrypts one handshake message, so the nonce is
    always 0."""

    chaining_key: Secret
    transcript: bytes
    """The handshake hash, `h`."""
    key: Secret = _NO_KEY

    def mix_hash(self, data: bytes) -> SymmetricState:
        transcript = hashlib.blake2b(self.transcript + data).digest()
        return SymmetricState(self.chaining_key, transcript, self.key)

    def mix_key(self, private: bytes, public: bytes) -> SymmetricState:
        """`MixKey` with the Diffie-Hellman result of the two keys. Raises NoiseError."""
        try:
            shared = bindings.crypto_scalarmult(private, public)
        except CryptoError, RuntimeError:
            raise NoiseError("the public key has low order") from None
        return self.mix_secret(shared)

    def mix_secret(self, shared: bytes) -> SymmetricState:
        """`MixKey`."""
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
        """`Split`: return the initiator's and the responder's transport keys."""
        initiator, responder = _hkdf(self.chaining_key, b"")
        return Secret(initiator[:_KEY_BYTES]), Secret(responder[:_KEY_BYTES])


def begin(prologue: bytes, *, initiator: bytes, responder: bytes) -> SymmetricState:
    """Return the initial state, which hashes the prologue and both static public keys."""
    start = PROTOCOL_NAME.ljust(_HASH_BYTES, b"\0")
    return SymmetricState(Secret(start), start).mix_hash(prologue).mix_hash(initiator).mix_hash(responder)


def write_first(
    state: SymmetricState, payload: bytes, *, own: KeyPair, peer: bytes, ephemeral: KeyPair
) -> tuple[SymmetricState, bytes]:
    """Write the initiator's message, `e, es, ss`. Return the new state and the message."""
    state = state.mix_hash(ephemeral.public).mix_key(ephemeral.private, peer).mix_key(own.private, peer)
    state, sealed = state.seal(payload)
    return state, ephemeral.public + sealed


def read_first(
    state: SymmetricState, message: bytes, *, own: KeyPair, peer: bytes
) -> tuple[SymmetricState, bytes]:
    """Read the initiator's message. Return the new state and the payload. Raises NoiseError."""
    ephemeral = message[:PUBLIC_KEY_BYTES]
    state = state.mix_hash(ephemeral).mix_key(own.private, ephemeral).mix_key(own.private, peer)
    return state.open(message[PUBLIC_KEY_BYTES:])


def write_second(
    state: SymmetricState, payload: bytes, *, peer: bytes, peer_ephemeral: bytes, ephemeral: KeyPair
) -> tuple[SymmetricState, bytes]:
    """Write the responder's message, `e, ee, se`. Return the new state and the message. Raises NoiseError."""
    state = state.mix_hash(ephemeral.public).mix_key(ephemeral.private, peer_ephemeral)
    state, sealed = state.mix_key(ephemeral.private, peer).seal(payload)
    return state, ephemeral.public + sealed


def read_second(
    state: SymmetricState, message: bytes, *, own: KeyPair, ephemeral: KeyPair
) -> tuple[SymmetricState, bytes]:
    """Read the responder's message. Return the new state and the payload. Raises NoiseError."""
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
    """Encode a message number as a ChaChaPoly nonce (section 12.3)."""
    return (number << 32).to_bytes(12, "little")


def _hkdf(chaining_key: bytes, material: bytes) -> tuple[bytes, bytes]:
    """The `HKDF` function of section 4.3, with two outputs."""
    temporary = hmac.digest(chaining_key, material, hashlib.blake2b)
    first = hmac.digest(temporary, b"\x01", hashlib.blake2b)
    return first, hmac.digest(temporary, first + b"\x02", hashlib.blake2b)
