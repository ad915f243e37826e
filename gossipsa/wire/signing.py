"""Ed25519 signatures (RFC 8032) with domain separation, so each is valid for only one kind of statement."""

from enum import Enum

import msgspec
from nacl import bindings
from nacl.exceptions import CryptoError

from gossipsa.errors import CallerError
from gossipsa.identifiers import Secret

SIGNING_KEY_BYTES = 32
"""The size of a public key, and of a private key's seed."""
SIGNATURE_BYTES = 64


class Domain(Enum):
    """The kind of a statement. The value is prepended to the signed bytes, and none is a prefix of
    another."""

    IDENTITY = b"gossipsa identity 1\0"
    IDENTITY_REQUEST = b"gossipsa identity request 1\0"
    DELEGATION = b"gossipsa delegation 1\0"
    TRUST_LIST = b"gossipsa trust list 1\0"
    SUCCESSION = b"gossipsa succession 1\0"
    MEMBERSHIP = b"gossipsa membership 1\0"
    ENDPOINT = b"gossipsa endpoint 1\0"
    RESUME = b"gossipsa resume 1\0"


class SigningKey(msgspec.Struct, frozen=True):
    """An Ed25519 key pair."""

    secret: Secret
    """The private key in libsodium's format: the seed followed by the public key."""
    public: bytes

    @classmethod
    def from_seed(cls, seed: bytes) -> SigningKey:
        """Derive the key pair. Raises CallerError if the seed is not 32 bytes long."""
        if len(seed) != SIGNING_KEY_BYTES:
            raise CallerError(f"an Ed25519 seed must have {SIGNING_KEY_BYTES} bytes, not {len(seed)}")
        public, secret = bindings.crypto_sign_seed_keypair(seed)
        return cls(Secret(secret), public)

    def sign(self, domain: Domain, statement: bytes) -> bytes:
        """Return the detached signature, SIGNATURE_BYTES long."""
        return bindings.crypto_sign(domain.value + statement, self.secret)[:SIGNATURE_BYTES]


def is_signed(public: bytes, domain: Domain, statement: bytes, signature: bytes) -> bool:
    """True if the owner of `public` signed this statement."""
    if len(public) != SIGNING_KEY_BYTES or len(signature) != SIGNATURE_BYTES:
        return False
    try:
        bindings.crypto_sign_open(signature + domain.value + statement, public)
    except CryptoError:
        return False
    return True
