"""Declares the request for a service address to the daemon."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {
    "request-address": Operation(
        "Asks the holder of a service address to move it to this standby. A pinned address stays.",
        ("address",),
    ),
}


class AddressRequestsFeature(Feature):
    title = "Requests for service addresses"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        from gossipsa.daemon.features.address_requests.task import AddressRequestsTask  # noqa: PLC0415

        return AddressRequestsTask
