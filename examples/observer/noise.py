"""Noise_KK_25519_ChaChaPoly_BLAKE2b, as revision 34 of the Noise Protocol Framework describes it."""

import hashlib
import hmac

from nacl import bindings
from nacl.exceptions import CryptoError

from examples.observer.form import Garbage

NAME = b"Noise_KK_25519_ChaChaPoly_BLAKE2b"
KEY_BYTES = 32


def public_key(private: bytes) -> bytes:
    return bindings.crypto_scalarmult_base(private)


def seal(key: bytes, nonce: int, plain: bytes, associated: bytes = b"") -> bytes:
    return bindings.crypto_aead_chacha20poly1305_ietf_encrypt(plain, associated, _nonce(nonce), key)


def open_sealed(key: bytes, nonce: int, sealed: bytes, associated: bytes = b"") -> bytes:
    """Decrypt a message. Raises Garbage if authentication fails."""
    try:
        return bindings.crypto_aead_chacha20poly1305_ietf_decrypt(sealed, associated, _nonce(nonce), key)
    except CryptoError:
        raise Garbage("forged") from None


class Handshake:
    """One side of a handshake of two messages, `e, es, ss` and `e, ee, se`.

    Args:
        own, peer: the static keys: our private key and the peer's public key.
        ephemeral: a private key that is used once.
    """

    def __init__(
        self, prologue: bytes, *, initiates: bool, own: bytes, peer: bytes, ephemeral: bytes
    ) -> None:
        self._initiates = initiates
        self._own = own
        self._peer = peer
        self._ephemeral = ephemeral
        self._peer_ephemeral = b""
        self._key = b""
        self._hash = self._chain = NAME.ljust(64, b"\0")
        self._mix_hash(prologue)
        statics = (public_key(own), peer)
        for static in statics if initiates else reversed(statics):
            self._mix_hash(static)

    def write(self, payload: bytes) -> bytes:
        """The next message of this side."""
        ephemeral = public_key(self._ephemeral)
        self._mix_hash(ephemeral)
        self._mix_exchanges(is_first=self._initiates)
        sealed = seal(self._key, 0, payload, self._hash)
        self._mix_hash(sealed)
        return ephemeral + sealed

    def read(self, message: bytes) -> bytes:
        """The payload of the other side's next message. Raises Garbage."""
        self._peer_ephemeral, sealed = message[:KEY_BYTES], message[KEY_BYTES:]
        if len(self._peer_ephemeral) != KEY_BYTES:
            raise Garbage("a handshake without a key")
        self._mix_hash(self._peer_ephemeral)
        self._mix_exchanges(is_first=not self._initiates)
        payload = open_sealed(self._key, 0, sealed, self._hash)
        self._mix_hash(sealed)
        return payload

    def split(self) -> tuple[bytes, bytes]:
        """The keys under which this side sends, and receives."""
        initiators, responders = self._derive(b"")
        keys = initiators[:KEY_BYTES], responders[:KEY_BYTES]
        return keys if self._initiates else (keys[1], keys[0])

    def _mix_exchanges(self, *, is_first: bool) -> None:
        """es, ss in the first message; ee, se in the second one. The initiator's key is named first."""
        if is_first:
            pair = (self._ephemeral, self._peer) if self._initiates else (self._own, self._peer_ephemeral)
            self._mix_key(*pair)
            self._mix_key(self._own, self._peer)
        else:
            self._mix_key(self._ephemeral, self._peer_ephemeral)
            pair = (self._own, self._peer_ephemeral) if self._initiates else (self._ephemeral, self._peer)
            self._mix_key(*pair)

    def _mix_key(self, private: bytes, public: bytes) -> None:
        try:
            shared = bindings.crypto_scalarmult(private, public)
        except CryptoError, RuntimeError:
            raise Garbage("a public key of low order") from None
        self._chain, key = self._derive(shared)
        self._key = key[:KEY_BYTES]

    def _mix_hash(self, data: bytes) -> None:
        self._hash = hashlib.blake2b(self._hash + data).digest()

    def _derive(self, material: bytes) -> tuple[bytes, bytes]:
        """HKDF with two outputs."""
        secret = _hmac(self._chain, material)
        first = _hmac(secret, b"\x01")
        return first, _hmac(secret, first + b"\x02")


def _hmac(key: bytes, data: bytes) -> bytes:
    return hmac.new(key, data, hashlib.blake2b).digest()


def _nonce(number: int) -> bytes:
    return bytes(4) + number.to_bytes(8, "little")
