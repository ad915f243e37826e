"""Declares the admin requests for applications to the daemon."""

from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.applications.task import ApplicationsTask
lazy from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {
    "watch": Operation(
        "Streams the clients that this gateway serves: a [snapshot](#snapshot-line), then a line for each "
        "change, until the connection is closed."
    ),
    "attach": Operation(
        'Sets an attachment of a client. Returns `{"replicas": N}`, the number of replicas that have it.',
        ("client", "name", "value"),
    ),
    "detach": Operation("Deletes an attachment, and answers like `attach`.", ("client", "name")),
    "attachments": Operation(
        'Returns `{"attachments": {...}}` with a client\'s values by name, as base64.', ("client",)
    ),
}


class ApplicationsFeature(Feature):
    title = "Applications"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return ApplicationsTask
