from gossipsa._released._calls import supply
from gossipsa.core.replication.replicator import Replicator

supply(Replicator, "hear_acknowledgement", "now_ns", lambda self: self._flushed_ns)
supply(Replicator, "hear_drops_acknowledged", "now_ns", lambda self: self._flushed_ns)
