"""A client that its IKE daemon could not reach when that died answers the next one."""

from __future__ import annotations

import msgspec
import pytest

from gossipsa.core.failover.used_message_ids import RESERVED
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.ikev2.message import peek_header
from gossipsa.ipsec.security_association import ClientState
from tests.core.failover.test_conflict import CLIENT, SPOKE_NS, Owner
from tests.core.failover.test_redirect import Client, empty_informational

SECOND = 10**9


class Restart:
    """Our IKE daemon was started anew, has its client again, and goes on with request `first`."""

    def __init__(self) -> None:
        self.owner = Owner()
        self.windows = self.owner.ike_windows
        self.state = self.owner.owned().record.state
        self.first = self.state.ike_sa.message_id_initiator
        self.windows.restoring(self.owner.case, self.state.ike_sa)

    def asks(self, *, at_ns: int = SPOKE_NS) -> ClientState:
        """The IKE daemon sends the client its first request."""
        responder = self.state.ike_sa.message_id_responder
        asked = self.state.with_message_ids(initiator=self.first + 1, responder=responder)
        self.owner.replicator.change(CLIENT, asked)
        self.windows.changed(self.owner.case, now_ns=at_ns)
        return asked

    def answer(self, message_id: int) -> bytes:
        """What the client says to such a request."""
        request = empty_informational(self.state, is_initiator=False, is_response=False)
        return Client(self.state, expects=message_id).answer(
            msgspec.structs.replace(request, message_id=message_id)
        )

    def sent(self, *, at_ns: int = SPOKE_NS + SECOND) -> list[bytes]:
        self.owner.outbox.effects.clear()
        self.owner.deadlines.tick(now_ns=at_ns)
        return [effect.data for effect in self.owner.outbox.effects if isinstance(effect, SendIke)]


@pytest.fixture
def restart() -> Restart:
    return Restart()


def test_client_that_does_not_answer_gets_a_request_in_place_of_the_lost_one(restart: Restart) -> None:
    restart.asks()
    (data,) = restart.sent()
    client = Client(restart.state, expects=restart.first - 1)
    answer = client.hear(data)
    assert answer is not None
    assert client.expects == restart.first
    restart.owner.used_message_ids.ike_received(
        restart.owner.case, peek_header(answer), answer, now_ns=SPOKE_NS + SECOND
    )
    assert restart.owner.deadlines.next_deadline_ns() is None


def test_client_that_answers_gets_nothing(restart: Restart) -> None:
    restart.asks()
    answer = restart.answer(restart.first)
    restart.windows.hear(restart.owner.case, peek_header(answer), answer, now_ns=SPOKE_NS)
    assert restart.sent() == []


def test_forged_answer_and_answer_to_the_former_ike_daemon_count_for_nothing(restart: Restart) -> None:
    restart.asks()
    genuine = restart.answer(restart.first)
    for answer in (restart.answer(restart.first - 1), genuine[:-1] + bytes([genuine[-1] ^ 1])):
        restart.windows.hear(restart.owner.case, peek_header(answer), answer, now_ns=SPOKE_NS)
    assert len(restart.sent()) == 1


def test_client_is_not_asked_before_the_ike_daemon_asks_it(restart: Restart) -> None:
    restart.windows.changed(restart.owner.case, now_ns=SPOKE_NS)
    assert restart.owner.deadlines.next_deadline_ns() is None


def test_what_the_client_does_meanwhile_gives_it_no_more_time(restart: Restart) -> None:
    restart.asks()
    restart.asks(at_ns=SPOKE_NS + SECOND // 2)
    assert len(restart.sent()) == 1


def test_client_that_left_gets_nothing(restart: Restart) -> None:
    restart.asks()
    restart.owner.cases.disown(restart.owner.case)
    assert restart.sent() == []


@pytest.mark.parametrize("is_answered", [False, True])
def test_message_ids_that_an_adopted_record_lacks_are_made_up_for_if_the_client_waits_for_them(
    restart: Restart, is_answered: bool
) -> None:
    case, left_out = restart.owner.case, restart.first - RESERVED
    case.ike_window = None
    case.installed.found_asking = SentRequest(spis=case.ike_sa.spis, message_id=left_out)
    restart.windows.changed(case, now_ns=SPOKE_NS)
    assert restart.sent() == []
    restart.asks()
    if is_answered:
        answer = restart.answer(restart.first)
        restart.windows.hear(case, peek_header(answer), answer, now_ns=SPOKE_NS)
    sent = [peek_header(data).message_id for data in restart.sent()]
    assert sent == ([] if is_answered else [left_out, left_out + 1])
