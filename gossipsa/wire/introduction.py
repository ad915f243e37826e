"""First contact: unencrypted packets by which two gateways exchange mesh identities before a handshake.

    introduction   presents the sender's identity and requests the receiver's
    answer         presents the responder's identity
    stranger       rejects a hello from a gateway whose identity is unknown
    trust          carries the trust list to a gateway that has an older one

Introductions are padded to a fixed length and no response is longer than its request, so a gateway cannot be
used for traffic amplification. Identities are public. Only a handshake proves that the sender has the keys.

If UDP is blocked, introductions are sent over TCP. A connection is one-way and does not reveal the sender's
mesh endpoint, so an introduction includes the endpoint, signed by its gateway. An attacker can therefore make
us connect only to endpoints that a gateway of the mesh has used.
"""

from typing import Annotated

from msgspec import Meta

from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.handshake import (
    EPHEMERAL_BYTES,
    HANDSHAKE_BYTES_MAX,
    HELLO_HEADER_BYTES,
    ephemeral_of_hello,
)
from gossipsa.wire.identity import IDENTITY_BYTES_MAX, MeshIdentity, Signature
from gossipsa.wire.signing import Domain, is_signed
from gossipsa.wire.trust import VERSION_MAX

UNSEALED = 1
"""The first byte of every first-contact packet."""
INTRODUCTION = 5
ANSWER = 6
STRANGER = 7
TRUST = 8
NONCE_BYTES = 8
INTRODUCTION_BYTES = 640
STRANGER_BYTES = 2 + EPHEMERAL_BYTES

_LENGTH_BYTES = 2


class IntroductionError(PeerError):
    """A first-contact packet is malformed."""


class Introduction(Value, frozen=True):
    """The mesh identity and endpoint that a gateway presents at first contact. It authenticates no sender."""

    nonce: Annotated[bytes, Meta(min_length=NONCE_BYTES, max_length=NONCE_BYTES)]
    """Chosen at random by the requester. The answer repeats it."""
    trust_version: Annotated[int, Meta(ge=1, le=VERSION_MAX)]
    """The version of the sender's trust list."""
    identity: Annotated[bytes, Meta(max_length=IDENTITY_BYTES_MAX)]
    endpoint: Endpoint
    """The sender's mesh address and port."""
    signature: Signature
    """Made by the sender, over `endpoint_statement`. Verify it before using the endpoint."""
    refusal: Annotated[int, Meta(ge=0, le=127)] = 0
    """In an answer: why the responder refuses the requester's identity. 0 for no refusal."""


_DECODER: Decoder[Introduction] = Decoder(Introduction)


def encode_introduction(kind: int, introduction: Introduction) -> bytes:
    """Encode a packet, padded to INTRODUCTION_BYTES. `kind` is INTRODUCTION or ANSWER."""
    body = encode(introduction)
    data = bytes((UNSEALED, kind)) + len(body).to_bytes(_LENGTH_BYTES, "big") + body
    assert len(data) <= INTRODUCTION_BYTES
    return data.ljust(INTRODUCTION_BYTES, b"\0")


def decode_introduction(data: bytes) -> Introduction:
    """Decode an introduction or answer, without validating the identity in it.

    Raises:
        IntroductionError: the packet is malformed or has the wrong length.
    """
    if len(data) != INTRODUCTION_BYTES:
        raise IntroductionError(f"an introduction must have {INTRODUCTION_BYTES} bytes, not {len(data)}")
    start = 2 + _LENGTH_BYTES
    length = int.from_bytes(data[2:start], "big")
    if any(data[start + length :]):
        raise IntroductionError("the padding of an introduction must be zero")
    try:
        return _DECODER.decode(data[start : start + length])
    except MessageDecodeError as error:
        raise IntroductionError(str(error)) from None


def endpoint_statement(identity: bytes, endpoint: Endpoint) -> bytes:
    """Return the statement that a gateway signs to bind an endpoint to its encoded mesh identity."""
    return encode((identity, endpoint))


def is_endpoint_genuine(identity: MeshIdentity, introduction: Introduction) -> bool:
    """Return True if the gateway signed this endpoint. The signature does not prove that it is current."""
    statement = endpoint_statement(introduction.identity, introduction.endpoint)
    return is_signed(identity.signing_key, Domain.ENDPOINT, statement, introduction.signature)


def stranger_notice(hello: bytes) -> bytes:
    """Build the response to a hello from an unknown sender.

    It echoes the hello's ephemeral key, so an off-path attacker cannot forge it.

    Raises:
        IntroductionError: the packet does not have the length of a hello.
    """
    if not HELLO_HEADER_BYTES + EPHEMERAL_BYTES < len(hello) <= HANDSHAKE_BYTES_MAX:
        raise IntroductionError("not a valid handshake request (hello)")
    return bytes((UNSEALED, STRANGER)) + ephemeral_of_hello(hello)


def ephemeral_of_notice(data: bytes) -> bytes:
    """Return the ephemeral key in a stranger notice. Raises IntroductionError if the length is wrong."""
    if len(data) != STRANGER_BYTES:
        raise IntroductionError(
            f"an unknown-gateway notice must have {STRANGER_BYTES} bytes, not {len(data)}"
        )
    return data[2:]


def trust_datagram(trust_list: bytes) -> bytes:
    """Build the packet that carries a trust list to a gateway without a session.

    To prevent amplification, do not send it if it is longer than the request, INTRODUCTION_BYTES.
    """
    return bytes((UNSEALED, TRUST)) + trust_list
