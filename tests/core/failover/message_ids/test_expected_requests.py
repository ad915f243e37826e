"""A client whose IKE daemon waits for an earlier request than it sends."""

from random import Random

import msgspec
import pytest

from gossipsa.core.model.effects import Effect, ExpectRequest, RekeyChild
from gossipsa.core.replication.replicator import CREATOR_CEILING
from gossipsa.ikev2.message import Message, peek_header, seal_message
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSa
from tests.core.failover.ownership.test_conflict import CLIENT, Owner

EXPECTED = 4


def with_expected(state: ClientState, message_id: int) -> ClientState:
    ike_sa = msgspec.structs.replace(state.ike_sa, message_id_responder=message_id)
    return msgspec.structs.replace(state, ike_sas=(*state.ike_sas[:-1], ike_sa))


def request(ike_sa: IkeSa, message_id: int, *, is_response: bool = False) -> bytes:
    """An empty INFORMATIONAL of the client, always the same bytes."""
    message = Message(
        spi_i=ike_sa.spis.initiator,
        spi_r=ike_sa.spis.responder,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=not ike_sa.we_initiated,
        is_response=is_response,
        message_id=message_id,
        payloads=(),
    )
    return seal_message(message, ike_keys_of(ike_sa), iv=Random(message_id).randbytes(8))


class Standby:
    """Has taken a client over by a record that waits for request EXPECTED."""

    def __init__(self) -> None:
        owner = Owner()
        self.outbox, self.replicator = owner.outbox, owner.replicator
        self.state = with_expected(owner.owned().record.state, EXPECTED)
        self.replicator.change(CLIENT, self.state)
        self.contexts, self.context = owner.contexts, owner.context
        self.windows, self.deadlines = owner.ike_windows, owner.deadlines
        self.repair = owner.used_message_ids
        self.windows.restoring(self.context, self.state.ike_sa)
        self.windows.has(self.context, now_ns=0)
        self.now_ns = 10**9

    def hear(self, *messages: bytes) -> None:
        for message in messages:
            self.repair.ike_received(self.context, peek_header(message), message, now_ns=self.now_ns)
            self.windows.hear(self.context, peek_header(message), message, now_ns=self.now_ns)

    def told(self, *, after_ns: int = 250_000_000) -> list[Effect]:
        """What the IKE daemon is told some time later, reports left out."""
        self.outbox.effects.clear()
        self.now_ns += after_ns
        self.deadlines.tick(now_ns=self.now_ns)
        self.windows.finish(now_ns=self.now_ns)
        return [effect for effect in self.outbox.effects if isinstance(effect, ExpectRequest)]


@pytest.fixture
def standby() -> Standby:
    return Standby()


def test_request_that_the_ike_daemon_does_not_take_is_expected(standby: Standby) -> None:
    standby.hear(request(standby.state.ike_sa, EXPECTED + 2))
    assert standby.told(after_ns=0) == []
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 2)]
    assert standby.told() == []


def test_request_that_comes_again_is_told_again(standby: Standby) -> None:
    """It may have crossed the first word to the IKE daemon."""
    ahead = request(standby.state.ike_sa, EXPECTED + 2)
    standby.hear(ahead, ahead)
    assert len(standby.told()) == 1
    standby.hear(ahead)
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 2)]


def test_request_that_the_ike_daemon_has_taken_meanwhile_is_its_own_affair(standby: Standby) -> None:
    standby.hear(request(standby.state.ike_sa, EXPECTED + 1))
    standby.replicator.change(CLIENT, with_expected(standby.state, EXPECTED + 2))
    assert standby.told() == []


def test_request_whose_answer_was_lost_with_the_former_gateway_is_taken_once_more(standby: Standby) -> None:
    standby.hear(request(standby.state.ike_sa, EXPECTED - 1))
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED - 1, is_repeated=True)]
    standby.replicator.change(CLIENT, with_expected(standby.state, EXPECTED - 1))
    standby.hear(request(standby.state.ike_sa, EXPECTED - 1))
    assert standby.told() == []


@pytest.mark.parametrize("message_id", [EXPECTED - 2, EXPECTED])
def test_request_that_was_answered_long_ago_or_is_waited_for_is_the_ike_daemons_affair(
    standby: Standby, message_id: int
) -> None:
    standby.hear(*[request(standby.state.ike_sa, message_id)] * 3)
    assert standby.told() == []


