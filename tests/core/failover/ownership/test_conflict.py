"""Two owners of one client: who hears it stays, who does not yields."""

from random import Random

import msgspec
import pytest

from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.message_ids.message_id_sync import MessageIdSync
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.ownership.conflict import FRESH_NS, PATIENCE_NS, RECENT_NS, Conflicts
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.installing import Removals
from gossipsa.core.model.effects import RemoveClient, Report
from gossipsa.core.model.failover_messages import (
    AnnounceOwnership,
    AnswerOffers,
    CloseWindows,
    OfferOutcome,
    Ownership,
)
from gossipsa.core.model.replication_messages import CounterUpdate, RecordVersion
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import SaCounters
from tests.client_states import make_client_state
from tests.core.failover.shared import make_shared

ME = GatewayInstance(GatewayName("me"), BootId(bytes(16)))
OTHER = GatewayName("other")
CLIENT = ClientId(bytes(16))
RIVAL = Rival(OTHER, Epoch(5, BootId(bytes([9]) * 16)))
SPOKE_NS = 100 * 10**9


class AllLive:
    """A mesh in which everybody is well."""

    def is_alive(self, name: GatewayName) -> bool:
        return True

    def takes_clients(self, name: GatewayName) -> bool:
        return True

    def is_draining(self, name: GatewayName) -> bool:
        return False

    def faults(self, name: GatewayName) -> int:
        return 0

    def is_evacuating(self) -> bool:
        return False

    def is_healthy_enough(self, name: GatewayName) -> bool:
        return True

    def is_live(self, name: GatewayName) -> bool:
        return True

    def has_left(self, name: GatewayName) -> bool:
        return False

    def live(self) -> tuple[GatewayName, ...]:
        return (OTHER,)

    def round_trip_ns(self, name: GatewayName) -> int:
        return 0

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        return ()

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        return None


class Owner:
    """A gateway that owns one client which it heard at SPOKE_NS."""

    def __init__(self) -> None:
        state = make_client_state(Random(1), message_id_initiator=3)
        shared = self.shared = make_shared(ME, peers=AllLive(), own=(state.ike_sa.local.address,))
        self.outbox, self.replicator = shared.outbox, shared.replicator
        self.contexts, self.deadlines = shared.contexts, shared.contexts.deadlines
        self.announcer = Announcer(shared)
        self.used_message_ids = UsedMessageIds(shared)
        self.rekeys = PacedRekeys(shared, ids=self.used_message_ids)
        self.removals = Removals(shared)
        self.ike_windows = MessageIdSync(shared, used_message_ids=self.used_message_ids)
        self.spis = state.ike_sa.spis
        self.conflicts = Conflicts(
            shared, announcer=self.announcer, rekeys=self.rekeys, removals=self.removals
        )
        self.context = self.contexts.create(CLIENT, state)
        self.conflicts.hear(self.context, now_ns=SPOKE_NS)

    def owned(self) -> OwnedRecord:
        owned = self.replicator.get(CLIENT)
        assert owned is not None
        return owned

    def meet(self, now_ns: int, rival: Rival = RIVAL) -> bool:
        return self.conflicts.meet(self.context, rival, now_ns=now_ns)

    def redirect(self, message_id: int) -> SentRequest:
        return SentRequest(spis=self.spis, message_id=message_id)

    def came_by(self, *, message_id: int) -> None:
        """The client is here since it answered that request."""
        record = msgspec.structs.replace(self.owned().record, last_redirect=self.redirect(message_id))
        self.contexts.own(record)

    def rival(self, *, message_id: int) -> Rival:
        return msgspec.structs.replace(RIVAL, last_confirmed=self.redirect(message_id + 1))

    def flush(self) -> None:
        self.shared.notices.send()

    def reported(self) -> list[str]:
        return [effect.event for effect in self.outbox.effects if isinstance(effect, Report)]


@pytest.fixture
def owner() -> Owner:
    return Owner()


def test_owner_that_hears_nothing_yields_at_once_and_takes_the_client_out(owner: Owner) -> None:
    record = owner.owned().record
    assert owner.meet(SPOKE_NS + RECENT_NS + 1)
    assert CLIENT not in owner.replicator
    assert owner.outbox.effects[-1] == RemoveClient(client=CLIENT, epoch=record.epoch, state=record.state)


def test_stayer_hears_of_a_client_whose_whereabouts_are_uncertain(owner: Owner) -> None:
    owner.meet(SPOKE_NS + RECENT_NS + 1)
    owner.flush()
    ((to, message),) = owner.outbox.messages
    assert to == OTHER
    assert isinstance(message, AnswerOffers)
    assert [(answer.client, answer.outcome) for answer in message.answers] == [(CLIENT, OfferOutcome.GAVE_UP)]


def test_client_that_obeyed_the_rival_last_is_yielded_at_once_though_it_was_just_heard(owner: Owner) -> None:
    owner.came_by(message_id=3)
    assert owner.meet(SPOKE_NS, owner.rival(message_id=4))
    assert CLIENT not in owner.replicator
    owner.flush()
    assert owner.outbox.messages == []


def test_client_that_obeyed_us_last_stays_though_it_keeps_silent(owner: Owner) -> None:
    owner.came_by(message_id=4)
    assert not owner.meet(SPOKE_NS + RECENT_NS + 1, owner.rival(message_id=3))
    assert owner.owned().record.epoch > RIVAL.epoch
    assert owner.owned().record.last_redirect == owner.redirect(4)


