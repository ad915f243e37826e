"""The keyed functions behind integrity transforms and PRFs: HMAC, AES-XCBC and AES-CMAC.

Each takes a key of any length and the data, and returns the untruncated result.
"""

from collections.abc import Callable

from gossipsa.ipsec import crypto

type Mac = Callable[[bytes, bytes], bytes]

_BLOCK_BYTES = 16
_ZEROS = bytes(_BLOCK_BYTES)


def hmac_with(hash_name: str) -> Mac:
    """Return HMAC with the hash that `crypto.hash_algorithm` knows by this name."""

    def hmac(key: bytes, data: bytes) -> bytes:
        mac = crypto.hmac.HMAC(key, crypto.hash_algorithm(hash_name))
        mac.update(data)
        return mac.finalize()

    return hmac


def keyed_hmac(hash_name: str, key: bytes) -> Callable[[bytes], bytes]:
    """Return HMAC under one key, which is set up only once for all messages."""
    keyed = crypto.hmac.HMAC(key, crypto.hash_algorithm(hash_name))

    def hmac(data: bytes) -> bytes:
        mac = keyed.copy()
        mac.update(data)
        return mac.finalize()

    return hmac


def aes_cmac(key: bytes, data: bytes) -> bytes:
    """AES-CMAC (RFC 4493), with the key lengths of RFC 4615."""
    key = key if len(key) == _BLOCK_BYTES else aes_cmac(_ZEROS, key)
    mac = crypto.cmac.CMAC(crypto.algorithms.AES(key))
    mac.update(data)
    return mac.finalize()


def aes_xcbc(key: bytes, data: bytes) -> bytes:
    """AES-XCBC-MAC (RFC 3566), with the key lengths of RFC 4434. The `cryptography` package lacks it."""
    key = aes_xcbc(_ZEROS, key) if len(key) > _BLOCK_BYTES else key.ljust(_BLOCK_BYTES, b"\0")
    k1, k2, k3 = (_cbc_mac(key, bytes((number,)) * _BLOCK_BYTES) for number in (1, 2, 3))
    mask = k2
    if not data or len(data) % _BLOCK_BYTES:
        data, mask = data + b"\x80" + bytes(-(len(data) + 1) % _BLOCK_BYTES), k3
    last = bytes(a ^ b for a, b in zip(data[-_BLOCK_BYTES:], mask, strict=True))
    return _cbc_mac(k1, data[:-_BLOCK_BYTES] + last)


def _cbc_mac(key: bytes, blocks: bytes) -> bytes:
    encryptor = crypto.Cipher(crypto.algorithms.AES(key), crypto.modes.CBC(_ZEROS)).encryptor()
    return (encryptor.update(blocks) + encryptor.finalize())[-_BLOCK_BYTES:]
