"""Derives the keys of the SAs in a client's record."""

from gossipsa.identifiers import Secret
from gossipsa.ikev2.keymat import ChildKeys, IkeKeys, derive_child_keys, derive_ike_keys, ike_keymat
from gossipsa.ikev2.prf import prf_key_bytes
from gossipsa.ipsec.security_association import ChildSa, IkeSa


def ike_keys_of(ike_sa: IkeSa) -> IkeKeys:
    """Derive the keys of an IKE_SA from its nonces and secrets.

    Raises:
        CallerError: a transform is unsupported or a length is invalid.
    """
    return derive_ike_keys(
        prf=ike_sa.prf,
        encryption=ike_sa.encryption,
        encryption_key_bits=ike_sa.encryption_key_bits,
        integrity=ike_sa.integrity,
        nonce_i=ike_sa.nonce_i,
        nonce_r=ike_sa.nonce_r,
        shared_secret=ike_sa.shared_secret,
        spi_i=ike_sa.spis.initiator,
        spi_r=ike_sa.spis.responder,
        old_sk_d=ike_sa.old_sk_d,
        old_prf=ike_sa.old_prf,
        additional_secrets=ike_sa.additional_secrets or b"",
    )


def sk_d_of(ike_sa: IkeSa) -> Secret:
    """Derive only the key from which the keys of CHILD_SAs follow. Raises CallerError."""
    sk_d = ike_keymat(
        prf_key_bytes(ike_sa.prf),
        prf=ike_sa.prf,
        nonces=ike_sa.nonce_i + ike_sa.nonce_r,
        nonce_i_bytes=len(ike_sa.nonce_i),
        shared_secret=ike_sa.shared_secret,
        spis=(ike_sa.spis.initiator, ike_sa.spis.responder),
        old_sk_d=ike_sa.old_sk_d,
        old_prf=ike_sa.old_prf,
        additional_secrets=ike_sa.additional_secrets or b"",
    )
    return Secret(sk_d)


def child_keys_of(ike_sa: IkeSa, child: ChildSa) -> ChildKeys:
    """Derive the keys of a CHILD_SA.

    Args:
        ike_sa: the IKE_SA under which the CHILD_SA was negotiated.

    Raises:
        CallerError: a transform is unsupported or a length is invalid.
    """
    return derive_child_keys(
        sk_d=sk_d_of(ike_sa),
        prf=ike_sa.prf,
        encryption=child.encryption,
        encryption_key_bits=child.encryption_key_bits,
        integrity=child.integrity,
        nonce_i=child.nonce_i,
        nonce_r=child.nonce_r,
        shared_secret=child.shared_secret,
        additional_secrets=child.additional_secrets or b"",
    )
