"""A running gateway has an action for every state in which it must act."""

from gossipsa.core.failover.state.states import TRANSITIONS, State
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule


def test_every_state_is_bound() -> None:
    cluster = run_schedule(parse_schedule("g2 c0; 0 stall g2 +1"), 1).cluster
    contexts = cluster.hosts["g1"].process.core._clients._parts.contexts
    idle = {
        (before, after)
        for before, row in TRANSITIONS.items()
        for after in row.values()
        if (before, after) not in contexts._entered and (None, after) not in contexts._entered
    }
    # Whichever component begins a takeover or a move, or ends an ownership, takes the next step itself.
    assert all(before in (State.REPLICA, State.OURS) or after is State.REPLICA for before, after in idle), (
        idle
    )
    # The installer or a free slot ends the other states.
    assert set(State) - set(contexts._waited) == {
        *(State.REPLICA, State.OURS),
        *(State.INSTALLING, State.ACTIVATING, State.REMOVING),
        *(State.QUEUED, State.READY, State.CHOSEN),
    }
