"""The owner's side of a planned move: it serves until the target is answered, and asks when nobody knows."""

from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest

from gossipsa.core.failover.ends.delete_requests import DeleteRequests
from gossipsa.core.failover.ends.ended_sessions import EndedSessions
from gossipsa.core.failover.keys.lane_sharing import LaneSharing
from gossipsa.core.failover.ownership.conflict import PATIENCE_NS
from gossipsa.core.failover.recovery.departures import Departures
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.switchover.freezes import Readiness
from gossipsa.core.failover.switchover.reclaim import Reclaim
from gossipsa.core.failover.switchover.switchovers import Switchovers
from gossipsa.core.failover.takeover.installing import message_ids_for
from gossipsa.core.model.effects import ActivateClient, RemoveClient, SendIke
from gossipsa.core.model.failover_messages import (
    AnswerOffers,
    CloseWindows,
    Offer,
    OfferAnswer,
    OfferClients,
    OfferOutcome,
)
from gossipsa.core.model.replication_messages import AcknowledgeRecords, CounterUpdate, RecordVersion
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.timers import earliest
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch, GatewayInstance, GatewayName
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.message import peek_header
from gossipsa.ipsec.security_association import SaCounters
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import CLIENT, ME, OTHER, SPOKE_NS, AllLive, Owner
from tests.core.failover.state.test_redirect import Client

TARGET = GatewayInstance(OTHER, BootId(bytes([9]) * 16))
SETTINGS = TakeoverSettings()
SECOND = 10**9


class Frozen:
    """In place of `Freezes`: the client is frozen at once, so no message IDs are reserved."""

    def client(self, context: ClientContext, *, now_ns: int) -> Readiness:
        return Readiness.FROZEN

    def ends_ns(self, context: ClientContext) -> None:
        return None


class Unfrozen(Frozen):
    """The host cannot freeze the client."""

    def client(self, context: ClientContext, *, now_ns: int) -> Readiness:
        return Readiness.UNFROZEN


