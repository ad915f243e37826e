"""The two messages of open doors, which pass where IKE passes and concern no IKE daemon.

A NAT lets in what answers. So a client's helper (gossipsa/client) knocks at each gateway that would take
it over: one datagram from the port of the client's IKE daemon, again and again. It says whose it is, since
a NAT may give the client another address towards every gateway. The gateway that serves the client answers a
knock with the addresses of the others.

Both look like a response of INFORMATIONAL, with the SPIs in the wrong order: an IKE daemon finds no such
IKE_SA, and passes over it without a word. Nothing in them is secret or authentic. Whoever sees IKE packets of
a client can knock in its name, and gains that the client is called at one address more.

    | SPI of the responder | SPI of the initiator | 46 | 0x20 | 37 | flags | ESP SPI | length |
    in an answer then: | type of the first payload | 0 | length | Notify payloads: ADDITIONAL_IP*_ADDRESS |
"""

from __future__ import annotations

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
"""Addresses in an answer."""
_ADDRESS_TYPES: dict[int, type[IPv4Address | IPv6Address]] = {
    NotifyType.ADDITIONAL_IP4_ADDRESS: IPv4Address,
    NotifyType.ADDITIONAL_IP6_ADDRESS: IPv6Address,
}


class PinholeKeepalive(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Whose way is to be kept open."""

    spis: IkeSpis
    esp_spi: U32
    """Under which the client sends: its gateway finds it by that."""


def encode_knock(knock: PinholeKeepalive) -> bytes:
    """The datagram, without non-ESP marker."""
    return encode_header(_header(knock, is_answer=False, length_bytes=HEADER_BYTES))


def decode_knock(data: bytes) -> PinholeKeepalive | None:
    """None if `data` is anything else."""
    return _decode(data, is_answer=False) if len(data) == HEADER_BYTES else None


def encode_answer(knock: PinholeKeepalive, addresses: Iterable[IpAddress]) -> bytes:
    """Where gateways are that would take the client, at most GATEWAYS_MAX of them."""
    first_type, chain = encode_chain([additional_address(each) for each in list(addresses)[:GATEWAYS_MAX]])
    body = GENERIC_HEADER.pack(first_type, 0, GENERIC_HEADER.size + len(chain)) + chain
    return encode_header(_header(knock, is_answer=True, length_bytes=HEADER_BYTES + len(body))) + body


def decode_answer(data: bytes) -> tuple[PinholeKeepalive, tuple[IpAddress, ...]] | None:
    """To which knock, and what; None if `data` is anything else."""
    knock = _decode(data, is_answer=True)
    if knock is None or len(data) < HEADER_BYTES + GENERIC_HEADER.size:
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
    return knock, tuple(addresses)


def _header(knock: PinholeKeepalive, *, is_answer: bool, length_bytes: int) -> Header:
    return Header(
        spi_i=knock.spis.responder,
        spi_r=knock.spis.initiator,
        # An IKE daemon that knows mediation (strongSwan's, on Debian) takes others for connectivity checks.
        next_payload=PayloadType.SK,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=not is_answer,
        # Nobody answers a response.
        is_response=True,
        message_id=knock.esp_spi,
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
