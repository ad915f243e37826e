"""The names of the `cryptography` package that gossipsa uses. Most commands never load it."""

from functools import cache

lazy from cryptography.exceptions import InvalidTag, UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives import cmac, constant_time, hashes, hmac
lazy from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PrivateKey, MLKEM768PublicKey
lazy from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
lazy from cryptography.hazmat.primitives.ciphers.aead import AESCCM, AESGCM, ChaCha20Poly1305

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
    algorithm: hashes.HashAlgorithm = getattr(hashes, name)()
    return algorithm