class Move:
    """One client on its way to TARGET, which has its record, seen from its owner."""

    freezes: Frozen = Frozen()

    def __init__(self, peers: AllLive | None = None) -> None:
        self.owner = Owner()
        self.outbox = self.owner.outbox
        self.raised: list[Epoch] = []
        self.now_ns = SPOKE_NS
        self.context = self.owner.context
        shared = msgspec.structs.replace(self.owner.shared, peers=peers or AllLive())
        parts = {"conflicts": self.owner.conflicts, "used_message_ids": self.owner.used_message_ids}
        self.reclaim = Reclaim(shared, ceilings=self, **parts)
        departures = Departures(shared, takeovers=None, lanes=LaneSharing(shared, rekeys=self.owner.rekeys))
        ends = EndedSessions(
            shared, takeovers=None, conflicts=self.owner.conflicts, delete_requests=DeleteRequests(shared)
        )
        self.switchovers = Switchovers(
            shared,
            removals=self.owner.removals,
            reclaim=self.reclaim,
            freezes=self.freezes,
            departures=departures,
            ended_sessions=ends,
            **parts,
        )
        self.replicator = self.owner.replicator
        self.replicator.place(((TARGET,),) * SHARD_COUNT, alive=(TARGET,))
        self.acknowledge()
        self.activations = 0
        self.switchovers.begin(CLIENT, TARGET, now_ns=self.now_ns)
        self.switchovers.finish(now_ns=self.now_ns)
        self.began = tuple(self.outbox.effects)
        self.outbox.effects.clear()

    def acknowledge(self) -> None:
        self.replicator.tick()
        self.replicator.flush(now_ns=self.now_ns)
        version = RecordVersion.of(self.owner.owned().record)
        self.replicator.hear_acknowledgement(TARGET, AcknowledgeRecords(versions=(version,)), now_ns=0)

    def go_above_target(self, context: ClientContext, *, now_ns: int) -> None:
        """In place of `RaisedCeilings`."""
        assert now_ns == self.now_ns
        self.raised.append(context.record.epoch)

    @property
    def is_moving(self) -> bool:
        return self.context.in_move is not None

    def sent(self) -> list[object]:
        self.switchovers.finish(now_ns=self.now_ns)
        self.owner.shared.notices.send()
        messages, self.outbox.messages = self.outbox.messages, []
        assert {to for to, _ in messages} <= {OTHER}
        return [message for _, message in messages]

    def hear(
        self,
        outcome: OfferOutcome,
        *,
        sender: GatewayInstance = TARGET,
        message_id: int = 0,
        remote: Endpoint | None = None,
    ) -> None:
        answer = OfferAnswer(
            client=CLIENT,
            epoch=Epoch(1, ME.boot),
            outcome=outcome,
            next_message_id=message_id,
            remote=remote,
        )
        self.switchovers.hear_answers(sender, AnswerOffers(answers=(answer,)), now_ns=self.now_ns)

    def taken(self, rival: Rival | None = None) -> bool:
        rival = rival or Rival(OTHER, Epoch(2, TARGET.boot))
        return self.owner.conflicts.meet(self.context, rival, now_ns=self.now_ns)

    def next_deadline_ns(self) -> int | None:
        return earliest(
            self.owner.deadlines.next_deadline_ns(), self.reclaim.next_deadline_ns(now_ns=self.now_ns)
        )

    def tick(self) -> None:
        self.owner.deadlines.tick(now_ns=self.now_ns)
        self.reclaim.tick(now_ns=self.now_ns)

    def pass_time(self) -> None:
        self.redirects()
        due_ns = self.next_deadline_ns()
        assert due_ns is not None
        self.now_ns = due_ns
        self.tick()

    def receive(self, answer: bytes) -> None:
        used = self.owner.used_message_ids
        assert not used.ike_received(self.context, peek_header(answer), answer, now_ns=self.now_ns)
        self.reclaim.ike_received(self.context, answer, now_ns=self.now_ns)

    def removals(self) -> list[RemoveClient]:
        return [effect for effect in self.outbox.effects if isinstance(effect, RemoveClient)]

    def redirects(self) -> list[bytes]:
        """What the client was sent, with our IKE daemon above all of it."""
        activations = [effect for effect in self.outbox.effects if isinstance(effect, ActivateClient)]
        if len(activations) > self.activations:
            self.activations = len(activations)
            since = self.outbox.effects[self.outbox.effects.index(activations[-1]) :]
            assert not any(isinstance(effect, SendIke) for effect in since)
            self.owner.used_message_ids.skipped(self.context, is_applied=True, now_ns=self.now_ns)
        sent = [effect.data for effect in self.outbox.effects if isinstance(effect, SendIke)]
        assert not sent or activations[-1].message_id_initiator > max(
            decode_header(data).message_id for data in sent
        )
        return sent


@pytest.fixture
def move() -> Move:
    return Move()


def test_an_offer_is_repeated_until_it_is_answered(move: Move) -> None:
    offer = OfferClients(offers=(Offer(client=CLIENT, epoch=Epoch(1, ME.boot), sequence=2),))
    assert move.sent() == [offer]
    move.pass_time()
    assert move.sent() == [offer]
    move.hear(OfferOutcome.ACCEPTED)
    move.pass_time()
    assert move.sent() == []


def test_the_owner_changes_nothing_until_the_target_owns_the_client(move: Move) -> None:
    move.hear(OfferOutcome.ACCEPTED)
    assert move.outbox.effects == []
    assert CLIENT in move.owner.replicator


def test_a_client_that_was_taken_is_removed_and_its_last_numbers_are_told(move: Move) -> None:
    record = move.owner.owned().record
    move.sent()
    move.hear(OfferOutcome.ACCEPTED)
    assert move.taken()
    move.hear(OfferOutcome.SERVING)
    assert CLIENT not in move.owner.replicator
    assert move.removals() == [RemoveClient(client=CLIENT, epoch=record.epoch, state=record.state)]
    (child,) = record.state.children
    counters = (
        SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=5, received=99),
    )
    move.owner.removals.removed(CLIENT, counters)
    update = CounterUpdate(client=CLIENT, epoch=Epoch(2, TARGET.boot), counters=counters)
    assert move.sent() == [CloseWindows(updates=(update,))]
    move.owner.removals.removed(CLIENT, counters)
    assert move.sent() == []


