"""The repair brings a client and the IKE daemon to the same message ID, and leaves other clients alone."""

from collections.abc import Iterable
from random import Random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gossipsa.core.failover.message_ids.used_message_ids import RESERVED
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.model.effects import ActivateClient, RekeyChild, SendIke
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.message import peek_header
from gossipsa.ikev2.registry import PayloadType
from gossipsa.ipsec.security_association import MESSAGE_ID_MAX
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import CLIENT, RIVAL, SPOKE_NS, Owner
from tests.core.failover.state.test_redirect import Client, empty_informational

SECOND = 10**9
KNOWN = 200

fates = st.lists(st.sampled_from(["arrives", "is lost", "answer is lost"]), max_size=24)
"""Of the first requests, in order; all others arrive."""


class Session:
    """A restored client that is `ahead` of the IKE daemon. Every request is checked against the rules."""

    def __init__(self, *, ahead: int = 0, known: int = KNOWN, fates: Iterable[str] = ()) -> None:
        self.owner = Owner()
        self.context, self.repair, self.sync = (
            self.owner.context,
            self.owner.used_message_ids,
            self.owner.ike_windows,
        )
        self.now_ns = SPOKE_NS
        self.report(known)
        self.state = self.context.record.state
        self.sync.restoring(self.context, self.state.ike_sa)
        self.client = Client(self.state, expects=known + ahead, compares=True)
        self.awaited = known
        """A response with this ID would make the IKE daemon delete the IKE_SA."""
        self.has_traffic = self.accepts_skips = True
        self.sent: dict[int, bytes] = {}
        self.skips: list[int] = []
        self.rekeys = 0
        self._fates = iter(fates)

    def report(self, message_id: int) -> None:
        state = self.context.record.state
        self.owner.replicator.change(
            CLIENT, state.with_message_ids(initiator=message_id, responder=state.ike_sa.message_id_responder)
        )
        self.sync.changed(self.context, now_ns=self.now_ns)

    def ask(self) -> None:
        """The IKE daemon sends a request."""
        self.report(self.awaited + 1)

    def answer(self, message_id: int) -> bytes:
        request = empty_informational(self.state, is_initiator=False, is_response=False)
        return self.client.answer(msgspec.structs.replace(request, message_id=message_id))

    def receive(self, data: bytes) -> None:
        self.repair.ike_received(self.context, peek_header(data), data, now_ns=self.now_ns)

    def deliver(self, data: bytes) -> bytes | None:
        fate = next(self._fates, "arrives")
        answer = self.client.hear(data) if fate != "is lost" else None
        return answer if fate == "arrives" else None

    def run(self, seconds: int) -> None:
        end_ns = self.now_ns + seconds * SECOND
        self._carry_out()
        while (due_ns := self.owner.deadlines.next_deadline_ns()) is not None and due_ns <= end_ns:
            self.now_ns = due_ns
            if self.has_traffic:
                self.context.evidence.heard_ns = due_ns
            self.owner.deadlines.tick(now_ns=due_ns)
            self._carry_out()
        self.now_ns = end_ns

    def _carry_out(self) -> None:
        while self.owner.outbox.effects:
            match self.owner.outbox.effects.pop(0):
                case SendIke(data=data):
                    message_id = peek_header(data).message_id
                    assert message_id < self.awaited
                    assert self.sent.setdefault(message_id, data) == data
                    if (answer := self.deliver(data)) is not None:
                        self.receive(answer)
                case ActivateClient(message_id_initiator=message_id):
                    assert self.awaited < message_id <= MESSAGE_ID_MAX
                    self.skips.append(message_id)
                    if self.accepts_skips:
                        self.awaited = message_id
                    self.repair.skipped(self.context, is_applied=self.accepts_skips, now_ns=self.now_ns)
                case RekeyChild():
                    self.rekeys += 1


@pytest.mark.parametrize("behind", [1, 3, 4, 16, 17, 128])
def test_client_that_is_behind_catches_up_with_the_request_in_flight(behind: int) -> None:
    session = Session(ahead=-behind)
    session.has_traffic = False
    session.ask()
    session.run(1 if behind <= 3 else 11)
    assert (session.client.expects, session.skips) == (KNOWN, [])
    assert session.context.record.first_untaken is None


@settings(max_examples=30, deadline=None)
@given(fates, st.integers(-128, 127))
def test_any_distance_is_repaired_and_the_aborted_rekey_repeated(fates: list[str], ahead: int) -> None:
    session = Session(ahead=ahead, fates=fates)
    session.ask()
    session.run(900)
    assert session.client.expects == session.awaited == session.context.ike_sa.message_id_initiator
    assert session.rekeys == len(session.state.children)
    assert session.owner.deadlines.next_deadline_ns() is None


