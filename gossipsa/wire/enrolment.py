"""How a gateway gets into a mesh with two texts: its request to the authority, and the token in answer.

Nothing in either is secret. The gateway's private key never leaves it, and without that key an identity is
of no use: who steals a token learns names and addresses. Who can change one on its way could bring a gateway
into another mesh; so both sides show the authority's key, for operators to compare.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

from msgspec import Meta

from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint
from gossipsa.seeds import SeedName, parse_seed
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value
from gossipsa.wire.identity import (
    IDENTITY_BYTES_MAX,
    Identity,
    IdentityRequest,
    Place,
    decode_identity,
    decode_request,
    is_printable,
)
from gossipsa.wire.trust import TRUST_LIST_BYTES_MAX, TrustList, decode_trust_list

SEEDS_MAX = 8


class EnrolmentError(PeerError):
    """Bytes that are no request, or no token."""


class GatewayRequest(IdentityRequest, frozen=True):
    """A request that also says who the gateway would be, and where it is reached. The authority decides."""

    name: Place = ""
    site: Place = ""
    zone: Place = ""
    endpoint: Endpoint | None = None


class JoinToken(Value, frozen=True):
    """All that a gateway needs to join, beside its private key."""

    identity: Annotated[bytes, Meta(max_length=IDENTITY_BYTES_MAX)]
    trust_list: Annotated[bytes, Meta(max_length=TRUST_LIST_BYTES_MAX)]
    seeds: Annotated[tuple[Endpoint, ...], Meta(max_length=SEEDS_MAX)]
    """Where other gateways of the mesh are."""
    seed_names: Annotated[tuple[Annotated[str, Meta(max_length=260)], ...], Meta(max_length=SEEDS_MAX)] = ()
    """Further seeds, each as `NAME:PORT` with a DNS name. Versions before 0.3.0 ignore them."""


class Invitation(Value, frozen=True):
    """A token, read and checked."""

    identity: Identity
    trust: TrustList
    seeds: tuple[Endpoint, ...]
    seed_names: tuple[SeedName, ...] = ()

    @property
    def all_seeds(self) -> tuple[Endpoint | SeedName, ...]:
        """The seeds of both kinds, names first."""
        return (*self.seed_names, *self.seeds)


_REQUEST_DECODER: Decoder[GatewayRequest] = Decoder(GatewayRequest)
_TOKEN_DECODER: Decoder[JoinToken] = Decoder(JoinToken)


def decode_gateway_request(data: bytes) -> GatewayRequest:
    """Reads what `gossipsa init`, `genkey` or `request` print. Raises PeerError."""
    decode_request(data)
    try:
        request = _REQUEST_DECODER.decode(data)
    except MessageDecodeError as error:
        raise EnrolmentError(f"invalid identity request: {error}") from None
    if not all(is_printable(text) for text in (request.name, request.site, request.zone)):
        raise EnrolmentError("invalid identity request: name, site and zone must be printable")
    return request


def decode_token(data: bytes) -> Invitation:
    """Reads a token. Raises PeerError: malformed, or something in it is not signed."""
    try:
        token = _TOKEN_DECODER.decode(data)
    except MessageDecodeError as error:
        raise EnrolmentError(f"invalid token: {error}") from None
    return Invitation(
        identity=decode_identity(token.identity),
        trust=decode_trust_list(token.trust_list),
        seeds=token.seeds,
        seed_names=tuple(map(_seed_name, token.seed_names)),
    )


def _seed_name(text: str) -> SeedName:
    with suppress(ValueError):
        if isinstance(seed := parse_seed(text), SeedName):
            return seed
    raise EnrolmentError("the token is damaged: one of its seeds is not a valid DNS name")
