"""Caches the public-key operations that all simulated gateways would otherwise repeat.

Each signature is verified once for all gateways, and each X25519 secret is computed once for both sides. This
only makes runs faster. The core sees the same results.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache

from nacl import bindings

_VERIFIED_MAX = 1 << 16
_AGREED_MAX = 1 << 16


@contextmanager
def shared_crypto() -> Iterator[None]:
    """Cache libsodium's Ed25519 verification and X25519 within this context."""
    verify, multiply, base = (
        bindings.crypto_sign_open,
        bindings.crypto_scalarmult,
        bindings.crypto_scalarmult_base,
    )
    public_of: dict[bytes, bytes] = {}
    agreed: dict[tuple[bytes, bytes], bytes] = {}

    def remembering_base(n: bytes) -> bytes:
        public = public_of.get(n)
        if public is None:
            if len(public_of) >= _AGREED_MAX:
                public_of.clear()
            public = public_of[n] = base(n)
        return public

    def remembering_multiply(n: bytes, p: bytes) -> bytes:
        own = remembering_base(n)
        pair = (own, p) if own < p else (p, own)
        secret = agreed.pop(pair, None)
        if secret is None:
            secret = multiply(n, p)
            if len(agreed) >= _AGREED_MAX:
                agreed.clear()
            agreed[pair] = secret
        return secret

    bindings.crypto_sign_open = lru_cache(maxsize=_VERIFIED_MAX)(verify)
    bindings.crypto_scalarmult, bindings.crypto_scalarmult_base = remembering_multiply, remembering_base
    try:
        yield
    finally:
        bindings.crypto_sign_open = verify
        bindings.crypto_scalarmult, bindings.crypto_scalarmult_base = multiply, base
