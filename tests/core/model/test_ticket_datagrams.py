from ipaddress import ip_address

import msgspec
import pytest

from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, decode_answer, decode_keepalive
from gossipsa.core.model.ticket_datagrams import (
    TICKET_BYTES_MAX,
    BringTicket,
    ClearMessage,
    FetchTicket,
    Issued,
    Outcome,
    Outdated,
    Place,
    Result,
    Resume,
    SealedMessage,
    StandBy,
    channel_key,
    encode_clear,
    is_signed_resume,
    mark_of,
    open_clear,
    open_sealed,
    peek_datagram,
    seal,
    sign_resume,
)
from gossipsa.identifiers import GatewayName
from gossipsa.ikev2.header import decode_header
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.wire.signing import SigningKey

ABOUT = PinholeKeepalive(IkeSpis(b"initiate", b"respond!"), 0xC1234567)
KEY = channel_key(b"k" * 36, b"")
NONCE = bytes(range(24))
HERE, THERE = mark_of(GatewayName("one")), mark_of(GatewayName("two"))
HELPER = SigningKey.from_seed(b"h" * 32)
ASKED = BringTicket(gateway=THERE, cookie=b"c" * 16)
SEALED: tuple[SealedMessage, ...] = (
    FetchTicket(key=HELPER.public, edition=b"edition1"),
    Issued(
        owner=HERE,
        edition=b"edition2",
        lifetime_s=7_200,
        places=tuple(Place(address=ip_address(f"2001:db8::{n}"), mark=THERE) for n in range(8)),
        ticket=b"t" * TICKET_BYTES_MAX,
    ),
    Outdated(),
)
CLEAR: tuple[ClearMessage, ...] = (
    StandBy(owner=HERE),
    ASKED,
    sign_resume(HELPER, asked=ASKED, ticket=b"t" * TICKET_BYTES_MAX),
    Outcome(cookie=ASKED.cookie, result=Result.REDIRECTING),
)


@pytest.mark.parametrize("message", SEALED, ids=lambda message: type(message).__name__)
def test_sealed_message_is_read_by_who_has_the_key(message: SealedMessage) -> None:
    data = seal(ABOUT, message, key=KEY, nonce=NONCE)
    datagram = peek_datagram(data)
    assert datagram is not None
    assert datagram.about == ABOUT
    assert open_sealed(datagram, key=KEY) == message
    assert open_sealed(datagram, key=channel_key(b"k" * 36, b"x")) is None
    assert open_clear(datagram) is None


@pytest.mark.parametrize("message", CLEAR, ids=lambda message: type(message).__name__)
def test_clear_message_is_read_back(message: ClearMessage) -> None:
    datagram = peek_datagram(encode_clear(ABOUT, message))
    assert datagram is not None
    assert datagram.about == ABOUT
    assert open_clear(datagram) == message
    assert open_sealed(datagram, key=KEY) is None


def all_datagrams() -> list[bytes]:
    sealed = [seal(ABOUT, message, key=KEY, nonce=NONCE) for message in SEALED]
    return sealed + [encode_clear(ABOUT, message) for message in CLEAR]


def test_every_datagram_fits_into_an_ethernet_frame() -> None:
    # With the marker, and the headers of UDP and IPv6.
    assert max(map(len, all_datagrams())) + 4 + 8 + 40 <= 1_500


def test_nobody_gets_a_longer_answer_than_the_question() -> None:
    assert len(encode_clear(ABOUT, ASKED)) <= len(encode_clear(ABOUT, StandBy(owner=HERE)))


def test_ike_daemon_finds_no_such_ike_sa_and_need_not_answer() -> None:
    for data in all_datagrams():
        header = decode_header(data)
        assert (header.spi_i, header.spi_r) == (ABOUT.spis.responder, ABOUT.spis.initiator)
        assert header.is_response


def test_none_is_taken_for_a_knock() -> None:
    for data in all_datagrams():
        assert decode_keepalive(data) is None
        assert decode_answer(data) is None


@pytest.mark.parametrize("at", [0, 17, 23, 28, 30, 40, -1])
def test_what_is_changed_under_way_does_not_open(at: int) -> None:
    data = bytearray(seal(ABOUT, SEALED[0], key=KEY, nonce=NONCE))
    data[at] ^= 0x20
    datagram = peek_datagram(bytes(data))
    assert datagram is None or open_sealed(datagram, key=KEY) is None


def test_signature_is_for_one_gateway_one_cookie_and_one_ticket() -> None:
    resume = sign_resume(HELPER, asked=ASKED, ticket=b"ticket")
    assert is_signed_resume(resume, gateway=THERE, key=HELPER.public)
    assert not is_signed_resume(resume, gateway=HERE, key=HELPER.public)
    assert not is_signed_resume(resume, gateway=THERE, key=SigningKey.from_seed(b"x" * 32).public)
    for changed in ({"cookie": b"d" * 16}, {"ticket": b"other"}):
        other: Resume = msgspec.structs.replace(resume, **changed)
        assert not is_signed_resume(other, gateway=THERE, key=HELPER.public)
