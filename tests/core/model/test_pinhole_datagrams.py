from ipaddress import ip_address

import pytest

from gossipsa.core.model.pinhole_datagrams import (
    GATEWAYS_MAX,
    PinholeKeepalive,
    decode_answer,
    decode_keepalive,
    encode_answer,
    encode_keepalive,
)
from gossipsa.ikev2.header import decode_header
from gossipsa.ipsec.security_association import IkeSpis

KEEPALIVE = PinholeKeepalive(IkeSpis(b"initiate", b"respond!"), 0xC1234567)
GATEWAYS = (ip_address("192.0.2.7"), ip_address("2001:db8::7"))


def test_knock_is_read_back() -> None:
    assert decode_keepalive(encode_keepalive(KEEPALIVE)) == KEEPALIVE
    assert len(encode_keepalive(KEEPALIVE)) == 28


def test_answer_is_read_back() -> None:
    assert decode_answer(encode_answer(KEEPALIVE, GATEWAYS)) == (KEEPALIVE, GATEWAYS)
    assert decode_answer(encode_answer(KEEPALIVE, ())) == (KEEPALIVE, ())


def test_ike_daemon_finds_no_such_ike_sa_and_need_not_answer() -> None:
    for data in (encode_keepalive(KEEPALIVE), encode_answer(KEEPALIVE, GATEWAYS)):
        header = decode_header(data)
        assert (header.spi_i, header.spi_r) == (KEEPALIVE.spis.responder, KEEPALIVE.spis.initiator)
        assert header.is_response


def test_neither_is_taken_for_the_other() -> None:
    assert decode_answer(encode_keepalive(KEEPALIVE)) is None
    assert decode_keepalive(encode_answer(KEEPALIVE, ())) is None


def test_answer_has_a_limit() -> None:
    many = [ip_address(f"192.0.2.{number}") for number in range(50)]
    assert decode_answer(encode_answer(KEEPALIVE, many)) == (KEEPALIVE, tuple(many[:GATEWAYS_MAX]))


@pytest.mark.parametrize("damage", ["short", "long", "exchange"])
def test_what_is_damaged_is_nothing(damage: str) -> None:
    data = encode_answer(KEEPALIVE, GATEWAYS)
    changed = {"short": data[:-1], "long": data + b"x", "exchange": data[:18] + b"\x24" + data[19:]}[damage]
    assert decode_answer(changed) is None
