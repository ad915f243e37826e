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


def close(cases):
    for case in cases.take_changed():
        cases.close_if_over(case)


class CasesMachine(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        shared = make_shared(ME, peers=AllLive())
        self.cases, self.replicator = shared.cases, shared.replicator
        self.cases.when_entered(State.LEAVING, lambda case, _: self.cases.disown(case))

    @rule(client=_clients)
    def own(self, client):
        if not self.cases.ours(client) and not self.cases.is_leaving(client):
            case = self.cases.create(client, STATES[client])
            case.whereabouts.heard_ns = case.installed.found_ns = 1

    @rule(client=_clients)
    def disown(self, client):
        if case := self.cases.ours(client):
            self.cases.disown(case)

    @rule(client=_clients)
    def begin_takeover(self, client):
        if not self.cases.is_being_taken(client):
            attempt = TakeoverAttempt(OTHER, RIVAL.epoch, RIVAL.epoch, RIVAL.epoch, is_brought=False)
            case = self.cases.begin_takeover(client, attempt, now_ns=0)
            assert case.state is State.WAITING
            self.cases.listen(case, STATES[client].ike_sa.spis)
            self.cases.wait(case, until_ns=1)
            case.installed.provisional = STATES[client]

    @rule(client=_clients, event=st.sampled_from([Event.MOVE_WANTED, Event.GAVE_UP]))
    def begin_move(self, client, event):
        case = self.cases.open(client)
        if case.state is State.OURS:
            self.cases.begin_move(case, Move(RIVAL.holder), event, now_ns=0)
            self.cases.wait(case, until_ns=1)

    @rule(
        client=_clients, events=st.lists(st.sampled_from([each for each in Event if each not in _BY_CASES]))
    )
    def fire(self, client, events):
        for event in events:
            case = self.cases.open(client)
            if case.state is not State.OURS:
                self.cases.fire(case, event, now_ns=0)

    @invariant()
    def regions_are_there_as_long_as_their_states(self):
        for case in self.cases:
            assert (case.in_takeover is not None) == (case.state in IN_TAKEOVER)
            assert (case.in_move is not None) == (case.state in IN_MOVE)
            assert case.in_ownership is self.replicator.get(case.client)
            if case.state not in IN_TAKEOVER:
                assert case.is_ours == (case.state not in (State.KEPT, State.LEAVING))
            if case.state is State.KEPT:
                assert (case.whereabouts, case.installed) == (OwnershipEvidence(), Installed())

    @invariant()
    def indexes_and_counts_agree(self):
        taken = {case for case in self.cases if case.in_takeover}
        assert set(self.cases.takeovers()) == taken
        assert {
            case for state in STATES.values() for case in self.cases.listening_on(state.ike_sa.spis)
        } == taken
        assert set(self.cases.moves()) == {case for case in self.cases if case.in_move}
        for state in IN_TAKEOVER | IN_MOVE:
            assert self.cases.counts[state] == sum(case.state is state for case in self.cases)
        if not taken and not self.cases.moving:
            assert self.cases.deadlines.next_deadline_ns() is None

    @invariant()
    def nothing_stays_of_a_client_of_which_nothing_is_open(self):
        close(self.cases)
        assert all(case.state is not State.KEPT for case in self.cases)


TestCases = CasesMachine.TestCase


def test_what_others_tell_of_clients_that_we_do_not_know_is_bounded_and_pushes_out_nothing_else(monkeypatch):
    monkeypatch.setattr(module, "REMEMBERED_MAX", 8)
    cases = make_shared(ME, peers=AllLive()).cases
    ours = cases.create(*next(iter(STATES.items())))
    told: list[ClientContext] = []
    for number in range(1, 100):
        told.append(cases.open(ClientId(number.to_bytes(16))))
        ours.open_call = told[-1].open_call = ForeignRedirect(RIVAL.holder, 0)
        close(cases)
    assert list(cases) == [ours, *told[-8:]]
