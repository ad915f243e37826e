"""Declares the ending of sessions to the daemon."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossipsa.daemon.admin.sessions import Disconnection
from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.features.task import OpenTask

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
        from gossipsa.daemon.features.ends.task import EndsTask  # noqa: PLC0415

        return EndsTask
