"""The trust list: the signed list of a mesh's authorities and revoked identities, which spreads by gossip.

A gateway adopts a list that is newer than its own, is for the same mesh, and is signed by an authority that
it trusts or by such an authority's successor. Successions stay in the list, so a gateway that was offline
during a key rotation can still verify the new authority after the old key is gone.
"""

from enum import Enum
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.errors import PeerError
from gossipsa.identifiers import GatewayName
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.identity import (
    Delegation,
    EnrolledIdentity,
    Label,
    MeshIdentity,
    Serial,
    Signature,
    SigningPublic,
    UnixSeconds,
    is_printable,
)
from gossipsa.wire.signing import SIGNATURE_BYTES, Domain, SigningKey, is_signed

AUTHORITIES_MAX = 8
SUCCESSIONS_MAX = 16
REVOKED_MAX = 1_024
"""Maximum number of revoked serials, and separately of revoked names."""
TRUST_LIST_BYTES_MAX = 128 << 10
VERSION_MAX = 1 << 62
CLOCK_TOLERANCE_S = 300
"""How far a gateway's clock may lag behind the authority's before it rejects a new identity."""
OLD_HANDSHAKE_SERIAL = b"level\0\0\1"
"""Matches no identity. Unless a trust list revokes it, version 0.8.0 accepts a weaker, retired handshake."""


class TrustError(PeerError):
    """A trust list is malformed, or is not signed by one of its own authorities."""


class Refusal(Enum):
    """Why a mesh identity is not valid. The values are fixed strings, usable as metric labels."""

    OTHER_MESH = "other mesh"
    UNKNOWN_AUTHORITY = "unknown authority"
    REVOKED = "revoked"
    NOT_YET_VALID = "not yet valid"
    EXPIRED = "expired"
    BEYOND_ENROLMENT_KEY = "beyond its enrolment key"

    @property
    def remedy(self) -> str:
        """Advice for the operator of a gateway whose own identity is refused for this reason."""
        return _REMEDIES[self]


_REMEDIES = {
    Refusal.OTHER_MESH: "identity and trust list are for different meshes: get both from one authority",
    Refusal.UNKNOWN_AUTHORITY: (
        "copy the authority's current trust list to this gateway. If that does not help, the authority "
        "that signed the identity was retired: request a new identity"
    ),
    Refusal.REVOKED: "request a new identity, with a new private key if the old one may have been stolen",
    Refusal.BEYOND_ENROLMENT_KEY: "enrol with a key that allows this name and has not expired",
    Refusal.NOT_YET_VALID: "synchronise this host's clock (NTP)",
    Refusal.EXPIRED: "renew it with `gossipsa authority renew`, or request a new identity",
}


class RevokedName(Value, frozen=True):
    """Revokes all mesh identities of one gateway that were issued up to `until_s`. Later ones are valid."""

    name: Annotated[GatewayName, Meta(min_length=1, max_length=64)]
    until_s: UnixSeconds


class Succession(Value, frozen=True):
    """An authority's signed statement that gateways that trust it may trust its successor too."""

    predecessor: SigningPublic
    successor: SigningPublic
    signature: Signature
    """Made by the predecessor, over the mesh name and the successor."""


