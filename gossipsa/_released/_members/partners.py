from gossipsa._released._calls import supply
from gossipsa.core.replica_set import ReplicaSet

supply(ReplicaSet, "__init__", "awaited", lambda _: tuple)
