"""Enrolment keys: secrets with which new gateways sign their own mesh identities, without the authority.

An enrolment key is a signing key plus the authority's `Delegation` to it. Each identity that it signs
contains that delegation, so the other gateways can enforce its limits (`TrustList.refusal` and `Keyring`).
"""

from collections.abc import Sequence
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.config_files.seeds import SeedName
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.wire.authority import AuthorityError, check_trusted
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.enrolment import SEEDS_MAX, EnrolmentError, SeedText, seed_name
from gossipsa.wire.gateway_keys import GatewayKeys
from gossipsa.wire.identity import (
    IDENTITY_BYTES_MAX,
    PATTERNS_MAX,
    Delegation,
    EnrolledIdentity,
    IdentityError,
    Serial,
    SigningPublic,
    UnixSeconds,
    delegation_statement,
    identity_statement,
    is_printable,
)
from gossipsa.wire.signing import SIGNATURE_BYTES, SIGNING_KEY_BYTES, Domain, SigningKey, is_signed
from gossipsa.wire.trust import TrustList, decode_trust_list

NAMES_BYTES_MAX = 96
"""Limits the encoded name patterns, which take room in every identity. That leaves 90 bytes or more for the
mesh, name, site and zone."""


class EnrolmentGrant(Value, frozen=True):
    """The public part of an enrolment key: everything that the authority has signed."""

    authority: SigningPublic
    serial: Serial
    """Shared by all identities that the key signs. Revoking it revokes them all."""
    not_after_s: UnixSeconds
    """When those identities expire."""
    delegation: Delegation


class EnrolmentKey(Value, frozen=True):
    """Everything that a host needs to join a mesh without the authority."""

    seed: Secret
    """The private key of `grant.delegation.key`."""
    grant: EnrolmentGrant
    trust: TrustList
    seeds: Annotated[tuple[Endpoint, ...], Meta(max_length=SEEDS_MAX)]
    seed_names: Annotated[tuple[SeedText, ...], Meta(max_length=SEEDS_MAX)]

    @property
    def all_seeds(self) -> tuple[Endpoint | SeedName, ...]:
        """The seeds of both kinds, names first."""
        return (*map(seed_name, self.seed_names), *self.seeds)


_KEY_DECODER: Decoder[EnrolmentKey] = Decoder(EnrolmentKey)
_GRANT_DECODER: Decoder[EnrolmentGrant] = Decoder(EnrolmentGrant)


def make_enrolment_key(
    trust: TrustList,
    authority: SigningKey,
    *,
    seed: bytes,
    serial: bytes,
    names: Sequence[str],
    gateways_max: int,
    issued_s: int,
    closes_s: int,
    not_after_s: int,
    seeds: Sequence[Endpoint | SeedName] = (),
) -> EnrolmentKey:
    """Create an enrolment key. `seed` and `serial` must be fresh random bytes.

    Raises:
        AuthorityError: the authority is not in the trust list, or a limit is invalid.
    """
    check_trusted(trust, authority)
    _check_names(names)
    public = SigningKey.from_seed(seed).public
    try:
        unsigned = msgspec.convert(
            (public, names, gateways_max, issued_s, closes_s, bytes(SIGNATURE_BYTES)), Delegation
        )
    except msgspec.ValidationError as error:
        raise AuthorityError(f"cannot create the enrolment key: {error}") from None
    statement = delegation_statement(trust.mesh, serial, not_after_s, unsigned)
    delegation = msgspec.structs.replace(unsigned, signature=authority.sign(Domain.DELEGATION, statement))
    distinct = dict.fromkeys(seeds)
    return EnrolmentKey(
        seed=Secret(seed),
        grant=EnrolmentGrant(authority.public, serial, not_after_s, delegation),
        trust=trust,
        seeds=tuple(each for each in distinct if isinstance(each, Endpoint))[:SEEDS_MAX],
        seed_names=tuple(str(each) for each in distinct if isinstance(each, SeedName))[:SEEDS_MAX],
    )


def _check_names(names: Sequence[str]) -> None:
    if len(names) > PATTERNS_MAX or len(encode(names)) > NAMES_BYTES_MAX:
        raise AuthorityError(
            f"there are {len(names)} names of {len(encode(names))} bytes in total, but a key can have only "
            f"{PATTERNS_MAX} of {NAMES_BYTES_MAX} bytes; use a pattern such as 'vpn-*', or several keys"
        )
    for name in names:
        if not 0 < len(name) <= 64 or not is_printable(name):
            raise AuthorityError(
                f"{name!r} is not a valid name; use 1 to 64 printable characters, without leading or "
                "trailing spaces"
            )


def decode_enrolment_key(data: bytes) -> EnrolmentKey:
    """Decode an enrolment key. Raises PeerError if it is malformed or a signature is invalid."""
    try:
        key = _KEY_DECODER.decode(data)
    except MessageDecodeError as error:
        raise EnrolmentError(f"invalid enrolment key: {error}") from None
    decode_trust_list(encode(key.trust))
    for text in key.seed_names:
        seed_name(text)
    if (
        len(key.seed) != SIGNING_KEY_BYTES
        or SigningKey.from_seed(key.seed).public != key.grant.delegation.key
        or not is_granted(key.grant, key.trust)
    ):
        raise EnrolmentError("the enrolment key is damaged: its signature is invalid")
    return key


def decode_grant(data: bytes) -> EnrolmentGrant:
    """Decode the public part of an enrolment key, without verifying it. Raises PeerError."""
    try:
        return _GRANT_DECODER.decode(data)
    except MessageDecodeError as error:
        raise EnrolmentError(f"invalid record of an enrolment key: {error}") from None


def is_granted(grant: EnrolmentGrant, trust: TrustList) -> bool:
    """Return True if a current or former authority of the mesh signed the grant."""
    statement = delegation_statement(trust.mesh, grant.serial, grant.not_after_s, grant.delegation)
    return trust.has_known(grant.authority) and is_signed(
        grant.authority, Domain.DELEGATION, statement, grant.delegation.signature
    )


def enrol(
    key: EnrolmentKey, keys: GatewayKeys, *, name: str, site: str, zone: str, now_s: int
) -> EnrolledIdentity:
    """Sign a mesh identity for a gateway's keys. The key's limits are not checked here.

    Raises:
        IdentityError: name, site or zone is invalid, or they are too long together.
    """
    grant = key.grant
    fields = (
        *(key.trust.mesh, name, grant.serial, keys.signing.public, keys.exchange.public, site, zone),
        *(now_s, grant.not_after_s, grant.authority, bytes(SIGNATURE_BYTES), grant.delegation),
    )
    try:
        unsigned = msgspec.convert(fields, EnrolledIdentity)
    except msgspec.ValidationError as error:
        raise IdentityError(f"cannot sign the mesh identity: {error}") from None
    signature = SigningKey.from_seed(key.seed).sign(Domain.IDENTITY, identity_statement(unsigned))
    signed = msgspec.structs.replace(unsigned, signature=signature)
    if len(encode(signed)) > IDENTITY_BYTES_MAX:
        raise IdentityError("mesh, name, site and zone are too long together; shorten one of them")
    return signed
