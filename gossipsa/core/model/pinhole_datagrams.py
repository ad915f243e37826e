"""The NAT pinhole keepalive and its answer. Both use the IKE ports, and IKE daemons ignore them.

A NAT admits only replies. The client agent (`gossipsa.agent`) therefore sends periodic keepalives to each
standby, from the port of the client's IKE daemon. A keepalive identifies its client, because a NAT may use
a different mapping for each gateway. The owner answers a keepalive with the addresses of the standbys.

Both messages look like an INFORMATIONAL response with the SPIs swapped, so an IKE daemon finds no IKE_SA and
drops them silently. They are neither encrypted nor authenticated. An attacker who sees a client's IKE packets
can forge a keepalive, but only causes the redirect to be sent to one more address.

    | SPI of the responder | SPI of the initiator | 46 | 0x20 | 37 | flags | ESP SPI | length |
    an answer adds: | type of the first payload | 0 | length | Notify payloads: ADDITIONAL_IP*_ADDRESS |
"""

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address

import msgspec

from gossipsa.identifiers import U32, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import HEADER_BYTES, Header, decode_header, encode_header
from gossipsa.ikev2.notify import Notify, additional_address
from gossipsa.ikev2.payloads import GENERIC_HEADER, decode_chain, encode_chain
from gossipsa.ikev2.registry import ExchangeType, NotifyType, PayloadType
from gossipsa.ipsec.security_association import IkeSpis

GATEWAYS_MAX = 8
"""The maximum number of addresses in an answer."""
_ADDRESS_TYPES: dict[int, type[IPv4Address | IPv6Address]] = {
    NotifyType.ADDITIONAL_IP4_ADDRESS: IPv4Address,
    NotifyType.ADDITIONAL_IP6_ADDRESS: IPv6Address,
}


class PinholeKeepalive(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A pinhole keepalive. It identifies the client by its SPIs."""

    spis: IkeSpis
    esp_spi: U32
    """The SPI of the client's outbound ESP SA, by which its gateway finds it."""


def encode_keepalive(keepalive: PinholeKeepalive) -> bytes:
    """Encode a keepalive, without the non-ESP marker."""
    return encode_header(_header(keepalive, is_answer=False, length_bytes=HEADER_BYTES))


def decode_keepalive(data: bytes) -> PinholeKeepalive | None:
    """Decode a keepalive; None if `data` is not one."""
    return _decode(data, is_answer=False) if len(data) == HEADER_BYTES else None


def encode_answer(keepalive: PinholeKeepalive, addresses: Iterable[IpAddress]) -> bytes:
    """Encode the answer to a keepalive, with at most `GATEWAYS_MAX` addresses of standbys."""
    first_type, chain = encode_chain([additional_address(each) for each in list(addresses)[:GATEWAYS_MAX]])
    body = GENERIC_HEADER.pack(first_type, 0, GENERIC_HEADER.size + len(chain)) + chain
    return encode_header(_header(keepalive, is_answer=True, length_bytes=HEADER_BYTES + len(body))) + body


def decode_answer(data: bytes) -> tuple[PinholeKeepalive, tuple[IpAddress, ...]] | None:
    """Decode an answer into its keepalive and the standbys' addresses; None if `data` is not one."""
    keepalive = _decode(data, is_answer=True)
    if keepalive is None or len(data) < HEADER_BYTES + GENERIC_HEADER.size:
        return None
    first_type, _, length_bytes = GENERIC_HEADER.unpack_from(data, HEADER_BYTES)
    if length_bytes != len(data) - HEADER_BYTES:
        return None
    try:
        payloads = decode_chain(first_type, data[HEADER_BYTES + GENERIC_HEADER.size :])
    except IkeMessageError:
        return None
    addresses: list[IpAddress] = []
    for payload in payloads[:GATEWAYS_MAX]:
        if isinstance(payload, Notify) and payload.type in _ADDRESS_TYPES:
            try:
                addresses.append(_ADDRESS_TYPES[payload.type](payload.data))
            except ValueError:
                return None
    return keepalive, tuple(addresses)


def _header(keepalive: PinholeKeepalive, *, is_answer: bool, length_bytes: int) -> Header:
    return Header(
        spi_i=keepalive.spis.responder,
        spi_r=keepalive.spis.initiator,
        # An IKE daemon with mediation support, like Debian's strongSwan, would treat a message with another
        # payload type as a connectivity check.
        next_payload=PayloadType.SK,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=not is_answer,
        # An IKE daemon never replies to a response.
        is_response=True,
        message_id=keepalive.esp_spi,
        length_bytes=length_bytes,
    )


def _decode(data: bytes, *, is_answer: bool) -> PinholeKeepalive | None:
    try:
        header = decode_header(data)
    except IkeMessageError:
        return None
    if (
        header.exchange != ExchangeType.INFORMATIONAL
        or header.next_payload != PayloadType.SK
        or not header.is_response
        or header.is_initiator == is_answer
    ):
        return None
    return PinholeKeepalive(IkeSpis(header.spi_r, header.spi_i), header.message_id)
