"""Declares the notification of address moves to the daemon."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature
from gossipsa.findings import Outcome

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.doctor.charon_facts import CharonFacts
    from gossipsa.daemon.features.task import OpenTask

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
        from gossipsa.daemon.features.notify.task import NotifyTask  # noqa: PLC0415

        return NotifyTask

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        from gossipsa.daemon.features.notify.checks import check_programs  # noqa: PLC0415

        return check_programs(configuration) if configuration.notify else ()
