from gossipsa.core.failover.states import State

COMMITTED = frozenset({State.ACTIVATING, State.OURS})