def test_the_owners_sas_stay_until_the_target_serves(move: Move) -> None:
    """Found with strongSwan: what the server sent until the target's route and policies stood was lost."""
    move.hear(OfferOutcome.ACCEPTED)
    assert move.taken()
    assert move.removals() == []
    assert move.context.is_leaving
    assert len(move.switchovers) == 1
    move.hear(OfferOutcome.SERVING)
    assert len(move.removals()) == 1
    assert len(move.switchovers) == 1
    move.owner.removals.removed(CLIENT, ())
    assert len(move.switchovers) == 0


def test_a_target_that_serves_before_it_says_that_it_owns_the_client_is_not_awaited(move: Move) -> None:
    """It owns up when there are copies, and may serve for long by then."""
    move.hear(OfferOutcome.ACCEPTED)
    move.hear(OfferOutcome.SERVING)
    assert move.removals() == []
    assert CLIENT in move.owner.replicator
    assert move.taken()
    assert len(move.removals()) == 1
    move.owner.removals.removed(CLIENT, ())
    assert len(move.switchovers) == 0


def test_a_target_that_never_says_that_it_serves_is_not_awaited_for_long(move: Move) -> None:
    assert move.taken()
    began_ns = move.now_ns
    move.pass_time()
    assert len(move.removals()) == 1
    assert move.now_ns - began_ns <= 2 * SECOND
    assert move.next_deadline_ns() is None


def test_a_client_whose_target_dies_while_it_leaves_is_removed_at_once(move: Move) -> None:
    """We may have to take it over next: our old SAs must not be in the way."""
    assert move.taken()
    move.switchovers.gateway_lost(OTHER, now_ns=move.now_ns)
    assert len(move.removals()) == 1


def test_a_target_that_owns_the_client_before_its_answer_came_is_believed(move: Move) -> None:
    assert move.taken()


@pytest.mark.parametrize(
    "rival",
    [
        Rival(GatewayName("third"), Epoch(2, TARGET.boot)),
        Rival(OTHER, Epoch(2, BootId(bytes([8]) * 16))),
    ],
)
def test_nobody_else_has_the_consent(move: Move, rival: Rival) -> None:
    assert not move.taken(rival)
    assert CLIENT in move.owner.replicator


def test_a_refusal_leaves_everything_as_it_was(move: Move) -> None:
    move.hear(OfferOutcome.REFUSED)
    assert move.redirects() == []
    assert len(move.switchovers) == 0
    assert not move.switchovers.may_try(CLIENT, now_ns=move.now_ns)
    assert move.switchovers.may_try(CLIENT, now_ns=move.now_ns + SETTINGS.hold_retry_ns)


def test_an_answer_of_another_boot_counts_for_nothing(move: Move) -> None:
    move.hear(OfferOutcome.REFUSED, sender=GatewayInstance(OTHER, BootId(bytes([8]) * 16)))
    assert len(move.switchovers) == 1


@pytest.mark.parametrize("used_up", [-1, 0, 1, 2, 3])
def test_a_client_whose_target_died_is_told_to_stay_whatever_message_id_it_expects(
    move: Move, used_up: int
) -> None:
    state = move.owner.owned().record.state
    known = state.ike_sa.message_id_initiator
    # Below zero: the last request of the IKE daemon has not arrived yet.
    client = Client(state, expects=known + min(used_up, 0))
    for message_id in range(known, known + used_up):
        by_target = Redirect(
            state,
            local=state.ike_sa.local,
            settings=SETTINGS,
            entropy=Random(message_id).randbytes,
            message_ids=(message_id,),
        ).next_sending()
        assert by_target is not None
        assert client.hear(by_target[0][0]) is not None
    move.hear(OfferOutcome.ACCEPTED)
    move.switchovers.gateway_lost(OTHER, now_ns=move.now_ns)
    seen = 0
    while move.is_moving:
        for data in move.redirects()[seen:]:
            seen += 1
            answer = client.hear(data)
            if answer is not None:
                move.receive(answer)
        if move.is_moving:
            move.pass_time()
    owned = move.owner.owned()
    assert owned.record.epoch > Epoch(2, TARGET.boot)
    assert move.raised == [owned.record.epoch]
    used = move.owner.used_message_ids
    for data in move.redirects()[seen:]:
        answer = client.hear(data)
        if answer is not None:
            used.ike_received(move.context, peek_header(answer), answer, now_ns=move.now_ns)
    assert client.expects == owned.record.state.ike_sa.message_id_initiator
    assert move.next_deadline_ns() is None
    assert move.now_ns - SPOKE_NS < 6 * SECOND


