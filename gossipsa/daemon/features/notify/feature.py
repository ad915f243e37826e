"""Declares the notification of address moves to the daemon."""

from collections.abc import Iterable

from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature
from gossipsa.findings import Outcome
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.notify.checks import check_programs
lazy from gossipsa.daemon.features.notify.task import NotifyTask
lazy from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {
    "watch-addresses": Operation(
        'Streams `{"held": [...], "others": [...], "faulty": false}`: the addresses that this gateway '
        "holds and could hold, and whether charon or a tracked check has failed. A line follows each change."
    ),
}


class NotifyFeature(Feature):
    title = "Notification"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return NotifyTask

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        return check_programs(configuration) if configuration.notify else ()
