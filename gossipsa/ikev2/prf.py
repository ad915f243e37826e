"""The functions prf and prf+, from which all IKEv2 keys are derived (RFC 7296 section 2.13)."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from gossipsa.ikev2.registry import PrfTransform, describe
from gossipsa.ipsec._macs import Mac, aes_cmac, aes_xcbc, hmac_with
from gossipsa.ipsec.cipher_suite import UnsupportedTransformError


class _Prf(NamedTuple):
    mac: Mac
    output_bytes: int


_PRFS: Mapping[int, _Prf] = MappingProxyType(
    {
        PrfTransform.HMAC_SHA1: _Prf(hmac_with("SHA1"), 20),
        PrfTransform.HMAC_SHA2_256: _Prf(hmac_with("SHA256"), 32),
        PrfTransform.HMAC_SHA2_384: _Prf(hmac_with("SHA384"), 48),
        PrfTransform.HMAC_SHA2_512: _Prf(hmac_with("SHA512"), 64),
        PrfTransform.AES128_XCBC: _Prf(aes_xcbc, 16),
        PrfTransform.AES128_CMAC: _Prf(aes_cmac, 16),
    }
)

_ROUNDS_MAX = 255  # RFC 7296 section 2.13: the round number is one byte.


def prf_key_bytes(transform: int) -> int:
    """Preferred key length of a PRF: that of SK_d, SK_pi and SK_pr.

    Raises:
        UnsupportedTransformError: unknown PRF.
    """
    return _prf(transform).output_bytes


def prf(transform: int, key: bytes, data: bytes) -> bytes:
    """Return prf(key, data).

    Raises:
        UnsupportedTransformError: unknown PRF.
    """
    return _prf(transform).mac(key, data)


def prf_plus(transform: int, key: bytes, seed: bytes, length_bytes: int) -> bytes:
    """Return the first `length_bytes` of prf+(key, seed).

    ``T1 = prf(K, S | 0x01)``, ``T2 = prf(K, T1 | S | 0x02)``, and so on; at most 255 rounds.

    Raises:
        UnsupportedTransformError: unknown PRF, or more bytes than 255 rounds give.
    """
    mac, output_bytes = _prf(transform)
    rounds = -(-length_bytes // output_bytes)
    if rounds > _ROUNDS_MAX:
        raise UnsupportedTransformError(f"prf+ cannot produce {length_bytes} bytes")
    output = block = b""
    for number in range(1, rounds + 1):
        block = mac(key, block + seed + bytes((number,)))
        output += block
    return output[:length_bytes]


def _prf(transform: int) -> _Prf:
    if transform not in _PRFS:
        raise UnsupportedTransformError(f"PRF {describe(PrfTransform, transform)} is not supported")
    return _PRFS[transform]
