"""Whatever happens to clients in whatever order, their cases agree with the table, and end."""

from random import Random

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from gossipsa.core.failover.state import client_contexts as module
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import (
    ClientContext,
    ForeignRedirect,
    Installed,
    OwnershipEvidence,
)
from gossipsa.core.failover.state.move import Move
from gossipsa.core.failover.state.states import IN_MOVE, IN_TAKEOVER, Event, State
from gossipsa.identifiers import ClientId
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import ME, OTHER, RIVAL, AllLive
from tests.core.failover.shared import make_shared

STATES = {ClientId(bytes([number]) * 16): make_client_state(Random(number)) for number in range(2)}
_clients = st.sampled_from(list(STATES))
_BY_CASES = {Event.OWNED, Event.DISOWNED, Event.BEGUN, Event.MOVE_WANTED}
"""They come with what the next state needs."""


def close(contexts):
    for context in contexts.take_changed():
        contexts.close_if_over(context)


class CasesMachine(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        shared = make_shared(ME, peers=AllLive())
        self.contexts, self.replicator = shared.contexts, shared.replicator
        self.contexts.when_entered(State.LEAVING, lambda context, _: self.contexts.disown(context))

    @rule(client=_clients)
    def own(self, client):
        if not self.contexts.ours(client) and not self.contexts.is_leaving(client):
            context = self.contexts.create(client, STATES[client])
            context.evidence.heard_ns = context.installed.adopted_ns = 1

    @rule(client=_clients)
    def disown(self, client):
        if context := self.contexts.ours(client):
            self.contexts.disown(context)

    @rule(client=_clients)
    def begin_takeover(self, client):
        if not self.contexts.is_being_taken(client):
            attempt = TakeoverAttempt(OTHER, RIVAL.epoch, RIVAL.epoch, RIVAL.epoch, is_from_ticket=False)
            context = self.contexts.begin_takeover(client, attempt, now_ns=0)
            assert context.state is State.WAITING
            self.contexts.listen(context, STATES[client].ike_sa.spis)
            self.contexts.wait(context, until_ns=1)
            context.installed.provisional = STATES[client]

    @rule(client=_clients, event=st.sampled_from([Event.MOVE_WANTED, Event.GAVE_UP]))
    def begin_move(self, client, event):
        context = self.contexts.open(client)
        if context.state is State.OURS:
            self.contexts.begin_move(context, Move(RIVAL.instance), event, now_ns=0)
            self.contexts.wait(context, until_ns=1)

    @rule(
        client=_clients, events=st.lists(st.sampled_from([each for each in Event if each not in _BY_CASES]))
    )
    def fire(self, client, events):
        for event in events:
            context = self.contexts.open(client)
            if context.state is not State.OURS:
                self.contexts.fire(context, event, now_ns=0)

    @invariant()
    def regions_are_there_as_long_as_their_states(self):
        for context in self.contexts:
            assert (context.in_takeover is not None) == (context.state in IN_TAKEOVER)
            assert (context.in_move is not None) == (context.state in IN_MOVE)
            assert context.in_ownership is self.replicator.get(context.client)
            if context.state not in IN_TAKEOVER:
                assert context.is_ours == (context.state not in (State.REPLICA, State.LEAVING))
            if context.state is State.REPLICA:
                assert (context.evidence, context.installed) == (OwnershipEvidence(), Installed())

    @invariant()
    def indexes_and_counts_agree(self):
        taken = {context for context in self.contexts if context.in_takeover}
        assert set(self.contexts.takeovers()) == taken
        assert {
            context for state in STATES.values() for context in self.contexts.listening_on(state.ike_sa.spis)
        } == taken
        assert set(self.contexts.moves()) == {context for context in self.contexts if context.in_move}
        for state in IN_TAKEOVER | IN_MOVE:
            assert self.contexts.counts[state] == sum(context.state is state for context in self.contexts)
        if not taken and not self.contexts.moving:
            assert self.contexts.deadlines.next_deadline_ns() is None

    @invariant()
    def nothing_stays_of_a_client_of_which_nothing_is_open(self):
        close(self.contexts)
        assert all(context.state is not State.REPLICA for context in self.contexts)


TestCases = CasesMachine.TestCase


def test_what_others_tell_of_clients_that_we_do_not_know_is_bounded_and_pushes_out_nothing_else(monkeypatch):
    monkeypatch.setattr(module, "REMEMBERED_MAX", 8)
    contexts = make_shared(ME, peers=AllLive()).contexts
    ours = contexts.create(*next(iter(STATES.items())))
    told: list[ClientContext] = []
    for number in range(1, 100):
        told.append(contexts.open(ClientId(number.to_bytes(16))))
        ours.open_redirect = told[-1].open_redirect = ForeignRedirect(RIVAL.instance, 0)
        close(contexts)
    assert list(contexts) == [ours, *told[-8:]]
