"""Declares the guards against cleartext traffic to the daemon."""

from gossipsa.daemon.declarations import EventKind
from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.guards.task import GuardsTask
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "guard-refused",
        "warning",
        "could not install a guard against cleartext traffic",
        "The kernel refused a guard: a route, policy or rule that keeps traffic for a client on another "
        "gateway from leaving unencrypted.",
        action="Check the error in the detail, and run `gossipsa doctor`. Make sure that your firewall "
        "drops unencrypted traffic to client networks.",
    ),
)


class GuardsFeature(Feature):
    title = "Guards"
    events = _EVENTS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return GuardsTask
