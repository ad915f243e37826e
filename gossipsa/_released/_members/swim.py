from gossipsa._released._calls import supply
from gossipsa.core.swim.member import RoundTrip

supply(RoundTrip, "sample", "now_ns", lambda self: self.since_ns)