def test_reclaim_reaches_the_message_id_that_the_target_reports(move: Move) -> None:
    state = move.owner.owned().record.state
    expected = state.ike_sa.message_id_initiator + 20
    client = Client(state, expects=expected)
    move.hear(OfferOutcome.GAVE_UP, message_id=expected)
    answer = next(filter(None, map(client.hear, move.redirects())))
    move.reclaim.ike_received(move.context, answer, now_ns=move.now_ns)
    assert "client-kept" in move.owner.reported()


def test_a_client_that_is_not_heard_is_taken_to_have_obeyed_the_target(move: Move) -> None:
    state = move.owner.owned().record.state
    client = Client(state, expects=state.ike_sa.message_id_initiator + 1)
    move.now_ns += 2 * SECOND
    move.hear(OfferOutcome.GAVE_UP)
    assert any(map(client.hear, move.redirects()))


def test_a_client_that_answers_nobody_stays_and_is_not_tried_again_at_once(move: Move) -> None:
    move.hear(OfferOutcome.GAVE_UP)
    while move.is_moving:
        move.pass_time()
    assert CLIENT in move.owner.replicator
    # Three IDs below the record's, five for the reclaim, and one leap of eight.
    assert len(set(move.redirects())) == 16
    assert not move.switchovers.may_try(CLIENT, now_ns=move.now_ns)


def test_a_client_that_was_called_back_in_vain_is_called_again_as_before(move: Move) -> None:
    state = move.owner.owned().record.state
    client = Client(state, expects=state.ike_sa.message_id_initiator)
    move.hear(OfferOutcome.GAVE_UP)
    while move.is_moving:
        move.pass_time()
    unheard = move.redirects()
    move.acknowledge()
    move.switchovers.begin(CLIENT, TARGET, now_ns=move.now_ns)
    move.switchovers.finish(now_ns=move.now_ns)
    move.hear(OfferOutcome.GAVE_UP)
    heard = 0
    while move.is_moving:
        move.pass_time()
        for data in move.redirects()[len(unheard) + heard :]:
            heard += 1
            if (answer := client.hear(data)) is not None:
                assert data in unheard
                move.reclaim.ike_received(move.context, answer, now_ns=move.now_ns)
    assert move.owner.owned().record.epoch.counter > 1


def test_only_what_has_not_begun_can_be_cancelled(move: Move) -> None:
    move.switchovers.cancel_waiting(now_ns=move.now_ns)
    assert move.is_moving
    waiting = Move()
    waiting.hear(OfferOutcome.REFUSED)
    waiting.switchovers.begin(CLIENT, TARGET, now_ns=waiting.now_ns)
    waiting.switchovers.cancel_waiting(now_ns=waiting.now_ns)
    assert not waiting.is_moving


def test_a_client_that_is_deleted_meanwhile_is_forgotten(move: Move) -> None:
    move.owner.contexts.disown(move.context)
    assert len(move.switchovers) == 0
    assert move.next_deadline_ns() is None
    move.hear(OfferOutcome.GAVE_UP)
    move.pass_time()
    assert move.next_deadline_ns() is None
    assert move.redirects() == []


def test_a_client_is_called_back_once_the_taker_that_called_it_is_lost() -> None:
    stays = Move()
    stays.hear(OfferOutcome.REFUSED)
    stays.hear(OfferOutcome.REDIRECTED, message_id=7)
    assert stays.next_deadline_ns() is None
    stays.now_ns += SETTINGS.hold_retry_ns
    stays.switchovers.gateway_lost(GatewayName("third"), now_ns=stays.now_ns)
    assert stays.next_deadline_ns() is None
    stays.switchovers.gateway_lost(OTHER, now_ns=stays.now_ns)
    stays.pass_time()
    client = Client(stays.owner.owned().record.state, expects=7)
    assert any(client.hear(data) is not None for data in redirects_until_kept(stays))


