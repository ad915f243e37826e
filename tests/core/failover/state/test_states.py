"""The table of a client: the paths that must not exist."""

import pytest

from gossipsa.core.failover.state.states import (
    AT_TARGET,
    IN_MOVE,
    IN_TAKEOVER,
    PAST_CLAIM,
    TRANSITIONS,
    Event,
    State,
)

ENDS = {State.OURS, State.REPLICA}


def ways_into(wanted: State) -> set[tuple[State, Event]]:
    return {
        (state, event)
        for state, row in TRANSITIONS.items()
        for event, after in row.items()
        if after is wanted
    }


def test_every_state_is_of_one_kind_and_every_event_changes_something() -> None:
    assert sorted([*ENDS, *IN_TAKEOVER, *IN_MOVE], key=str) == sorted(State, key=str)
    assert set(TRANSITIONS) == set(State)
    assert {event for row in TRANSITIONS.values() for event in row} == set(Event)


def test_a_takeover_and_a_move_have_a_rest_between_them() -> None:
    for states, others in ((IN_TAKEOVER, IN_MOVE), (IN_MOVE, IN_TAKEOVER)):
        assert not {after for state in states for after in TRANSITIONS[state].values()} & others


@pytest.mark.parametrize("state", [state for state in State if state not in ENDS])
def test_every_state_is_left_again(state: State) -> None:
    reached, waiting = set(), [state]
    while waiting:
        for after in TRANSITIONS[waiting.pop()].values():
            if after not in reached:
                reached.add(after)
                waiting.append(after)
    assert reached & ENDS


def test_only_the_clients_answer_or_a_presumption_commits() -> None:
    assert ways_into(State.ACTIVATING) == {
        (State.REDIRECTING, Event.ANSWERED),
        (State.REDIRECTING, Event.PRESUMED),
    }


def test_nothing_is_installed_without_a_claim_that_was_won_or_the_owners_consent() -> None:
    for state, row in TRANSITIONS.items():
        for event, after in row.items():
            if after is State.QUEUED:
                assert (state, event) in {
                    (State.CLAIMING, Event.CLAIM_WON),
                    (State.WAITING, Event.OWNER_CONSENTED),
                }
            if after is State.INSTALLING:
                # A forwarded client's group has won the claim: see test_groups.py.
                assert (state, event) in {(State.QUEUED, Event.SLOT_FREE), (State.WAITING, Event.FORWARDED)}


def test_what_was_installed_is_removed_before_a_takeover_is_over() -> None:
    for state in (State.INSTALLING, State.REDIRECTING, State.ACTIVATING):
        assert State.REPLICA not in TRANSITIONS[state].values()


def test_an_owner_that_lives_does_not_stop_a_redirect_that_was_sent() -> None:
    """The client may have obeyed: its answer or its silence decides."""
    assert Event.OWNER_ALIVE not in TRANSITIONS[State.REDIRECTING]
    assert Event.OWNER_ALIVE not in TRANSITIONS[State.ACTIVATING]


def test_a_claim_that_was_won_is_not_outbid() -> None:
    for state in PAST_CLAIM:
        assert Event.OUTBID not in TRANSITIONS[state]


def test_a_client_is_given_up_only_to_a_target_that_was_asked() -> None:
    assert ways_into(State.LEAVING) == {(state, Event.TAKEN) for state in AT_TARGET}


def test_a_client_that_was_taken_never_stays() -> None:
    assert set(TRANSITIONS[State.LEAVING].values()) == {State.REPLICA}


def test_a_client_that_the_target_may_have_told_is_told_to_stay() -> None:
    """Nobody knows whether it obeyed: it never just stays, unless a takeover calls it next."""
    stays = {(state, event) for state, event in ways_into(State.OURS) if state in AT_TARGET}
    assert stays - {(state, Event.INTERRUPTED) for state in AT_TARGET} == {(State.OFFERED, Event.REFUSED)}


def test_a_move_that_has_begun_cannot_be_cancelled() -> None:
    assert [state for state, row in TRANSITIONS.items() if Event.CANCELLED in row] == [State.CHOSEN]
