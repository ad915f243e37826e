from gossipsa._released._calls import supply
from gossipsa.core.replication.delivery import Delivery

# Without the time of an acknowledgement, the retransmission timeout stays at its minimum.
supply(Delivery, "acknowledged", "now_ns", lambda _: 0)
