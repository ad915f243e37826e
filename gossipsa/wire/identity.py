"""Mesh identities, which the authority signs for gateways, and the requests for them.

A mesh identity binds a name, site and zone to two public keys for a validity period. Like a certificate, it
is public: only the gateway that has the private keys can authenticate with it.
"""

from fnmatch import fnmatchcase
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.errors import PeerError
from gossipsa.identifiers import GatewayName
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.gateway_keys import GatewayKeys
from gossipsa.wire.key_pair import PUBLIC_KEY_BYTES
from gossipsa.wire.signing import SIGNATURE_BYTES, SIGNING_KEY_BYTES, Domain, SigningKey, is_signed

IDENTITY_BYTES_MAX = 512
"""Maximum size of an encoded identity. Non-ASCII names may reach it with fewer than 64 characters each."""
SERIAL_BYTES = 8
ENROLLED_MAX = 4_096
"""The most gateways that one enrolment key can allow."""
PATTERNS_MAX = 16
"""The most name patterns that one enrolment key can have."""
UNIX_S_MAX = 1 << 40
"""About 35,000 years after 1970."""

Label = Annotated[str, Meta(min_length=1, max_length=64)]
Place = Annotated[str, Meta(max_length=64)]
Serial = Annotated[bytes, Meta(min_length=SERIAL_BYTES, max_length=SERIAL_BYTES)]
SigningPublic = Annotated[bytes, Meta(min_length=SIGNING_KEY_BYTES, max_length=SIGNING_KEY_BYTES)]
ExchangePublic = Annotated[bytes, Meta(min_length=PUBLIC_KEY_BYTES, max_length=PUBLIC_KEY_BYTES)]
Signature = Annotated[bytes, Meta(min_length=SIGNATURE_BYTES, max_length=SIGNATURE_BYTES)]
UnixSeconds = Annotated[int, Meta(ge=0, le=UNIX_S_MAX)]


class IdentityError(PeerError):
    """A mesh identity or identity request is malformed, or its signature is invalid."""


class MeshIdentity(Value, frozen=True):
    """A mesh identity: a gateway's certificate. The `TrustList` decides whether its authority is trusted.

    Raises:
        ValueError: the texts are not printable, or the identity ends before it begins.
    """

    mesh: Label
    name: Annotated[GatewayName, Meta(min_length=1, max_length=64)]
    serial: Serial
    signing_key: SigningPublic
    """The gateway's Ed25519 public key."""
    exchange_key: ExchangePublic
    """The gateway's X25519 public key."""
    site: Place
    zone: Place
    not_before_s: UnixSeconds
    """The time of issue, in Unix seconds."""
    not_after_s: UnixSeconds
    authority: SigningPublic
    signature: Signature
    """Made by the authority, over all preceding fields."""

    def __post_init__(self) -> None:
        if not all(is_printable(text) for text in (self.mesh, self.name, self.site, self.zone)):
            raise ValueError(
                "mesh, name, site and zone must be printable, without leading or trailing spaces"
            )
        if self.not_after_s <= self.not_before_s:
            raise ValueError("a mesh identity must expire after it becomes valid")

    def has_keys_of(self, other: MeshIdentity) -> bool:
        return (self.signing_key, self.exchange_key) == (other.signing_key, other.exchange_key)

    def renews(self, former: MeshIdentity) -> bool:
        """True if this one was issued later to the same gateway with the same keys."""
        return (
            (self.mesh, self.name) == (former.mesh, former.name)
            and self.has_keys_of(former)
            and self.not_before_s > former.not_before_s
            and self.outranks(former)
        )

    def outranks(self, other: MeshIdentity) -> bool:
        """True if this identity replaces another of the same name.

        The later one wins, except that an enrolment key never displaces what an authority has signed.
        """
        own, others = ((not isinstance(each, EnrolledIdentity), each.not_before_s) for each in (self, other))
        return own > others

    @property
    def authorised_s(self) -> int:
        """When the authority signed. A revocation by name from this time on covers the identity."""
        return self.not_before_s


class Delegation(Value, frozen=True):
    """An authority's permission for an enrolment key to sign mesh identities, and its limits.

    Raises:
        ValueError: a name is not printable.
    """

    key: SigningPublic
    """The public half of the enrolment key."""
    names: Annotated[tuple[Label, ...], Meta(min_length=1, max_length=PATTERNS_MAX)]
    """Shell patterns, of which a gateway's name must match one."""
    gateways_max: Annotated[int, Meta(ge=1, le=ENROLLED_MAX)]
    issued_s: UnixSeconds
    closes_s: UnixSeconds
    """The last second in which a new gateway can enrol."""
    signature: Signature
    """Made by the authority, over `delegation_statement`."""

    def __post_init__(self) -> None:
        if not all(map(is_printable, self.names)):
            raise ValueError("names must be printable, without leading or trailing spaces")

    def allows(self, name: str) -> bool:
        """True if a gateway may take this name."""
        return any(fnmatchcase(name, pattern) for pattern in self.names)