def test_silent_client_that_connected_twice_is_asked_before_it_is_given_up(owner: Owner) -> None:
    """Its other gateway may be as silent, and would give it up too."""
    connection = RecordVersion(client=ClientId(bytes([1]) * 16), epoch=RIVAL.epoch, sequence=1)
    rival = msgspec.structs.replace(RIVAL, connection=connection)
    assert not owner.meet(SPOKE_NS + RECENT_NS + 1, rival)
    assert owner.context.evidence.to_ask == rival
    assert CLIENT in owner.replicator


def test_client_that_the_rival_leaves_to_us_stays(owner: Owner) -> None:
    assert not owner.meet(SPOKE_NS)
    owner.conflicts.rival_yielded(CLIENT, OTHER, now_ns=SPOKE_NS)
    assert owner.deadlines.next_deadline_ns() is None
    owner.deadlines.tick(now_ns=SPOKE_NS + PATIENCE_NS)
    assert CLIENT in owner.replicator


def test_client_that_is_being_taken_out_is_leaving_until_it_is_gone(owner: Owner) -> None:
    owner.meet(SPOKE_NS + RECENT_NS + 1)
    assert owner.context.is_leaving
    owner.removals.removed(CLIENT, ())
    assert not owner.context.is_leaving


def test_gateway_that_yields_tells_the_last_numbers_that_it_received(owner: Owner) -> None:
    (child,) = owner.owned().record.state.children
    owner.meet(SPOKE_NS + RECENT_NS + 1)
    counters = (
        SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=5, received=99),
    )
    # That the client is left to the rival was said in the run before.
    owner.shared.notices.send()
    owner.outbox.messages.clear()
    owner.removals.removed(CLIENT, counters)
    owner.shared.notices.send()
    update = CounterUpdate(client=CLIENT, epoch=RIVAL.epoch, counters=counters)
    assert owner.outbox.messages == [(OTHER, CloseWindows(updates=(update,)))]


def test_owner_that_hears_the_client_waits_and_asserts_itself_above_the_rival(owner: Owner) -> None:
    owner.owned().in_use = {7: NumberRange(1 << 30, 2 << 30)}
    assert not owner.meet(SPOKE_NS)
    owner.conflicts.hear(owner.context, now_ns=SPOKE_NS + FRESH_NS)
    assert owner.owned().record.epoch == Epoch(RIVAL.epoch.counter + 1, ME.boot)
    assert owner.owned().in_use == {7: NumberRange(1 << 30, 2 << 30)}
    assert owner.reported() == ["owner-contested", "owner-asserted"]
    assert owner.deadlines.next_deadline_ns() is None
    assert owner.rekeys.next_deadline_ns() is not None


def test_rival_that_dies_before_it_is_told_is_told_when_it_starts_anew(owner: Owner) -> None:
    """It may have taken the client, and its IKE daemon may have it still: it gets the record back."""
    owner.meet(SPOKE_NS)
    owner.conflicts.hear(owner.context, now_ns=SPOKE_NS + FRESH_NS)
    assert owner.owned().record.former_owners == (OTHER,)


def test_rival_is_told_of_the_assertion(owner: Owner) -> None:
    owner.meet(SPOKE_NS)
    owner.conflicts.hear(owner.context, now_ns=SPOKE_NS + FRESH_NS)
    owner.announcer.flush(now_ns=SPOKE_NS + FRESH_NS)
    ownership = Ownership.of(owner.owned().record)
    assert owner.outbox.messages == [(OTHER, AnnounceOwnership(ownerships=(ownership,)))]


def test_word_that_may_be_older_than_the_conflict_settles_nothing(owner: Owner) -> None:
    owner.meet(SPOKE_NS)
    owner.conflicts.hear(owner.context, now_ns=SPOKE_NS + FRESH_NS - 1)
    assert owner.reported() == ["owner-contested"]


def test_client_that_keeps_silent_in_a_conflict_is_yielded(owner: Owner) -> None:
    owner.meet(SPOKE_NS)
    deadline_ns = owner.deadlines.next_deadline_ns()
    assert deadline_ns == SPOKE_NS + PATIENCE_NS
    owner.deadlines.tick(now_ns=deadline_ns - 1)
    assert CLIENT in owner.replicator
    owner.deadlines.tick(now_ns=deadline_ns)
    assert CLIENT not in owner.replicator
    assert owner.deadlines.next_deadline_ns() is None


def test_repeated_news_of_a_rival_do_not_prolong_the_wait_and_the_highest_epoch_counts(owner: Owner) -> None:
    higher = Rival(OTHER, Epoch(8, RIVAL.epoch.boot))
    for rival, now_ns in ((RIVAL, SPOKE_NS), (higher, SPOKE_NS + 10), (RIVAL, SPOKE_NS + 20)):
        assert not owner.meet(now_ns, rival)
    assert owner.deadlines.next_deadline_ns() == SPOKE_NS + PATIENCE_NS
    owner.conflicts.hear(owner.context, now_ns=SPOKE_NS + FRESH_NS)
    assert owner.owned().record.epoch.counter == 9


@pytest.mark.parametrize(
    ("claimed", "heard", "counter"), [(5, True, 6), (5, False, 1), (1, True, 1)], ids=str
)
def test_claim_of_a_client_that_is_heard_is_answered_with_a_higher_epoch(
    owner: Owner, claimed: int, heard: bool, counter: int
) -> None:
    now_ns = SPOKE_NS + (0 if heard else RECENT_NS + 1)
    claim = Rival(OTHER, Epoch(claimed, ME.boot))
    owner.conflicts.hear_claim(owner.context, claim, now_ns=now_ns)
    assert owner.owned().record.epoch.counter == counter
    owner.announcer.flush(now_ns=now_ns)
    assert [to for to, _ in owner.outbox.messages] == [OTHER]