def test_ike_daemon_that_waits_for_an_answer_is_told_later(standby: Standby) -> None:
    """charon would ask anew under the same message ID, and take the old answer for the new one."""
    asking = standby.state.with_message_ids(initiator=4, responder=EXPECTED)
    standby.replicator.change(CLIENT, asking)
    standby.windows.changed(standby.context, now_ns=standby.now_ns)
    standby.hear(request(standby.state.ike_sa, EXPECTED + 1))
    assert standby.told() == []
    standby.hear(request(standby.state.ike_sa, 3, is_response=True))
    assert standby.told(after_ns=150_000_000) == []
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 1)]


def test_ike_daemon_that_is_about_to_ask_is_told_later(standby: Standby) -> None:
    standby.hear(request(standby.state.ike_sa, EXPECTED + 1))
    standby.now_ns += 150_000_000
    standby.windows.asks(standby.context, now_ns=standby.now_ns)
    assert standby.told(after_ns=100_000_000) == []
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 1)]


def test_response_says_nothing_of_requests(standby: Standby) -> None:
    standby.hear(*[request(standby.state.ike_sa, EXPECTED + 1, is_response=True)] * 3)
    assert standby.told() == []


def test_forged_request_changes_nothing(standby: Standby) -> None:
    genuine = request(standby.state.ike_sa, EXPECTED + 1)
    forged = genuine[:-1] + bytes([genuine[-1] ^ 1])
    standby.hear(forged, forged)
    assert standby.told() == []
    standby.hear(genuine, forged)
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 1)]


def test_client_whose_requests_were_taken_may_be_ahead_later(standby: Standby) -> None:
    """A gateway that stood still finds a request that waited for it, and answers."""
    standby.replicator.change(CLIENT, with_expected(standby.state, EXPECTED + 1))
    standby.windows.changed(standby.context, now_ns=standby.now_ns)
    standby.hear(request(standby.state.ike_sa, EXPECTED + 2))
    assert standby.told() == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 2)]


def test_client_that_the_ike_daemon_has_by_itself_may_be_ahead(standby: Standby) -> None:
    """Another gateway, that took ours for dead, had it for a moment and answered it."""
    standby.context.ike_window = None
    standby.hear(request(standby.state.ike_sa, EXPECTED + 1))
    assert standby.told() == []
    assert standby.told(after_ns=10**9) == [ExpectRequest(client=CLIENT, message_id=EXPECTED + 1)]


def test_answer_that_the_ike_daemon_gave_is_repeated_by_it(standby: Standby) -> None:
    standby.replicator.change(CLIENT, with_expected(standby.state, EXPECTED + 1))
    standby.windows.changed(standby.context, now_ns=standby.now_ns)
    standby.hear(request(standby.state.ike_sa, EXPECTED))
    assert standby.told() == []


def test_client_that_went_elsewhere_is_nobody_to_wait_for(standby: Standby) -> None:
    standby.hear(*[request(standby.state.ike_sa, EXPECTED + 1)] * 3)
    standby.contexts.disown(standby.context)
    assert standby.told() == []


def test_ike_daemon_that_was_told_replaces_the_keys_that_others_had(standby: Standby) -> None:
    """charon puts off what it is asking when it is told a message ID."""
    owned = standby.replicator.get(CLIENT)
    assert owned is not None
    keys = tuple(msgspec.structs.replace(key, ceiling=CREATOR_CEILING + 1) for key in owned.record.keys)
    owned.record = msgspec.structs.replace(owned.record, keys=keys)
    standby.hear(request(standby.state.ike_sa, EXPECTED + 1))
    assert standby.told() != []
    standby.replicator.change(CLIENT, with_expected(standby.state, EXPECTED + 2))
    standby.windows.changed(standby.context, now_ns=standby.now_ns)
    assert [each.outbound_spi for each in standby.outbox.effects if isinstance(each, RekeyChild)] == [
        key.outbound_spi for key in keys
    ]


@pytest.mark.parametrize("order", ["request skip report", "request report skip", "skip request report"])
def test_response_that_a_skip_has_erased_is_made_again(standby, order):
    """The answer to a skip can overtake the IKE daemon's report of a response from before that skip."""
    context, liveness_check = standby.context, request(standby.state.ike_sa, EXPECTED)
    standby.repair.confirm(context, now_ns=standby.now_ns)
    for step in order.split():
        if step == "request":
            standby.hear(liveness_check)
        elif step == "skip":
            standby.repair.skipped(context, is_applied=True, now_ns=standby.now_ns)
            standby.windows.has(context, now_ns=0)
        else:
            standby.replicator.change(CLIENT, with_expected(context.record.state, EXPECTED + 1))
            standby.windows.changed(context, now_ns=standby.now_ns)
    standby.hear(liveness_check)
    is_erased = not order.startswith("skip")
    assert (context.has_question, context.window.is_erased) == (is_erased, is_erased)
