"""The functions prf and prf+, from which all IKEv2 keys are derived (RFC 7296 section 2.13)."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from types import MappingProxyType

from gossipsa.ikev2.registry import PrfTransform, describe
from gossipsa.ipsec import crypto
from gossipsa.ipsec.cipher_suite import UnsupportedTransformError

_HASHES: Mapping[int, str] = MappingProxyType(
    {
        PrfTransform.HMAC_SHA1: "SHA1",
        PrfTransform.HMAC_SHA2_256: "SHA256",
        PrfTransform.HMAC_SHA2_384: "SHA384",
        PrfTransform.HMAC_SHA2_512: "SHA512",
    }
)

_ROUNDS_MAX = 255  # RFC 7296 section 2.13: the round number is one byte.


def prf_key_bytes(transform: int) -> int:
    """Preferred key length of a PRF: that of SK_d, SK_pi and SK_pr.

    Raises:
        UnsupportedTransformError: unknown PRF.
    """
    return _hash(transform).digest_size


def prf(transform: int, key: bytes, data: bytes) -> bytes:
    """Return prf(key, data).

    Raises:
        UnsupportedTransformError: unknown PRF.
    """
    mac = crypto.hmac.HMAC(key, _hash(transform))
    mac.update(data)
    return mac.finalize()


def prf_plus(transform: int, key: bytes, seed: bytes, length_bytes: int) -> bytes:
    """Return the first `length_bytes` of prf+(key, seed).

    ``T1 = prf(K, S | 0x01)``, ``T2 = prf(K, T1 | S | 0x02)``, and so on; at most 255 rounds.

    Raises:
        UnsupportedTransformError: unknown PRF, or more bytes than 255 rounds give.
    """
    algorithm = _hash(transform)
    rounds = -(-length_bytes // algorithm.digest_size)
    if rounds > _ROUNDS_MAX:
        raise UnsupportedTransformError(f"prf+ cannot produce {length_bytes} bytes")
    keyed = crypto.hmac.HMAC(key, algorithm)
    output = block = b""
    for number in range(1, rounds + 1):
        mac = keyed.copy() if number < rounds else keyed
        mac.update(block + seed + bytes((number,)))
        block = mac.finalize()
        output += block
    return output[:length_bytes]


@cache
def _hash(transform: int) -> crypto.hashes.HashAlgorithm:
    name = _HASHES.get(transform)
    if name is None:
        raise UnsupportedTransformError(f"PRF {describe(PrfTransform, transform)} is not supported")
    return crypto.hash_algorithm(name)
