"""IP headers and the Internet checksum."""

import struct

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.packets.ip import ICMP, Packet, checksum, decode_ip


@given(st.binary().filter(any))
def test_the_checksum_is_the_complement_of_the_sum_with_carries(data):
    total = sum(word for (word,) in struct.iter_unpack("!H", data + bytes(len(data) % 2)))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    assert checksum(data) == ~total & 0xFFFF


@given(st.ip_addresses(), st.binary(), st.integers(0, 255))
def test_an_encoded_packet_decodes_with_a_correct_checksum(source, data, hops):
    packet = Packet(source, type(source)(1), ICMP[source.version], b"\x08\0\0\0" + data, hops)
    received = decode_ip(packet.encode(checksum_at=2))
    assert received.body_checksum() == 0
    assert received._replace(body=received.body[4:]) == packet._replace(body=data)
