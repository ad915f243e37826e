"""A running gateway has exactly the state actions that the table lists."""

from gossipsa.core.failover.states import ACTIONS, State
from sim.schedule import parse_schedule
from sim.standard import run_schedule


def test_every_state_has_a_row() -> None:
    assert list(ACTIONS) == list(State)


def test_gateway_binds_every_action_of_the_table_and_no_other() -> None:
    cluster = run_schedule(parse_schedule("g2 c0; 0 stall g2 +1"), 1).cluster
    cases = cluster.hosts["g1"].process.core._clients._parts.cases
    listed = {}
    for state, row in ACTIONS.items():
        listed |= {(None, state): row.enter, ("timeout", state): row.timeout, ("leave", state): row.leave}
        listed |= {(before, state): action for before, action in row.enter_from.items()}
    bound = {
        **cases._entered,
        **{("timeout", state): method for state, method in cases._waited.items()},
        **{("leave", state): method for state, method in cases._left.items()},
    }
    assert {key: method.__name__ for key, method in bound.items()} == {
        key: action.partition(".")[2] for key, action in listed.items() if action is not None
    }