class TrustList(Value, frozen=True):
    """One version of the signed list of trusted authorities and revoked mesh identities.

    Raises:
        ValueError: something stands in it twice, or a text is not printable.
    """

    mesh: Label
    version: Annotated[int, Meta(ge=1, le=VERSION_MAX)]
    authorities: Annotated[tuple[SigningPublic, ...], Meta(min_length=1, max_length=AUTHORITIES_MAX)]
    successions: Annotated[tuple[Succession, ...], Meta(max_length=SUCCESSIONS_MAX)]
    """Ordered from oldest to newest."""
    revoked_serials: Annotated[tuple[Serial, ...], Meta(max_length=REVOKED_MAX)]
    revoked_names: Annotated[tuple[RevokedName, ...], Meta(max_length=REVOKED_MAX)]
    signer: SigningPublic
    signature: Signature
    """Made by `signer`, over all preceding fields."""

    def __post_init__(self) -> None:
        names = [entry.name for entry in self.revoked_names]
        if not all(is_printable(text) for text in (self.mesh, *names)):
            raise ValueError("mesh and gateway names must be printable, without leading or trailing spaces")
        for entries in (self.authorities, self.revoked_serials, names):
            if len(set(entries)) != len(entries):
                raise ValueError("the trust list has a duplicate entry")

    def refusal(self, identity: MeshIdentity, *, now_s: int) -> Refusal | None:
        """Return why a correctly signed identity is not valid, or None if it is valid."""
        if identity.mesh != self.mesh:
            return Refusal.OTHER_MESH
        if identity.authority not in self.authorities:
            return Refusal.UNKNOWN_AUTHORITY
        if self.is_revoked(identity):
            return Refusal.REVOKED
        if isinstance(identity, EnrolledIdentity) and not identity.is_within_limits:
            return Refusal.BEYOND_ENROLMENT_KEY
        if now_s + CLOCK_TOLERANCE_S < identity.not_before_s:
            return Refusal.NOT_YET_VALID
        if now_s > identity.not_after_s:
            return Refusal.EXPIRED
        return None

    def is_revoked(self, identity: MeshIdentity) -> bool:
        """Return True if the identity is revoked, by serial or by name."""
        return self.takes_back(identity.name, identity.serial, identity.authorised_s)

    def takes_back(self, name: str, serial: bytes, issued_s: int) -> bool:
        """Like `is_revoked`, given only an identity's name, serial and issue time."""
        return serial in self.revoked_serials or any(
            name == entry.name and issued_s <= entry.until_s for entry in self.revoked_names
        )

    def closed_s(self, delegation: Delegation) -> int | None:
        """Return when a gateway that may have this enrolment key was last revoked; None if none was.

        The key is then closed to new gateways, or that host could return under another name.
        """
        later = (entry for entry in self.revoked_names if delegation.issued_s <= entry.until_s)
        return max((entry.until_s for entry in later if delegation.allows(entry.name)), default=None)

    def accepts(self, newer: TrustList) -> bool:
        """Return True if a gateway that uses this list should replace it with `newer`."""
        return (
            newer.mesh == self.mesh and newer.version > self.version and newer.signer in self._followed(newer)
        )

    def has_known(self, authority: bytes) -> bool:
        """Return True for a current authority, or a former one that named a successor."""
        return authority in self.authorities or any(
            succession.predecessor == authority for succession in self.successions
        )

    def _followed(self, newer: TrustList) -> set[bytes]:
        """Return our authorities and those reached from them through the valid successions in `newer`."""
        followed = set(self.authorities)
        for succession in newer.successions:
            if succession.predecessor in followed and _is_genuine(succession, self.mesh):
                followed.add(succession.successor)
        return followed


_DECODER: Decoder[TrustList] = Decoder(TrustList)


def decode_trust_list(data: bytes) -> TrustList:
    """Decode a trust list, and verify that one of its own authorities signed it.

    Raises:
        TrustError: it is malformed, too long, or not signed by one of its authorities.
    """
    if len(data) > TRUST_LIST_BYTES_MAX:
        raise TrustError(f"a trust list must have at most {TRUST_LIST_BYTES_MAX} bytes, not {len(data)}")
    try:
        trust = _DECODER.decode(data)
    except MessageDecodeError as error:
        raise TrustError(f"invalid trust list: {error}") from None
    if encode(trust) != data:
        raise TrustError("invalid trust list: the encoding is not canonical")
    if trust.signer not in trust.authorities:
        raise TrustError("the trust list is not signed by one of its own authorities")
    if not is_signed(trust.signer, Domain.TRUST_LIST, _statement(trust), trust.signature):
        raise TrustError("the trust list's signature is invalid")
    return trust


def sign_trust_list(unsigned: TrustList, authority: SigningKey) -> TrustList:
    """Return a copy of the list with `signer` and `signature` filled in.

    Raises:
        TrustError: the authority is not in the list, or the result would exceed TRUST_LIST_BYTES_MAX.
    """
    if authority.public not in unsigned.authorities:
        raise TrustError("only an authority that is in the trust list can sign it")
    named = msgspec.structs.replace(unsigned, signer=authority.public)
    signed = msgspec.structs.replace(named, signature=authority.sign(Domain.TRUST_LIST, _statement(named)))
    if len(encode(signed)) > TRUST_LIST_BYTES_MAX:
        raise TrustError(f"the trust list would exceed {TRUST_LIST_BYTES_MAX} bytes")
    return signed


def sign_succession(mesh: str, predecessor: SigningKey, successor: bytes) -> Succession:
    """Create the signed statement in which an authority endorses its successor."""
    return Succession(
        predecessor=predecessor.public,
        successor=successor,
        signature=predecessor.sign(Domain.SUCCESSION, _succession_statement(mesh, successor)),
    )


def _is_genuine(succession: Succession, mesh: str) -> bool:
    statement = _succession_statement(mesh, succession.successor)
    return is_signed(succession.predecessor, Domain.SUCCESSION, statement, succession.signature)


def _succession_statement(mesh: str, successor: bytes) -> bytes:
    return encode((mesh, successor))


def _statement(trust: TrustList) -> bytes:
    return encode(msgspec.structs.replace(trust, signature=bytes(SIGNATURE_BYTES)))
