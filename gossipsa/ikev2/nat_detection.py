"""NAT detection payloads (RFC 7296 section 2.23) for redirects, and for responses to liveness checks.

Each side sends hashes of a message's addresses. The receiver compares them with the addresses that it sees,
and encapsulates ESP in UDP if they differ. A client repeats this test on every address update (RFC 4555
section 3.8). The new owner installs the SAs with the old owner's encapsulation, so the payloads must lead the
client to the same result as before.
"""

import hashlib
from enum import IntFlag

import msgspec

from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ipsec.security_association import IkeSa, IkeSpis

NAT_DETECTION_TYPES = frozenset({NotifyType.NAT_DETECTION_SOURCE_IP, NotifyType.NAT_DETECTION_DESTINATION_IP})


class NatCondition(IntFlag):
    """The NAT flags in `IkeSa.conditions`. Records use the values of charon's ike_condition_t."""

    GATEWAY_BEHIND_NAT = 1 << 1
    CLIENT_BEHIND_NAT = 1 << 2
    ENCAPSULATION_FORCED = 1 << 3
    """The gateway is configured to always encapsulate ESP in UDP, and pretends to be behind a NAT."""


_ANY_NAT = (
    NatCondition.GATEWAY_BEHIND_NAT | NatCondition.CLIENT_BEHIND_NAT | NatCondition.ENCAPSULATION_FORCED
)


def is_encapsulated(ike_sa: IkeSa) -> bool:
    """True if the CHILD_SAs of this IKE_SA send ESP in UDP (RFC 3948)."""
    return bool(ike_sa.conditions & _ANY_NAT)


def nat_detection(ike_sa: IkeSa, *, source: Endpoint, destination: Endpoint) -> tuple[Notify, Notify]:
    """Build both payloads so that the client detects the same NATs as when it connected."""
    if ike_sa.conditions & (NatCondition.GATEWAY_BEHIND_NAT | NatCondition.ENCAPSULATION_FORCED):
        source = _mismatching(source)
    if ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT:
        destination = _mismatching(destination)
    return nat_detection_between(ike_sa.spis, source=source, destination=destination)


def nat_detection_response(
    ike_sa: IkeSa, *, peer: Endpoint, forces_encapsulation: bool
) -> tuple[Notify, Notify]:
    """Build both payloads of a response, as charon does. A client learns from them if its mapping changes."""
    is_forced = forces_encapsulation or ike_sa.conditions & NatCondition.ENCAPSULATION_FORCED
    source = _mismatching(ike_sa.local) if is_forced else ike_sa.local
    return nat_detection_between(ike_sa.spis, source=source, destination=peer)


def nat_detection_between(spis: IkeSpis, *, source: Endpoint, destination: Endpoint) -> tuple[Notify, Notify]:
    """Build both payloads for these endpoints. A receiver that sees other endpoints detects a NAT."""
    return (
        Notify(type=NotifyType.NAT_DETECTION_SOURCE_IP, data=_hash(spis, source)),
        Notify(type=NotifyType.NAT_DETECTION_DESTINATION_IP, data=_hash(spis, destination)),
    )


def _hash(spis: IkeSpis, endpoint: Endpoint) -> bytes:
    """SHA-1 of SPIs, address and port."""
    parts = (spis.initiator, spis.responder, endpoint.address.packed, endpoint.port.to_bytes(2, "big"))
    return hashlib.sha1(b"".join(parts), usedforsecurity=False).digest()


def _mismatching(endpoint: Endpoint) -> Endpoint:
    """Return the endpoint with port 0. Its hash matches no real packet, so the receiver detects a NAT."""
    return msgspec.structs.replace(endpoint, port=0)
