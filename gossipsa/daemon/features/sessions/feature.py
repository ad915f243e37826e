"""Declares the session log to the daemon."""

from gossipsa.daemon.admin.session_list import SessionList
from gossipsa.daemon.declarations import EventKind, Operation
from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.sessions.task import SessionsTask
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "session-log-failed",
        "warning",
        "cannot use its session log",
        "The session log cannot be written or read. Changes wait in memory, and clients are not affected. A "
        "damaged file is renamed, and a new log begins.",
        "Check the free space and the health of the disk that has the state directory.",
    ),
    EventKind("session-log-resumed", "info", "writes its session log again", "The session log works again."),
)
_OPERATIONS = {
    "sessions": Operation("Searches the session logs of all gateways.", ("search",), SessionList),
}


class SessionsFeature(Feature):
    title = "Session log"
    events = _EVENTS
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return SessionsTask
