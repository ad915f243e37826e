"""NAT detection (RFC 7296 section 2.23), as a client is to find it when it is called to another address.

Each side hashes the addresses of a message; the other one compares with what arrives, and sends ESP in UDP if
they differ. A client decides that anew whenever it is told to move (RFC 4555 section 3.8). The SAs at its new
gateway are what the old one had: so it has to find what it found before, behind the same NAT or without one.
"""

from __future__ import annotations

import hashlib
from enum import IntFlag

import msgspec

from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ipsec.security_association import IkeSa, IkeSpis

NAT_DETECTION_TYPES = frozenset({NotifyType.NAT_DETECTION_SOURCE_IP, NotifyType.NAT_DETECTION_DESTINATION_IP})


class NatCondition(IntFlag):
    """What `IkeSa.conditions` says of NATs: numbers of charon (ike_condition_t), on which records agree."""

    GATEWAY_BEHIND_NAT = 1 << 1
    CLIENT_BEHIND_NAT = 1 << 2
    ENCAPSULATION_FORCED = 1 << 3
    """The gateway is configured to send ESP in UDP always, and says that it is behind a NAT."""


_ANY_NAT = (
    NatCondition.GATEWAY_BEHIND_NAT | NatCondition.CLIENT_BEHIND_NAT | NatCondition.ENCAPSULATION_FORCED
)


def is_encapsulated(ike_sa: IkeSa) -> bool:
    """True if the CHILD_SAs of this IKE_SA send ESP in UDP (RFC 3948)."""
    return bool(ike_sa.conditions & _ANY_NAT)


def nat_detection(ike_sa: IkeSa, *, source: Endpoint, destination: Endpoint) -> tuple[Notify, Notify]:
    """Both payloads of a request to a client: it finds the NATs that it found when it connected."""
    if ike_sa.conditions & (NatCondition.GATEWAY_BEHIND_NAT | NatCondition.ENCAPSULATION_FORCED):
        source = _nowhere(source)
    if ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT:
        destination = _nowhere(destination)
    return nat_detection_between(ike_sa.spis, source=source, destination=destination)


def nat_detection_between(spis: IkeSpis, *, source: Endpoint, destination: Endpoint) -> tuple[Notify, Notify]:
    """Both payloads of a message between two endpoints: whoever gets it from or at others finds a NAT."""
    return (
        Notify(type=NotifyType.NAT_DETECTION_SOURCE_IP, data=_hash(spis, source)),
        Notify(type=NotifyType.NAT_DETECTION_DESTINATION_IP, data=_hash(spis, destination)),
    )


def _hash(spis: IkeSpis, endpoint: Endpoint) -> bytes:
    """SHA-1 of SPIs, address and port."""
    parts = (spis.initiator, spis.responder, endpoint.address.packed, endpoint.port.to_bytes(2, "big"))
    return hashlib.sha1(b"".join(parts), usedforsecurity=False).digest()


def _nowhere(endpoint: Endpoint) -> Endpoint:
    """No message comes from there, or gets there: whoever compares finds a NAT."""
    return msgspec.structs.replace(endpoint, port=0)
