"""The two texts that enrol a gateway in a mesh: its request to the authority, and the join token in reply.

Neither is secret. The private key never leaves the gateway and a mesh identity is useless without it, so a
stolen token reveals only names and addresses. An attacker who can replace a token in transit could enrol the
gateway in another mesh. Both sides therefore display the authority's key for the operator to compare.
"""

from contextlib import suppress
from typing import Annotated

from msgspec import Meta

from gossipsa.config_files.seeds import SeedName, parse_seed
from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value
from gossipsa.wire.identity import (
    IDENTITY_BYTES_MAX,
    IdentityRequest,
    MeshIdentity,
    Place,
    decode_identity,
    decode_request,
    is_printable,
)
from gossipsa.wire.trust import TRUST_LIST_BYTES_MAX, TrustList, decode_trust_list

SEEDS_MAX = 8
SeedText = Annotated[str, Meta(max_length=260)]


class EnrolmentError(PeerError):
    """A request or join token is malformed."""


class GatewayRequest(IdentityRequest, frozen=True):
    """An identity request with a proposed name, location and endpoint. The authority may override them."""

    name: Place = ""
    site: Place = ""
    zone: Place = ""
    endpoint: Endpoint | None = None


class JoinToken(Value, frozen=True):
    """Everything that a gateway needs to join a mesh, apart from its private key."""

    identity: Annotated[bytes, Meta(max_length=IDENTITY_BYTES_MAX)]
    trust_list: Annotated[bytes, Meta(max_length=TRUST_LIST_BYTES_MAX)]
    seeds: Annotated[tuple[Endpoint, ...], Meta(max_length=SEEDS_MAX)]
    """The endpoints of other gateways in the mesh."""
    seed_names: Annotated[tuple[SeedText, ...], Meta(max_length=SEEDS_MAX)] = ()
    """Further seeds, each as `NAME:PORT` with a DNS name."""


class Invitation(Value, frozen=True):
    """A decoded join token whose signatures have been verified."""

    identity: MeshIdentity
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
    """Decode a request from `gossipsa init`, `genkey` or `request`. Raises PeerError if it is invalid."""
    decode_request(data)
    try:
        request = _REQUEST_DECODER.decode(data)
    except MessageDecodeError as error:
        raise EnrolmentError(f"invalid identity request: {error}") from None
    if not all(is_printable(text) for text in (request.name, request.site, request.zone)):
        raise EnrolmentError("invalid identity request: name, site and zone must be printable")
    return request


def decode_token(data: bytes) -> Invitation:
    """Decode a join token. Raises PeerError if it is malformed or a signature is invalid."""
    try:
        token = _TOKEN_DECODER.decode(data)
    except MessageDecodeError as error:
        raise EnrolmentError(f"invalid token: {error}") from None
    return Invitation(
        identity=decode_identity(token.identity),
        trust=decode_trust_list(token.trust_list),
        seeds=token.seeds,
        seed_names=tuple(map(seed_name, token.seed_names)),
    )


def seed_name(text: str) -> SeedName:
    """Parse `NAME:PORT` from a token or an enrolment key. Raises EnrolmentError."""
    with suppress(ValueError):
        if isinstance(seed := parse_seed(text), SeedName):
            return seed
    raise EnrolmentError("the token is damaged: one of its seeds is not a valid DNS name")
