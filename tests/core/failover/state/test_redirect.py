"""The exchange that moves a client, against a client that behaves as a stock one does."""

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address
from random import Random

import msgspec
import pytest

from gossipsa.core.failover.state.redirect import MOBIKE_SUPPORTED, STAYS, Redirect, local_endpoint
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES, nat_detection_between
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from tests.client_states import make_client_state

TAKER = Endpoint(IPv4Address("10.0.3.2"), 4500)
ELSEWHERE = Endpoint(IPv4Address("10.0.4.2"), 4500)
SETTINGS = TakeoverSettings()


class Client:
    """Answers the request with the expected message ID; repeats its answer to the one before.

    Args:
        compares: it does that for the very same request alone, as strongSwan does since 5.9.7.
    """

    def __init__(self, state: ClientState, *, expects: int, compares: bool = False) -> None:
        self.keys = ike_keys_of(state.ike_sa)
        self.expects = expects
        self.cached = b""
        self.compares = compares
        self.answered = b""
        self.moved = False
        self.random = Random(7)

    def hear(self, data: bytes) -> bytes | None:
        request = open_message(data, self.keys)
        if request.message_id == self.expects - 1 and self.cached:
            return self.cached if not self.compares or data == self.answered else None
        if request.message_id != self.expects:
            return None
        types = {payload.type for payload in request.payloads if isinstance(payload, Notify)}
        self.moved = NotifyType.UPDATE_SA_ADDRESSES in types
        self.expects += 1
        self.cached, self.answered = self.answer(request), data
        return self.cached

    def answer(self, request: Message, *more: Notify) -> bytes:
        echoed = more + tuple(
            payload
            for payload in request.payloads
            if isinstance(payload, Notify) and payload.type in (NotifyType.COOKIE2, *NAT_DETECTION_TYPES)
        )
        answer = msgspec.structs.replace(request, is_initiator=True, is_response=True, payloads=echoed)
        return seal_message(answer, self.keys, iv=self.random.randbytes(8))


def empty_informational(state: ClientState, *, is_initiator: bool, is_response: bool) -> Message:
    return Message(
        spi_i=state.ike_sa.spis.initiator,
        spi_r=state.ike_sa.spis.responder,
        exchange=37,
        is_initiator=is_initiator,
        is_response=is_response,
        message_id=3,
    )


def answered_unreported(state: ClientState) -> Client:
    """The dead gateway used message ID 3 for a request that it could not report, and this client answered."""
    client = Client(state, expects=4)
    client.cached = client.answer(empty_informational(state, is_initiator=False, is_response=False))
    return client


@pytest.fixture
def state() -> ClientState:
    return make_client_state(Random(1), message_id_initiator=3)


@pytest.fixture
def redirect(state: ClientState) -> Redirect:
    return Redirect(state, local=TAKER, settings=SETTINGS, entropy=Random(2).randbytes)


def rounds(redirect: Redirect) -> Iterator[tuple[bytes, ...]]:
    """What is sent at once, as long as nobody answers."""
    while (sending := redirect.next_sending()) is not None:
        yield sending[0]


def sendings(redirect: Redirect) -> list[bytes]:
    return [data for requests in rounds(redirect) for data in requests]


def converse(redirect: Redirect, client: Client) -> int | None:
    """Tells a client that hears and is heard. Returns the message ID that it answered."""
    for data in (data for requests in rounds(redirect) for data in requests):
        answer = client.hear(data)
        if answer is not None and redirect.hear(answer):
            return redirect.answered_message_id
    return None


def test_answer_of_the_client_is_recognised(state: ClientState, redirect: Redirect) -> None:
    client = Client(state, expects=3)
    (data,) = next(rounds(redirect))
    answer = client.hear(data)
    assert answer is not None
    assert redirect.hear(answer)
    assert client.moved
    assert redirect.answered_message_id == 3
    assert redirect.next_sending() is None


def test_retransmissions_of_one_message_id_are_the_same_bytes(redirect: Redirect, state: ClientState) -> None:
    """RFC 7296 section 2.1."""
    by_id: dict[int, set[bytes]] = {}
    for data in sendings(redirect):
        by_id.setdefault(open_message(data, ike_keys_of(state.ike_sa)).message_id, set()).add(data)
    assert {message_id: len(different) for message_id, different in by_id.items()} == {2: 1, 3: 1, 4: 1, 5: 1}


@pytest.mark.parametrize("expected", [2, 3, 4, 5])
def test_client_takes_one_request_at_most_of_those_that_are_sent_at_once(
    state: ClientState, redirect: Redirect, expected: int
) -> None:
    """Found by the simulator: two that overtook each other were both taken, and the taker knew of one."""
    taken = []
    for requests in rounds(redirect):
        client = Client(state, expects=expected)
        for data in (*requests, *reversed(requests)):
            client.hear(data)
        taken.append(client.expects - expected)
    assert set(taken) == {0, 1}


