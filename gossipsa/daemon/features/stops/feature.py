"""Declares the drain before a stop of strongSwan to the daemon."""

from collections.abc import Iterable

from gossipsa.daemon.declarations import EventKind, Operation
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.stops.drain_progress import StopProgress
from gossipsa.findings import Outcome
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.stops.checks import check_stop_hooks
lazy from gossipsa.daemon.features.stops.task import StopsTask
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "stop-incomplete",
        "warning",
        "stops strongSwan although clients are left",
        "The drain before a stop has ended, and `count` clients are not known to have moved. The detail "
        "gives the reason.",
        action="Clients that are still here have to reconnect. Those that have left stay with their new "
        "owner. Run `gossipsa status --safe-to-stop` before the next stop.",
    ),
)
_OPERATIONS = {
    "drain-for-stop": Operation(
        "Drains the gateway until charon has restarted. Repeat the request until the answer has `done`.",
        ("restarting",),
        StopProgress,
    ),
}


class StopsFeature(Feature):
    title = "Stops of strongSwan"
    events = _EVENTS
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return StopsTask

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        return check_stop_hooks() if charon is not None and configuration.drain_on_stop_s else ()