class EnrolledIdentity(MeshIdentity, frozen=True):
    """A mesh identity whose `signature` was made with an enrolment key.

    The delegation fixes `mesh`, `serial` and `not_after_s`. The key's holder chooses the other fields, so
    `not_before_s` does not prove when the gateway enrolled.
    """

    delegation: Delegation

    @property
    def authorised_s(self) -> int:
        return self.delegation.issued_s

    @property
    def is_within_limits(self) -> bool:
        """True if the delegation covers the name and the time of issue."""
        limits = self.delegation
        return limits.issued_s <= self.not_before_s <= limits.closes_s and limits.allows(self.name)


class IdentityRequest(Value, frozen=True):
    """A gateway's request for a mesh identity. The signature proves possession of the signing key."""

    signing_key: SigningPublic
    exchange_key: ExchangePublic
    signature: Signature


_IDENTITY_DECODER: Decoder[MeshIdentity] = Decoder(MeshIdentity)
_ENROLLED_DECODER: Decoder[EnrolledIdentity] = Decoder(EnrolledIdentity)
_ENROLLED_HEADER = bytes([0x90 + len(EnrolledIdentity.__struct_fields__)])
"""The MessagePack header of an array with the fields of an `EnrolledIdentity`."""
_REQUEST_DECODER: Decoder[IdentityRequest] = Decoder(IdentityRequest)


def decode_identity(data: bytes) -> MeshIdentity:
    """Decode a mesh identity, and verify its signature against the authority that it names.

    Raises:
        IdentityError: it is malformed, too long, not canonically encoded, or has an invalid signature.
    """
    if len(data) > IDENTITY_BYTES_MAX:
        raise IdentityError(f"a mesh identity must have at most {IDENTITY_BYTES_MAX} bytes, not {len(data)}")
    try:
        identity = (_ENROLLED_DECODER if data.startswith(_ENROLLED_HEADER) else _IDENTITY_DECODER).decode(
            data
        )
    except MessageDecodeError as error:
        raise IdentityError(f"invalid mesh identity: {error}") from None
    # Require the canonical encoding, so that identities can be compared as bytes.
    if encode(identity) != data:
        raise IdentityError("invalid mesh identity: the encoding is not canonical")
    if not _is_genuine(identity):
        raise IdentityError(
            f"the mesh identity of {identity.name} is not signed by the authority that it names"
        )
    return identity


def sign_identity(unsigned: MeshIdentity, authority: SigningKey) -> MeshIdentity:
    """Return a copy of the identity with `authority` and `signature` filled in.

    Raises:
        IdentityError: the result would exceed IDENTITY_BYTES_MAX.
    """
    named = msgspec.structs.replace(unsigned, authority=authority.public)
    signed = msgspec.structs.replace(
        named, signature=authority.sign(Domain.IDENTITY, identity_statement(named))
    )
    if len(encode(signed)) > IDENTITY_BYTES_MAX:
        raise IdentityError("mesh, name, site and zone are too long together; shorten one of them")
    return signed


def make_request(keys: GatewayKeys) -> IdentityRequest:
    """Create a signed request for a mesh identity for these keys."""
    signing, exchange = keys.signing.public, keys.exchange.public
    return IdentityRequest(
        signing_key=signing,
        exchange_key=exchange,
        signature=keys.signing.sign(Domain.IDENTITY_REQUEST, signing + exchange),
    )


def decode_request(data: bytes) -> IdentityRequest:
    """Decode an identity request, and verify its signature against the signing key in it.

    Raises:
        IdentityError: it is malformed or has an invalid signature.
    """
    try:
        request = _REQUEST_DECODER.decode(data)
    except MessageDecodeError as error:
        raise IdentityError(f"invalid identity request: {error}") from None
    statement = request.signing_key + request.exchange_key
    if not is_signed(request.signing_key, Domain.IDENTITY_REQUEST, statement, request.signature):
        raise IdentityError("the request is not signed with the key that it names")
    return request


def is_printable(text: str) -> bool:
    """Return True if the text has no unprintable characters and no leading or trailing whitespace."""
    return text.isprintable() and text == text.strip()


def delegation_statement(mesh: str, serial: bytes, not_after_s: int, delegation: Delegation) -> bytes:
    """Return what an authority signs to create an enrolment key."""
    unsigned = msgspec.structs.replace(delegation, signature=bytes(SIGNATURE_BYTES))
    return encode((mesh, serial, not_after_s, unsigned))


def _is_genuine(identity: MeshIdentity) -> bool:
    signer = identity.authority
    if isinstance(identity, EnrolledIdentity):
        delegation = identity.delegation
        statement = delegation_statement(identity.mesh, identity.serial, identity.not_after_s, delegation)
        if not is_signed(signer, Domain.DELEGATION, statement, delegation.signature):
            return False
        signer = delegation.key
    return is_signed(signer, Domain.IDENTITY, identity_statement(identity), identity.signature)


def identity_statement(identity: MeshIdentity) -> bytes:
    """Return what the signature of a mesh identity covers."""
    return encode(msgspec.structs.replace(identity, signature=bytes(SIGNATURE_BYTES)))