@pytest.mark.parametrize("expected", [2, 3, 4, 5])
def test_client_is_moved_whichever_message_id_it_expects(
    state: ClientState, redirect: Redirect, expected: int
) -> None:
    """2: the dead gateway's last request never arrived. 4, 5: it, or another taker, sent some that it could
    not report."""
    client = Client(state, expects=expected)
    answers = [answer for data in sendings(redirect) if (answer := client.hear(data))]
    assert client.moved
    assert redirect.hear(answers[0])
    assert redirect.answered_message_id == expected


def test_late_answer_to_an_earlier_message_id_counts(state: ClientState, redirect: Redirect) -> None:
    first, *_ = sendings(redirect)
    answer = Client(state, expects=3).hear(first)
    assert answer is not None
    assert redirect.hear(answer)
    assert redirect.answered_message_id == 3


def test_sendings_end(redirect: Redirect) -> None:
    assert len(list(rounds(redirect))) == len(SETTINGS.redirect_retransmit_ns)


def test_cached_answer_to_the_dead_gateway_is_no_answer_to_us(state: ClientState, redirect: Redirect) -> None:
    client = answered_unreported(state)
    (first,) = next(rounds(redirect))
    stale = client.hear(first)
    assert stale is not None
    assert not redirect.hear(stale)
    (later,) = next(rounds(redirect))
    answer = client.hear(later)
    assert answer is not None
    assert redirect.hear(answer)
    assert redirect.answered_message_id == 4


def test_client_that_obeyed_another_gateway_between_two_requests_has_not_answered_us(
    state: ClientState, redirect: Redirect
) -> None:
    client = answered_unreported(state)
    other = Redirect(
        state, local=TAKER, settings=SETTINGS, entropy=Random(4).randbytes, message_ids=(4,), is_at_local=True
    )
    (first,) = next(rounds(redirect))
    assert not redirect.hear(client.hear(first))
    (theirs,) = next(rounds(other))
    assert other.hear(client.hear(theirs))
    (second,) = next(rounds(redirect))
    assert not redirect.hear(client.hear(second))
    (third,) = next(rounds(redirect))
    assert redirect.hear(client.hear(third))
    assert redirect.answered_message_id == 5


@pytest.mark.parametrize("expected", [2, 3, 4, 5])
def test_client_that_obeyed_unheard_repeats_its_answer_when_it_is_told_again(
    state: ClientState, redirect: Redirect, expected: int
) -> None:
    client = Client(state, expects=expected, compares=True)
    for data in sendings(redirect):
        client.hear(data)
    again = Redirect(state, local=TAKER, settings=SETTINGS, entropy=Random(3).randbytes, earlier=redirect)
    answered = converse(again, client)
    assert answered is not None
    assert client.expects == answered + 1


def test_message_id_that_a_cached_answer_told_is_kept_when_the_client_is_told_again(
    state: ClientState, redirect: Redirect
) -> None:
    client = answered_unreported(state)
    (first,) = next(rounds(redirect))
    stale = client.hear(first)
    assert stale is not None
    redirect.hear(stale)
    again = Redirect(state, local=TAKER, settings=SETTINGS, entropy=Random(3).randbytes, earlier=redirect)
    (data,) = next(rounds(again))
    assert open_message(data, client.keys).message_id == 4


@pytest.mark.parametrize("local", [TAKER, Endpoint(IPv4Address("10.0.3.3"), 4500)])
def test_cached_response_confirms_only_the_address_that_has_asked(state, redirect, local):
    (request,) = next(rounds(redirect))
    response = Client(state, expects=state.ike_sa.message_id_initiator).hear(request)
    again = Redirect(state, local=local, settings=SETTINGS, entropy=Random(3).randbytes, earlier=redirect)
    next(rounds(again))
    assert again.hear(response) == (local == TAKER)


def test_what_was_learnt_of_another_ike_sa_does_not_count(redirect: Redirect) -> None:
    sendings(redirect)
    rekeyed = make_client_state(Random(5), message_id_initiator=0)
    again = Redirect(rekeyed, local=TAKER, settings=SETTINGS, entropy=Random(3).randbytes, earlier=redirect)
    assert converse(again, Client(rekeyed, expects=0)) == 0


def test_client_is_told_again_though_its_gateway_has_asked_it_much_since(
    state: ClientState, redirect: Redirect
) -> None:
    expected = state.ike_sa.message_id_initiator + 9
    later = state.with_message_ids(initiator=expected, responder=0)
    again = Redirect(later, local=TAKER, settings=SETTINGS, entropy=Random(3).randbytes, earlier=redirect)
    assert converse(again, Client(later, expects=expected)) == expected