@pytest.mark.parametrize("is_redirected", [False, True])
def test_a_client_is_called_back_where_another_gateway_hears_it(*, is_redirected: bool) -> None:
    """That may be known only after the taker has left the client to us, or while we call it."""
    roamed = Move()
    elsewhere = Endpoint(IPv4Address("172.16.5.6"), 33_445)
    roamed.hear(OfferOutcome.REFUSED)
    roamed.now_ns += SETTINGS.hold_retry_ns
    roamed.hear(OfferOutcome.GAVE_UP)
    if is_redirected:
        roamed.pass_time()
    roamed.hear(OfferOutcome.GAVE_UP, remote=elsewhere)
    if not is_redirected:
        roamed.pass_time()
    roamed.redirects()
    roamed.outbox.effects.clear()
    roamed.pass_time()
    sent = [effect.destination for effect in roamed.outbox.effects if isinstance(effect, SendIke)]
    assert set(sent) == {elsewhere}


@pytest.mark.parametrize("was_sent", [False, True])
def test_a_client_that_asked_several_gateways_for_its_own_is_not_called_back(*, was_sent: bool) -> None:
    """It changed its network, and knows the replicas' addresses as well: we answered, and hear it."""
    roamed = Move()
    roamed.hear(OfferOutcome.REFUSED)
    roamed.now_ns += SETTINGS.hold_retry_ns
    roamed.owner.conflicts.hear(roamed.context, now_ns=roamed.now_ns)
    roamed.now_ns += SECOND // 10
    if was_sent:
        roamed.hear(OfferOutcome.GAVE_UP)
    roamed.hear(OfferOutcome.GAVE_UP, remote=Endpoint(IPv4Address("172.16.5.6"), 4500))
    due_ns = roamed.next_deadline_ns()
    assert due_ns is not None
    # One that was told to come, and is heard there, is not waited for.
    assert (due_ns <= roamed.now_ns) == was_sent
    # The core does that first: what was heard meanwhile still counts afterwards.
    roamed.owner.deadlines.tick(now_ns=due_ns)
    roamed.pass_time()
    assert (roamed.is_moving) == was_sent


class OneLives(AllLive):
    """TARGET, in one boot."""

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        return TARGET if name == OTHER else None


def asked_for_a_rival(peers: AllLive | None = None) -> Move:
    move = Move(peers or OneLives())
    move.hear(OfferOutcome.REFUSED)
    move.reclaim.ask(move.context, Rival(OTHER, Epoch(5, TARGET.boot)), now_ns=move.now_ns)
    return move


def test_a_client_that_does_not_answer_is_left_to_the_rival() -> None:
    asked = asked_for_a_rival()
    redirects_until_kept(asked)
    assert CLIENT not in asked.owner.replicator
    assert asked.now_ns - SPOKE_NS < 4 * SECOND


def test_a_client_that_is_being_called_back_is_left_to_a_rival_that_turns_up_meanwhile() -> None:
    move = Move(OneLives())
    move.hear(OfferOutcome.GAVE_UP)
    move.reclaim.ask(move.context, Rival(OTHER, Epoch(5, TARGET.boot)), now_ns=move.now_ns)
    redirects_until_kept(move)
    assert CLIENT not in move.owner.replicator
    assert move.now_ns - SPOKE_NS < 4 * SECOND


def test_a_client_is_not_left_to_a_rival_that_began_anew() -> None:
    asked = asked_for_a_rival(AllLive())
    redirects_until_kept(asked)
    assert CLIENT in asked.owner.replicator


def test_a_client_that_answers_stays_and_the_rival_hears_of_it() -> None:
    asked = asked_for_a_rival()
    client = Client(asked.context.record.state, expects=asked.context.ike_sa.message_id_initiator)
    answer = next(filter(None, map(client.hear, asked.redirects())))
    asked.reclaim.ike_received(asked.context, answer, now_ns=asked.now_ns)
    assert asked.owner.owned().record.epoch.counter == 6


