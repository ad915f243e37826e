from gossipsa.core.failover._state.states import State

COMMITTED = frozenset({State.ACTIVATING, State.OURS})
