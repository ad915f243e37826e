"""Derivation of a gateway's signing key and handshake key from the seed in its private key file."""

import hashlib

import msgspec

from gossipsa.errors import CallerError
from gossipsa.identifiers import Secret
from gossipsa.wire.key_pair import KeyPair
from gossipsa.wire.signing import SigningKey

SEED_BYTES = 32


class GatewayKeys(msgspec.Struct, frozen=True):
    """The two key pairs of a gateway."""

    signing: SigningKey
    """The Ed25519 key, which signs the gateway's statements."""
    exchange: KeyPair
    """The static X25519 key for handshakes."""

    @classmethod
    def from_seed(cls, seed: bytes) -> GatewayKeys:
        """Derive both keys. Raises CallerError if the seed is not SEED_BYTES long."""
        if len(seed) != SEED_BYTES:
            raise CallerError(f"a gateway's private key must have {SEED_BYTES} bytes, not {len(seed)}")
        return cls(
            SigningKey.from_seed(_derive(seed, b"gossipsa ed25519")),
            KeyPair.from_private(_derive(seed, b"gossipsa x25519")),
        )


def _derive(seed: bytes, purpose: bytes) -> Secret:
    return Secret(hashlib.blake2b(key=seed, digest_size=32, person=purpose).digest())