def test_a_client_that_the_rival_leaves_to_us_stays_though_it_does_not_answer() -> None:
    asked = asked_for_a_rival()
    asked.hear(OfferOutcome.GAVE_UP)
    redirects_until_kept(asked)
    assert CLIENT in asked.owner.replicator


def test_a_rival_that_is_met_again_while_the_client_is_asked_can_still_leave_it_to_us() -> None:
    asked = asked_for_a_rival()
    asked.now_ns += 3 * SECOND
    asked.reclaim.ask(asked.context, Rival(OTHER, Epoch(5, TARGET.boot)), now_ns=asked.now_ns)
    assert asked.context.evidence.to_ask is None
    asked.hear(OfferOutcome.GAVE_UP)
    redirects_until_kept(asked)
    assert CLIENT in asked.owner.replicator


CONNECTED_ANEW = Rival(
    OTHER,
    Epoch(2, TARGET.boot),
    connection=RecordVersion(client=ClientId(bytes([1]) * 16), epoch=Epoch(1, TARGET.boot), sequence=1),
)


def test_a_target_to_which_the_client_connected_anew_has_not_taken_what_it_was_offered(move: Move) -> None:
    move.hear(OfferOutcome.ACCEPTED)
    assert not move.taken(CONNECTED_ANEW)
    assert CLIENT in move.owner.replicator


def test_a_client_with_another_owner_is_asked_only_when_its_target_has_given_it_up() -> None:
    move = Move(OneLives())
    move.hear(OfferOutcome.ACCEPTED)
    move.reclaim.ask(move.context, CONNECTED_ANEW, now_ns=move.now_ns)
    assert move.redirects() == []
    move.hear(OfferOutcome.GAVE_UP)
    assert move.redirects() != []


def test_a_rival_that_was_the_target_too_can_leave_the_client_to_us() -> None:
    move = Move(OneLives())
    move.hear(OfferOutcome.GAVE_UP)
    move.reclaim.ask(move.context, CONNECTED_ANEW, now_ns=move.now_ns)
    move.hear(OfferOutcome.GAVE_UP)
    redirects_until_kept(move)
    assert CLIENT in move.owner.replicator


def redirects_until_kept(move: Move) -> list[bytes]:
    while move.is_moving:
        move.pass_time()
    return move.redirects()


def test_a_client_that_is_heard_after_its_taker_was_lost_is_left_alone() -> None:
    stays = Move()
    stays.hear(OfferOutcome.REFUSED)
    stays.hear(OfferOutcome.REDIRECTED)
    stays.now_ns += SETTINGS.hold_retry_ns
    stays.switchovers.gateway_lost(OTHER, now_ns=stays.now_ns)
    for reading in (1, 2):
        stays.owner.conflicts.hear(stays.context, now_ns=stays.now_ns + reading * SECOND)
    stays.pass_time()
    assert stays.redirects() == []


def test_a_client_that_has_yet_to_decide_between_two_owners_is_not_called_back() -> None:
    contested = Move()
    contested.hear(OfferOutcome.REFUSED)
    contested.hear(OfferOutcome.REDIRECTED)
    contested.switchovers.gateway_lost(OTHER, now_ns=contested.now_ns)
    assert not contested.owner.meet(contested.now_ns + SECOND)
    contested.now_ns += PATIENCE_NS
    contested.tick()
    assert contested.redirects() == []
    contested.owner.conflicts.rival_yielded(CLIENT, OTHER, now_ns=SPOKE_NS)
    contested.pass_time()
    assert contested.redirects() != []


