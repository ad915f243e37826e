"""The operations of a mesh authority: issuing and revoking mesh identities, and rotating the authority key.

The functions are pure. Each change takes the current trust list and returns its next version. The `gossipsa
authority` commands read and write the files.
"""

import msgspec

from gossipsa.errors import CallerError
from gossipsa.identifiers import GatewayName
from gossipsa.wire.identity import SERIAL_BYTES, IdentityRequest, MeshIdentity, sign_identity
from gossipsa.wire.signing import SIGNATURE_BYTES, SigningKey
from gossipsa.wire.trust import (
    OLD_HANDSHAKE_SERIAL,
    RevokedName,
    TrustList,
    sign_succession,
    sign_trust_list,
)


class AuthorityError(CallerError):
    """The authority cannot perform the requested operation. Nothing was signed."""


def first_trust_list(mesh: str, authority: SigningKey) -> TrustList:
    """Create the trust list of a new mesh. Raises AuthorityError if the mesh name is invalid."""
    unsigned = (
        mesh,
        1,
        (authority.public,),
        (),
        (OLD_HANDSHAKE_SERIAL,),
        (),
        authority.public,
        bytes(SIGNATURE_BYTES),
    )
    try:
        trust = msgspec.convert(unsigned, TrustList)
    except msgspec.ValidationError as error:
        raise AuthorityError(f"invalid mesh name: {error}") from None
    return sign_trust_list(trust, authority)


def issue(
    trust: TrustList,
    authority: SigningKey,
    request: IdentityRequest,
    *,
    name: str,
    site: str,
    zone: str,
    serial: bytes,
    not_before_s: int,
    not_after_s: int,
) -> MeshIdentity:
    """Issue a mesh identity for the keys in a request.

    Args:
        serial: SERIAL_BYTES fresh random bytes.

    Raises:
        AuthorityError: the authority is not in the trust list, the name is revoked as of `not_before_s`,
            or a value is invalid.
        IdentityError: mesh, name, site and zone are too long together.
    """
    check_trusted(trust, authority)
    assert len(serial) == SERIAL_BYTES
    try:
        unsigned = msgspec.convert(
            (
                trust.mesh,
                name,
                serial,
                request.signing_key,
                request.exchange_key,
                site,
                zone,
                not_before_s,
                not_after_s,
                authority.public,
                bytes(SIGNATURE_BYTES),
            ),
            MeshIdentity,
        )
    except msgspec.ValidationError as error:
        raise AuthorityError(f"cannot issue the mesh identity: {error}") from None
    if trust.is_revoked(unsigned):
        raise AuthorityError(
            f"the mesh identities of {name} were revoked just now, and a new one would be revoked too; try "
            "again in a second"
        )
    return sign_identity(unsigned, authority)


def revoke(
    trust: TrustList,
    authority: SigningKey,
    *,
    serials: tuple[bytes, ...] = (),
    names: tuple[str, ...] = (),
    now_s: int,
) -> TrustList:
    """Return the next trust list, revoking these serials and all identities issued so far for these names.

    Raises:
        AuthorityError: the authority is not in the trust list, or the list is full.
        TrustError: the encoded list would be too long.
    """
    check_trusted(trust, authority)
    revoked = {entry.name: entry.until_s for entry in trust.revoked_names}
    revoked.update((GatewayName(name), max(now_s, revoked.get(GatewayName(name), 0))) for name in names)
    return _next(
        trust,
        authority,
        revoked_serials=tuple(dict.fromkeys((*trust.revoked_serials, *serials))),
        revoked_names=tuple(RevokedName(name=name, until_s=until_s) for name, until_s in revoked.items()),
    )


def add_successor(trust: TrustList, authority: SigningKey, successor: bytes) -> TrustList:
    """Return the next trust list, with `successor` added as an authority and endorsed by `authority`.

    Raises:
        AuthorityError: `authority` is not in the list, `successor` already is, or the list is full.
    """
    check_trusted(trust, authority)
    if successor in trust.authorities:
        raise AuthorityError("this authority is already in the trust list")
    return _next(
        trust,
        authority,
        authorities=(*trust.authorities, successor),
        successions=(*trust.successions, sign_succession(trust.mesh, authority, successor)),
    )


def retire(trust: TrustList, authority: SigningKey, retired: bytes) -> TrustList:
    """Return the next trust list, without the authority `retired`. The identities it signed become invalid.

    Raises:
        AuthorityError: one of the two authorities is not in the list, or they are the same.
    """
    check_trusted(trust, authority)
    if retired == authority.public:
        raise AuthorityError(
            "an authority cannot retire itself; sign with the key of another trusted authority"
        )
    if retired not in trust.authorities:
        raise AuthorityError("the authority to retire is not in the trust list")
    return _next(
        trust, authority, authorities=tuple(other for other in trust.authorities if other != retired)
    )


def check_trusted(trust: TrustList, authority: SigningKey) -> None:
    """Raise AuthorityError unless the key is one of the trust list's authorities."""
    if authority.public not in trust.authorities:
        raise AuthorityError(
            "this authority key is not in the trust list; use the key and the trust list of the same mesh"
        )


def _next(trust: TrustList, authority: SigningKey, **changes: object) -> TrustList:
    try:
        changed = msgspec.structs.replace(trust, version=trust.version + 1, **changes)
        # msgspec checks constraints only when it decodes, so convert the value there and back.
        checked: TrustList = msgspec.convert(msgspec.to_builtins(changed, builtin_types=(bytes,)), TrustList)
    except (msgspec.ValidationError, ValueError) as error:
        raise AuthorityError(f"cannot update the trust list: {error}") from None
    return sign_trust_list(checked, authority)
