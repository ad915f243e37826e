"""Derivation of the keys of an IKE_SA and its CHILD_SAs from nonces and shared secrets.

See RFC 7296 sections 2.14, 2.17 and 2.18. The secrets of additional key exchanges (RFC 9370) are passed as
one byte string, concatenated in order.
"""

from dataclasses import dataclass, field

from gossipsa.errors import CallerError
from gossipsa.identifiers import IKE_SPI_BYTES, Secret
from gossipsa.ikev2.prf import prf as prf_of
from gossipsa.ikev2.prf import prf_key_bytes, prf_plus
from gossipsa.ikev2.registry import PrfTransform
from gossipsa.ipsec.cipher_suite import CipherSuite, cipher_suite
from gossipsa.ipsec.esp import EspKeys

_FIXED_KEY_PRFS = (PrfTransform.AES128_XCBC, PrfTransform.AES128_CMAC)
"""For SKEYSEED, these take only the first 8 bytes of each nonce (RFC 7296 section 2.14)."""


class KeymatInputError(CallerError):
    """The inputs are invalid, such as an SPI of the wrong length or an old PRF without its SK_d."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IkeKeys:
    """Transforms and keys of an IKE_SA. SK_pi and SK_pr are not derived, since only IKE_AUTH needs them."""

    prf: int
    """IANA number of the PRF."""
    encryption: int
    """IANA number of the encryption transform."""
    encryption_key_bits: int | None
    """Length of the cipher key without its salt; None or 0 if the cipher has a fixed key length."""
    integrity: int | None
    """IANA number of the integrity transform; None with an AEAD cipher."""
    sk_d: Secret = field(repr=False)
    """The key from which the keys of CHILD_SAs and of the rekeyed IKE_SA are derived."""
    sk_ai: Secret = field(repr=False)
    """HMAC key for messages from the original initiator; empty with an AEAD cipher."""
    sk_ar: Secret = field(repr=False)
    """HMAC key for messages from the original responder."""
    sk_ei: Secret = field(repr=False)
    """Cipher key for messages from the original initiator, followed by the salt."""
    sk_er: Secret = field(repr=False)
    """Cipher key for messages from the original responder."""

    @property
    def suite(self) -> CipherSuite:
        """Sizes and operations of the transforms. Raises UnsupportedTransformError."""
        return cipher_suite(
            encryption=self.encryption,
            encryption_key_bits=self.encryption_key_bits,
            integrity=self.integrity,
        )

    def sender_keys(self, *, is_initiator: bool) -> tuple[Secret, Secret]:
        """Return the cipher key and the HMAC key for messages from the original initiator or responder."""
        return (self.sk_ei, self.sk_ai) if is_initiator else (self.sk_er, self.sk_ar)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChildKeys:
    """The keys of both directions of a CHILD_SA. The roles are those of the exchange that created it."""

    initiator_to_responder: EspKeys
    responder_to_initiator: EspKeys


def derive_ike_keys(
    *,
    prf: int,
    encryption: int,
    encryption_key_bits: int | None,
    integrity: int | None,
    nonce_i: bytes,
    nonce_r: bytes,
    shared_secret: bytes,
    spi_i: bytes,
    spi_r: bytes,
    old_sk_d: bytes | None = None,
    old_prf: int | None = None,
    additional_secrets: bytes = b"",
) -> IkeKeys:
    """Derive the keys of an initial or a rekeyed IKE_SA.

    Initial: ``SKEYSEED = prf(Ni | Nr, g^ir)``.
    Rekeyed: ``SKEYSEED = prf(SK_d old, g^ir | Ni | Nr | more secrets)``. A key exchange in IKE_INTERMEDIATE
    uses the same formula with the current SK_d (RFC 9370 section 2.2.2).
    Then ``SK_d | SK_ai | SK_ar | SK_ei | SK_er | ... = prf+(SKEYSEED, Ni | Nr | SPIi | SPIr)``.

    Args:
        prf, encryption, encryption_key_bits, integrity: the negotiated transforms, as in `IkeKeys`. An
            integrity transform of 0 means none.
        nonce_i, nonce_r: the nonces of the exchange, without payload headers.
        shared_secret: g^ir.
        spi_i, spi_r: the SPIs of the new IKE_SA, 8 bytes each.
        old_sk_d: SK_d of the IKE_SA that is rekeyed; None for an initial IKE_SA.
        old_prf: the PRF of the IKE_SA that is rekeyed, if it is not `prf`. It computes SKEYSEED and also
            expands it, as in charon. RFC 7296 section 2.18 specifies the new PRF for the expansion, but the
            keys must equal those of charon.
        additional_secrets: the secrets of additional key exchanges. Requires `old_sk_d`.

    Raises:
        UnsupportedTransformError: gossipsa does not support these transforms.
        KeymatInputError: the inputs are invalid or inconsistent.
    """
    suite = cipher_suite(encryption=encryption, encryption_key_bits=encryption_key_bits, integrity=integrity)
    sizes = (
        prf_key_bytes(prf),
        suite.integrity_key_bytes,
        suite.integrity_key_bytes,
        suite.encryption_key_bytes,
        suite.encryption_key_bytes,
    )
    keymat = ike_keymat(
        sum(sizes),
        prf=prf,
        nonces=nonce_i + nonce_r,
        nonce_i_bytes=len(nonce_i),
        shared_secret=shared_secret,
        spis=(spi_i, spi_r),
        old_sk_d=old_sk_d,
        old_prf=old_prf,
        additional_secrets=additional_secrets,
    )
    sk_d, sk_ai, sk_ar, sk_ei, sk_er = _cut(keymat, sizes)
    return IkeKeys(
        prf=prf,
        encryption=encryption,
        encryption_key_bits=encryption_key_bits,
        integrity=suite.integrity,
        sk_d=sk_d,
        sk_ai=sk_ai,
        sk_ar=sk_ar,
        sk_ei=sk_ei,
        sk_er=sk_er,
    )


def ike_keymat(
    length_bytes: int,
    *,
    prf: int,
    nonces: bytes,
    shared_secret: bytes,
    spis: tuple[bytes, bytes],
    old_sk_d: bytes | None,
    old_prf: int | None,
    additional_secrets: bytes,
    nonce_i_bytes: int | None = None,
) -> bytes:
    """Return the beginning of an IKE_SA's key material, which starts with SK_d. See `derive_ike_keys`.

    Args:
        nonce_i_bytes: where Nr begins in `nonces`; by default in the middle.
    """
    spi_i, spi_r = spis
    if len(spi_i) != IKE_SPI_BYTES or len(spi_r) != IKE_SPI_BYTES:
        raise KeymatInputError("an IKE SPI has 8 bytes")
    if old_sk_d is None and (old_prf is not None or additional_secrets):
        raise KeymatInputError("old PRF and additional secrets need the SK_d they go with")
    if old_sk_d is None:
        deriving_prf = prf
        nonce_r = nonces[nonce_i_bytes or len(nonces) // 2 :]
        key = nonces[:8] + nonce_r[:8] if prf in _FIXED_KEY_PRFS else nonces
        skeyseed = prf_of(deriving_prf, key, shared_secret)
    else:
        deriving_prf = prf if old_prf is None else old_prf
        skeyseed = prf_of(deriving_prf, old_sk_d, shared_secret + nonces + additional_secrets)
    return prf_plus(deriving_prf, skeyseed, nonces + spi_i + spi_r, length_bytes)


def derive_child_keys(
    *,
    sk_d: bytes,
    prf: int,
    encryption: int,
    encryption_key_bits: int | None,
    integrity: int | None,
    nonce_i: bytes,
    nonce_r: bytes,
    shared_secret: bytes | None = None,
    additional_secrets: bytes = b"",
) -> ChildKeys:
    """Derive the keys of a CHILD_SA: ``KEYMAT = prf+(SK_d, [g^ir |] Ni | Nr [| more secrets])``.

    Args:
        sk_d, prf: those of the IKE_SA that negotiated the CHILD_SA, even if it has been rekeyed since.
        encryption, encryption_key_bits, integrity: the negotiated transforms, as in `IkeKeys`. An
            integrity transform of 0 means none.
        nonce_i, nonce_r: the nonces of the exchange; for the first CHILD_SA, those of IKE_SA_INIT.
        shared_secret: g^ir of the CHILD_SA's own key exchange (PFS), or None.
        additional_secrets: the secrets of additional key exchanges (RFC 9370 section 2.2.4).

    Raises:
        UnsupportedTransformError: gossipsa does not support these transforms.
    """
    suite = cipher_suite(encryption=encryption, encryption_key_bits=encryption_key_bits, integrity=integrity)
    # RFC 7296 section 2.17: initiator to responder comes first, and the cipher key before the HMAC key.
    sizes = (suite.encryption_key_bytes, suite.integrity_key_bytes) * 2
    seed = (shared_secret or b"") + nonce_i + nonce_r + additional_secrets
    encryption_i, integrity_i, encryption_r, integrity_r = _cut(prf_plus(prf, sk_d, seed, sum(sizes)), sizes)

    def direction(encryption_key: Secret, integrity_key: Secret) -> EspKeys:
        return EspKeys(
            encryption=encryption,
            integrity=suite.integrity,
            encryption_key=encryption_key,
            integrity_key=integrity_key,
        )

    return ChildKeys(
        initiator_to_responder=direction(encryption_i, integrity_i),
        responder_to_initiator=direction(encryption_r, integrity_r),
    )


def _cut(keymat: bytes, sizes: tuple[int, ...]) -> list[Secret]:
    parts = []
    offset = 0
    for size in sizes:
        parts.append(Secret(keymat[offset : offset + size]))
        offset += size
    return parts