def test_a_client_that_has_just_answered_is_neither_moved_nor_called_back_before_it_is_served() -> None:
    """Our IKE daemon is yet to hear of the message IDs by which it came."""
    move = Move()
    move.hear(OfferOutcome.REFUSED)
    contexts, attempt = move.owner.contexts, TakeoverAttempt.of(move.context.record)
    contexts.begin_takeover(CLIENT, attempt, now_ns=move.now_ns)
    for event in (Event.OWNER_CONSENTED, Event.SLOT_FREE, Event.INSTALLED, Event.ANSWERED):
        contexts.fire(move.context, event, now_ns=move.now_ns)
    assert not move.switchovers.begin(CLIENT, TARGET, now_ns=move.now_ns)
    move.hear(OfferOutcome.GAVE_UP)
    move.pass_time()
    assert (move.context.state, move.redirects()) == (State.ACTIVATING, [])
    contexts.fire(move.context, Event.ACTIVATED, now_ns=move.now_ns)
    served_ns = move.now_ns
    move.pass_time()
    assert move.redirects() != []
    assert move.now_ns - served_ns < SECOND // 10


class ReservingMove(Move):
    """The client is not frozen. The next request of our IKE daemon has message ID 3."""

    freezes = Unfrozen()

    def offers(self) -> list[object]:
        self.now_ns = self.next_deadline_ns() or self.now_ns
        self.tick()
        return [message for message in self.sent() if isinstance(message, OfferClients)]


def test_target_calls_when_our_ike_daemon_is_above_what_it_uses() -> None:
    """charon gives an IKE_SA up if it gets an answer with the message ID that it is about to use: so it did
    when a client answered the target without moving."""
    move = ReservingMove()
    (activation,) = (each for each in move.began if isinstance(each, ActivateClient))
    assert activation.message_id_initiator == 5
    move.acknowledge()
    assert move.offers() == []
    move.owner.used_message_ids.skipped(move.context, is_applied=True, now_ns=move.now_ns)
    move.acknowledge()
    record = move.owner.owned().record
    assert move.offers() == [
        OfferClients(offers=(Offer(client=CLIENT, epoch=record.epoch, sequence=record.sequence),))
    ]
    assert message_ids_for(record, is_living=True) == (3, 4)


def test_target_is_offered_no_client_before_it_knows_what_is_left_to_it() -> None:
    move = ReservingMove()
    move.owner.used_message_ids.skipped(move.context, is_applied=True, now_ns=move.now_ns)
    assert move.offers() == []
    move.acknowledge()
    assert len(move.offers()) == 1


@pytest.mark.parametrize(
    ("outcome", "taken"),
    [
        (OfferOutcome.REFUSED, 0),
        (OfferOutcome.GAVE_UP, 0),
        (OfferOutcome.GAVE_UP, 1),
        (OfferOutcome.GAVE_UP, 2),
    ],
)
def test_client_that_stays_gets_over_what_was_left_to_the_target(outcome: OfferOutcome, taken: int) -> None:
    move = ReservingMove()
    move.owner.used_message_ids.skipped(move.context, is_applied=True, now_ns=move.now_ns)
    move.acknowledge()
    move.offers()
    client = Client(move.owner.owned().record.state, expects=3 + taken)
    used = move.owner.used_message_ids
    move.hear(outcome)
    seen = 0
    while move.is_moving or move.next_deadline_ns() is not None:
        move.owner.used_message_ids.skipped(move.context, is_applied=True, now_ns=move.now_ns)
        sent = [each.data for each in move.outbox.effects if isinstance(each, SendIke)][seen:]
        seen += len(sent)
        for answer in filter(None, map(client.hear, sent)):
            header = peek_header(answer)
            late = used.ike_received(move.context, header, answer, now_ns=move.now_ns)
            assert not late
            move.reclaim.ike_received(move.context, answer, now_ns=move.now_ns)
        if not sent:
            move.now_ns = move.next_deadline_ns()
            move.tick()
    assert client.expects == move.owner.owned().record.state.ike_sa.message_id_initiator
    # Nobody called a client that the target did not want.
    assert bool(move.raised) == (outcome is OfferOutcome.GAVE_UP)


def test_requested_move_of_a_found_client_waits_for_its_keys() -> None:
    move, client = Move(), ClientId(bytes([2]) * 16)
    state = make_client_state(Random(2), message_id_initiator=1)
    found = move.owner.contexts.create(client, msgspec.structs.replace(state, children=()))
    assert not move.switchovers.begin(client, TARGET, now_ns=move.now_ns)
    assert found.in_move is None
    move.owner.replicator.change(client, state)
    assert move.switchovers.begin(client, TARGET, now_ns=move.now_ns)
