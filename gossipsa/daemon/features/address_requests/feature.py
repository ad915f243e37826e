"""Declares the request for a service address to the daemon."""

from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.address_requests.task import AddressRequestsTask
lazy from gossipsa.daemon.features.task import OpenTask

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
        return AddressRequestsTask
