"""What a client finds that is called to another address: the NATs that were there before, and no others."""

from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest

from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.nat_detection import NatCondition, nat_detection, nat_detection_between
from gossipsa.ipsec.security_association import IkeSpis
from tests.client_states import make_client_state

GATEWAY = Endpoint(IPv4Address("10.0.3.2"), 4500)
PUBLIC = Endpoint(IPv4Address("192.0.2.7"), 33_445)
"""Where the client is for its gateway."""
PRIVATE = Endpoint(IPv4Address("192.168.1.5"), 4500)


def test_hash_is_that_of_the_standard() -> None:
    """RFC 7296 section 2.23: SHA-1 of both SPIs, address and port; computed with sha1sum."""
    spis = IkeSpis(bytes(range(8)), bytes(range(8, 16)))
    source, destination = nat_detection_between(spis, source=GATEWAY, destination=PUBLIC)
    assert source.data.hex() == "ab3fc42e1fb65a85e9f8e9c774659a29f44a2070"
    assert destination.data.hex() == "5a5b913563f2e3ff8bb23f04d38b4c3b949f1865"


@pytest.mark.parametrize(
    ("conditions", "client_at", "gateway_nat", "client_nat"),
    [
        (0, PUBLIC, False, False),
        (NatCondition.CLIENT_BEHIND_NAT, PRIVATE, False, True),
        # It says so itself, to have ESP in UDP always.
        (NatCondition.CLIENT_BEHIND_NAT, PUBLIC, False, True),
        (NatCondition.GATEWAY_BEHIND_NAT, PUBLIC, True, False),
        (NatCondition.ENCAPSULATION_FORCED, PUBLIC, True, False),
    ],
)
def test_client_finds_the_nats_of_its_record(
    conditions: int, client_at: Endpoint, *, gateway_nat: bool, client_nat: bool
) -> None:
    ike_sa = make_client_state(Random(1)).ike_sa
    other_bits = 1 << 14 | 1 << 6
    ike_sa = msgspec.structs.replace(ike_sa, conditions=conditions | other_bits)
    source, destination = nat_detection(ike_sa, source=GATEWAY, destination=PUBLIC)
    # The client compares with the addresses of the message that it gets (RFC 7296 section 2.23).
    seen_source, seen_destination = nat_detection_between(ike_sa.spis, source=GATEWAY, destination=client_at)
    assert (source != seen_source, destination != seen_destination) == (gateway_nat, client_nat)
