"""The functions prf and prf+, from which all IKEv2 keys are derived (RFC 7296 section 2.13)."""

from collections.abc import Callable, Mapping
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from gossipsa.ikev2.registry import PrfTransform, describe
from gossipsa.ipsec.cipher_suite import UnsupportedTransformError
from gossipsa.ipsec.macs import aes_cmac, aes_xcbc, keyed_hmac


class _Prf(NamedTuple):
    with_key: Callable[[bytes], Callable[[bytes], bytes]]
    output_bytes: int


_PRFS: Mapping[int, _Prf] = MappingProxyType(
    {
        PrfTransform.HMAC_SHA1: _Prf(partial(keyed_hmac, "SHA1"), 20),
        PrfTransform.HMAC_SHA2_256: _Prf(partial(keyed_hmac, "SHA256"), 32),
        PrfTransform.HMAC_SHA2_384: _Prf(partial(keyed_hmac, "SHA384"), 48),
        PrfTransform.HMAC_SHA2_512: _Prf(partial(keyed_hmac, "SHA512"), 64),
        PrfTransform.AES128_XCBC: _Prf(lambda key: partial(aes_xcbc, key), 16),
        PrfTransform.AES128_CMAC: _Prf(lambda key: partial(aes_cmac, key), 16),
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
    return _prf(transform).with_key(key)(data)


def prf_plus(transform: int, key: bytes, seed: bytes, length_bytes: int) -> bytes:
    """Return the first `length_bytes` of prf+(key, seed).

    ``T1 = prf(K, S | 0x01)``, ``T2 = prf(K, T1 | S | 0x02)``, and so on; at most 255 rounds.

    Raises:
        UnsupportedTransformError: unknown PRF, or more bytes than 255 rounds give.
    """
    with_key, output_bytes = _prf(transform)
    rounds = -(-length_bytes // output_bytes)
    if rounds > _ROUNDS_MAX:
        raise UnsupportedTransformError(f"prf+ cannot produce {length_bytes} bytes")
    mac, output, block = with_key(key), b"", b""
    for number in range(1, rounds + 1):
        block = mac(block + seed + bytes((number,)))
        output += block
    return output[:length_bytes]


def _prf(transform: int) -> _Prf:
    if transform not in _PRFS:
        raise UnsupportedTransformError(f"PRF {describe(PrfTransform, transform)} is not supported")
    return _PRFS[transform]
