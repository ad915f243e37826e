"""Declares the ending of sessions to the daemon."""

from gossipsa.daemon.admin.sessions import Disconnection
from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.ends.task import EndsTask
lazy from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {
    "disconnect": Operation(
        "Ends the sessions with the identity, virtual IP or client ID in `about`, on all gateways.",
        ("about",),
        Disconnection,
    ),
}


class EndsFeature(Feature):
    title = "Ending sessions"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return EndsTask
