"""The parsers of the handshake for placeholder leases. A real charon is in test_placeholders.py."""

import os

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.identifiers import Secret
from gossipsa.ikev2.address_request import PROPOSALS, AddressRequest, addresses_in
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.message import Message, encode_message
from gossipsa.ikev2.payloads import RawPayload


@given(st.binary(max_size=64))
def test_addresses_come_from_the_payload(body):
    assert all(each.packed in body for each in addresses_in(b"\2\0\0\0\0\1" + body))


@given(st.dictionaries(st.sampled_from((33, 34, 40)), st.binary()), st.sampled_from(sorted(PROPOSALS)))
def test_a_response_is_accepted_only_with_a_key_and_a_nonce(bodies, group):
    request = AddressRequest(b"12345678", name="gw", key=Secret(b"key"), group=group, random=os.urandom)
    payloads = tuple(RawPayload(payload_type=kind, body=body) for kind, body in bodies.items())
    response = Message(
        spi_i=b"12345678",
        spi_r=b"87654321",
        exchange=34,
        is_initiator=False,
        is_response=True,
        message_id=0,
        payloads=payloads,
    )
    try:
        request.take_init_response(encode_message(response))
    except IkeMessageError:
        return
    assert {34, 40} <= bodies.keys()
