"""Stands in for the higher layers when a part of the core is tested by itself."""

from gossipsa.core.failover.state.notifications import Notifications


class Unobserved(Notifications):
    """Ignores every notification."""


UNOBSERVED = Unobserved()