def test_client_that_answers_from_its_cache_for_ever_is_not_asked_for_ever(
    state: ClientState, redirect: Redirect
) -> None:
    client = Client(state, expects=0)
    count = 0
    for requests in rounds(redirect):
        count += 1
        for data in requests:
            # Every second message ID: no two answers follow one another.
            request = open_message(data, client.keys)
            plain = msgspec.structs.replace(request, payloads=(), message_id=request.message_id // 2 * 2)
            assert not redirect.hear(client.answer(plain))
    per_id = SETTINGS.redirect_sendings_a_message_id
    assert count <= len(SETTINGS.redirect_retransmit_ns) + per_id


class PlainClient(Client):
    """Answers without a word, as OpenIKED does."""

    def answer(self, request: Message) -> bytes:
        return super().answer(msgspec.structs.replace(request, payloads=()))


def test_client_without_cookies_proves_that_it_hears_us_by_a_second_answer(state: ClientState) -> None:
    """Its gateway called it back, or has taken over the address to which it speaks."""
    redirect = Redirect(state, local=TAKER, settings=SETTINGS, entropy=Random(2).randbytes, is_at_local=True)
    client = PlainClient(state, expects=3)
    assert converse(redirect, client) == 4
    assert client.expects == 5


class CookielessClient(Client):
    """Hashes the address that it answers, as it sees that."""

    asker = TAKER

    def answer(self, request: Message) -> bytes:
        spis = IkeSpis(request.spi_i, request.spi_r)
        hashes = nat_detection_between(spis, source=self.asker, destination=self.asker)
        return super().answer(msgspec.structs.replace(request, payloads=hashes))


@pytest.mark.parametrize(("seen_as", "confirming_id"), [(TAKER, 4), (ELSEWHERE, 5)], ids=["plain", "nat"])
def test_client_without_cookies_confirms_later_behind_a_nat(state, redirect, seen_as, confirming_id):
    client = CookielessClient(state, expects=3)
    client.asker = seen_as
    assert converse(redirect, client) == confirming_id


def test_two_cached_responses_to_another_standby_confirm_nothing(state, redirect):
    client = CookielessClient(state, expects=3)
    client.asker = ELSEWHERE
    other = Redirect(state, local=ELSEWHERE, settings=SETTINGS, entropy=Random(4).randbytes)
    for is_second in (False, True):
        assert other.hear(client.hear(next(rounds(other))[0])) == is_second
        assert not redirect.hear(client.hear(next(rounds(redirect))[0]))


class StayingClient(Client):
    """Echoes cookies and knows nothing else of MOBIKE, as Android's own."""

    def answer(self, request: Message, *more: Notify) -> bytes:
        echoed = tuple(
            payload
            for payload in request.payloads
            if isinstance(payload, Notify) and payload.type == NotifyType.COOKIE2
        )
        return super().answer(msgspec.structs.replace(request, payloads=echoed))


@pytest.mark.parametrize("kind", [PlainClient, StayingClient])
def test_client_that_answers_and_does_not_move_is_not_counted_as_moved(
    state: ClientState, redirect: Redirect, kind: type[Client]
) -> None:
    assert converse(redirect, kind(state, expects=3)) is None
    assert redirect.refusal == STAYS


def test_client_that_does_not_move_stays_where_it_is(state: ClientState) -> None:
    here = Redirect(state, local=TAKER, settings=SETTINGS, entropy=Random(2).randbytes, is_at_local=True)
    assert converse(here, StayingClient(state, expects=3)) == 3


def at_service_address(
    state: ClientState, *, may_have_left: bool = False, earlier: Redirect | None = None
) -> Redirect:
    return Redirect(
        state,
        local=TAKER,
        settings=SETTINGS,
        entropy=Random(2).randbytes,
        is_at_local=True,
        is_service_address=True,
        may_have_left=may_have_left,
        earlier=earlier,
    )


@pytest.mark.parametrize(
    ("conditions", "may_have_left", "updates"),
    [
        pytest.param(0, False, False, id="takeover"),
        pytest.param(0x4, True, False, id="reclaim behind NAT"),
        pytest.param(0, True, True, id="reclaim without NAT"),
        pytest.param(0x40, False, True, id="gateway is the initiator"),
    ],
)
def test_client_of_a_service_address_gets_an_update_only_if_it_may_need_one(
    state: ClientState, conditions: int, *, may_have_left: bool, updates: bool
) -> None:
    ike_sa = msgspec.structs.replace(state.ike_sa, conditions=conditions, extensions=MOBIKE_SUPPORTED)
    redirect = at_service_address(
        msgspec.structs.replace(state, ike_sas=(ike_sa,)), may_have_left=may_have_left
    )
    request = open_message(sendings(redirect)[0], ike_keys_of(ike_sa))
    assert {payload.type for payload in request.payloads} == {
        NotifyType.NO_ADDITIONAL_ADDRESSES,
        NotifyType.COOKIE2,
        *((NotifyType.UPDATE_SA_ADDRESSES, *NAT_DETECTION_TYPES) if updates else ()),
    }


def test_reclaim_repeats_an_outstanding_request_unchanged(state: ClientState) -> None:
    earlier = at_service_address(state)
    first = sendings(earlier)[0]
    assert sendings(at_service_address(state, may_have_left=True, earlier=earlier))[0] == first


@pytest.mark.parametrize(
    ("error", "confirmed"),
    [
        (NotifyType.TEMPORARY_FAILURE, 4),
        (NotifyType.UNACCEPTABLE_ADDRESSES, 4),
        (NotifyType.INVALID_SYNTAX, None),
    ],
)
def test_fresh_error_confirms_a_service_address_unless_it_is_fatal(
    state: ClientState, error: NotifyType, confirmed: int | None
) -> None:
    class FailingClient(Client):
        def answer(self, request: Message) -> bytes:
            return super().answer(msgspec.structs.replace(request, payloads=()), Notify(type=error))

    assert converse(at_service_address(state), FailingClient(state, expects=3)) == confirmed


@pytest.mark.parametrize("echoes", [True, False])
def test_error_is_a_refusal(state: ClientState, redirect: Redirect, *, echoes: bool) -> None:
    """RFC 4555 section 3.5: UNACCEPTABLE_ADDRESSES comes with the cookie or without it."""

    class RefusingClient(Client):
        def answer(self, request: Message) -> bytes:
            kept = request.payloads if echoes else ()
            error = Notify(type=NotifyType.UNACCEPTABLE_ADDRESSES)
            return super().answer(msgspec.structs.replace(request, payloads=(error, *kept)), error)

    client = RefusingClient(state, expects=3)
    assert converse(redirect, client) is None
    assert redirect.refusal == "UNACCEPTABLE_ADDRESSES (40)"
    assert redirect.next_sending() is None
    assert redirect.answered is None
    # Told again, it takes the next request.
    again = Redirect(state, local=TAKER, settings=SETTINGS, entropy=Random(3).randbytes, earlier=redirect)
    (data,) = next(rounds(again))
    assert open_message(data, client.keys).message_id == client.expects


def test_request_tells_where_else_to_look_for_the_gateway(state: ClientState, redirect: Redirect) -> None:
    """RFC 4555 section 3.6: the list takes the place of the dead gateway's."""

    def told(exchange: Redirect) -> list[tuple[int, bytes]]:
        (data,) = next(rounds(exchange))
        request = open_message(data, ike_keys_of(state.ike_sa))
        return [
            (payload.type, payload.data)
            for payload in request.payloads
            if isinstance(payload, Notify)
            and payload.type
            in (
                NotifyType.ADDITIONAL_IP4_ADDRESS,
                NotifyType.ADDITIONAL_IP6_ADDRESS,
                NotifyType.NO_ADDITIONAL_ADDRESSES,
            )
        ]

    further = (IPv4Address("10.0.4.2"), IPv6Address("fd00::2"))
    with_others = Redirect(
        state, local=TAKER, settings=SETTINGS, entropy=Random(2).randbytes, further_addresses=further
    )
    assert told(with_others) == [
        (NotifyType.ADDITIONAL_IP4_ADDRESS, further[0].packed),
        (NotifyType.ADDITIONAL_IP6_ADDRESS, further[1].packed),
    ]
    assert told(redirect) == [(NotifyType.NO_ADDITIONAL_ADDRESSES, b"")]


def test_answers_under_other_keys_and_garbage_are_ignored(state: ClientState, redirect: Redirect) -> None:
    (sent,) = next(rounds(redirect))
    stranger = Client(make_client_state(Random(99)), expects=3)
    forged = stranger.answer(empty_informational(state, is_initiator=True, is_response=True))
    for data in (forged, b"", b"garbage", bytes(28), sent):
        assert not redirect.hear(data)
    assert redirect.answered_message_id is None


def test_redirect_comes_from_the_port_that_the_client_talks_to() -> None:
    own = IPv4Address("10.0.3.2")
    floated = Endpoint(IPv4Address("10.0.1.2"), 33_445)
    plain = Endpoint(IPv4Address("10.0.1.2"), 500)
    assert local_endpoint(floated, own, ike_port=4500).port == 4500
    assert local_endpoint(plain, own, ike_port=4500).port == 500


def test_client_without_mobike_gets_only_the_cookie(state: ClientState) -> None:
    request = open_message(sendings(at_service_address(state))[0], ike_keys_of(state.ike_sa))
    assert [payload.type for payload in request.payloads] == [NotifyType.COOKIE2]
