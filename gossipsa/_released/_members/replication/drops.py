from gossipsa._released._calls import supply
from gossipsa.core.replication.drops import Drops

# Without the time of an acknowledgement, the retransmission timeout stays at its minimum.
supply(Drops, "acknowledged", "now_ns", lambda _: 0)
