"""Lazy imports from the `cryptography` package. Each name is loaded on first use.

The package takes 6 MB of memory and about 20 ms to load. That cost is deferred until the first mesh session
or the first client.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography.exceptions import InvalidTag, UnsupportedAlgorithm
    from cryptography.hazmat.primitives import cmac, constant_time, hashes, hmac
    from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PrivateKey, MLKEM768PublicKey
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
    from cryptography.hazmat.primitives.ciphers.aead import AESCCM, AESGCM, ChaCha20Poly1305
else:
    _PLACES = {
        "cryptography.exceptions": ("InvalidTag", "UnsupportedAlgorithm"),
        "cryptography.hazmat.primitives.asymmetric.mlkem": ("MLKEM768PrivateKey", "MLKEM768PublicKey"),
        "cryptography.hazmat.primitives": ("cmac", "constant_time", "hashes", "hmac"),
        "cryptography.hazmat.primitives.ciphers": ("Cipher", "algorithms", "modes"),
        "cryptography.hazmat.primitives.ciphers.aead": ("AESCCM", "AESGCM", "ChaCha20Poly1305"),
    }

    def __getattr__(name):
        for place, names in _PLACES.items():
            if name in names:
                # Equivalent to `from place import name`. Storing the global bypasses this hook next time.
                found = globals()[name] = getattr(__import__(place, fromlist=names), name)
                return found
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = [
    "AESCCM",
    "AESGCM",
    "ChaCha20Poly1305",
    "Cipher",
    "InvalidTag",
    "MLKEM768PrivateKey",
    "MLKEM768PublicKey",
    "UnsupportedAlgorithm",
    "algorithms",
    "cmac",
    "constant_time",
    "hash_algorithm",
    "hashes",
    "hmac",
    "modes",
]


@cache
def hash_algorithm(name: str) -> hashes.HashAlgorithm:
    """Return the hash algorithm with this class name in `hashes`, such as "SHA256"."""
    from cryptography.hazmat.primitives import hashes  # noqa: PLC0415

    algorithm: hashes.HashAlgorithm = getattr(hashes, name)()
    return algorithm