@given(fates, st.integers(-1, 2))
def test_client_is_led_above_all_that_a_takeover_has_tried(fates: list[str], ahead: int) -> None:
    session = Session(ahead=ahead, fates=fates)
    state = session.state
    redirect = Redirect(
        state, local=state.ike_sa.local, settings=TakeoverSettings(), entropy=Random(4).randbytes
    )
    while redirect.answered is None:
        if (sending := redirect.next_sending()) is None:
            redirect.begin_again()
        for answer in filter(None, map(session.deliver, sending[0] if sending else ())):
            redirect.hear(answer)
    session.awaited, session.has_traffic = redirect.end_message_id, False
    session.report(session.awaited)
    session.repair.taken_over(session.context, redirect, now_ns=session.now_ns)
    session.run(900)
    assert (session.client.expects, session.skips) == (session.awaited, [])


@pytest.mark.parametrize("why", ["not asked", "answers", "fragment", "never shared", "contested", "disowned"])
def test_client_is_left_alone(why: str) -> None:
    session = Session()
    answer = session.answer(KNOWN)
    if why == "never shared":
        session.context.ike_window = None
    if why != "not asked":
        session.ask()
    if why == "answers":
        session.receive(answer)
    elif why == "fragment":
        session.receive(answer[:16] + bytes([PayloadType.SKF]) + answer[17:])
    elif why == "contested":
        session.context.evidence.contest_with(RIVAL, session.now_ns)
    elif why == "disowned":
        session.owner.contexts.disown(session.context)
    session.run(200)
    assert (session.sent, session.skips) == ({}, [])


def test_ike_daemon_can_give_up_a_silent_client() -> None:
    """A skip would end its retransmissions."""
    session = Session(ahead=1)
    session.has_traffic = False
    session.ask()
    session.run(200)
    assert session.skips == []


@pytest.mark.parametrize(("is_blocked", "seconds"), [(True, 4), (False, 29)])
def test_request_is_retransmitted_before_a_leap_aborts_it(is_blocked: bool, seconds: int) -> None:
    session = Session(ahead=1)
    session.context.installed.unusable = frozenset({1} if is_blocked else ())
    session.ask()
    session.run(seconds)
    assert session.skips == []
    session.run(seconds)
    assert len(session.skips) == 1


@pytest.mark.parametrize("known", [KNOWN, MESSAGE_ID_MAX - 20])
def test_leaps_end(known: int) -> None:
    session = Session(ahead=1000, known=known)
    session.ask()
    session.run(200)
    assert session.awaited == min(known + 128, MESSAGE_ID_MAX)
    assert session.context.record.first_untaken == SentRequest(spis=session.owner.spis, message_id=known)


def test_forged_response_and_further_reports_do_not_delay_the_repair() -> None:
    session = Session(ahead=-1)
    session.ask()
    genuine = session.answer(KNOWN)
    session.receive(genuine[:-1] + bytes([genuine[-1] ^ 1]))
    session.now_ns += SECOND // 2
    session.ask()
    assert session.owner.deadlines.next_deadline_ns() == SPOKE_NS + SECOND
    session.run(1)
    assert session.client.expects == KNOWN


def test_reclaim_waits_until_the_ike_daemon_accepts_the_skip() -> None:
    session = Session()
    session.accepts_skips = False
    session.repair.reclaim(session.context, first=0, count=2, was_redirected=True, now_ns=session.now_ns)
    session.run(2)
    assert session.client.expects == session.context.ike_sa.message_id_initiator == KNOWN
    session.accepts_skips = True
    session.run(2)
    assert session.client.expects == session.awaited == KNOWN + 2


def test_unused_reservation_is_offered_again() -> None:
    session = Session(fates=["is lost"] * 99)
    for _ in range(2):
        session.repair.reserve(session.context)
        session.run(0)
    assert session.skips == [KNOWN + RESERVED]


@pytest.mark.parametrize("daemon", ["was not told", "has skipped", "has asked since"])
def test_adopted_gap_is_filled_whatever_the_ike_daemon_knows(daemon: str) -> None:
    session = Session(ahead=-RESERVED)
    session.context.ike_window = None
    session.owner.replicator.note_untaken(CLIENT, session.owner.redirect(KNOWN - RESERVED))
    session.repair.recover(session.context, now_ns=session.now_ns)
    if daemon == "was not told":
        session.awaited -= RESERVED
    elif daemon == "has asked since":
        session.ask()
    session.run(1)
    assert session.client.expects == session.awaited


def test_many_silent_clients_are_served_in_turn() -> None:
    owner, reached = Owner(), []
    for number in range(2, 152):
        state = make_client_state(Random(number), message_id_initiator=2)
        context = owner.contexts.create(ClientId(bytes([number]) * 16), state)
        context.watch_message_ids()
        owner.ike_windows.asks(context, now_ns=0)
    for end_ns in (2 * SECOND, 3 * SECOND):
        while (due_ns := owner.deadlines.next_deadline_ns()) < end_ns:
            owner.deadlines.tick(now_ns=due_ns)
        reached.append(len({each.data[:8] for each in owner.outbox.effects if isinstance(each, SendIke)}))
    assert reached == [100, 150]
