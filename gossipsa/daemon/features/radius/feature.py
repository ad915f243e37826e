"""Declares RADIUS accounting to the daemon."""

from collections.abc import Iterable, Sequence

from gossipsa.daemon.declarations import EventKind, Family, gauge, labelled_gauge
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.radius.health import radius_reasons
from gossipsa.daemon.health.conditions import Reason
from gossipsa.status import GatewayStatus, RadiusStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.radius.task import open_radius
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "radius-session-expired",
        "info",
        "reached its Session-Timeout",
        "A moved client has reached the Session-Timeout of its RADIUS session, and is being disconnected.",
    ),
    EventKind(
        "radius-session-stopped",
        "info",
        "has no owner; its RADIUS session was stopped",
        "No gateway serves the client, so this gateway sends the Stop of its RADIUS session.",
    ),
    EventKind(
        "radius-session-restarted",
        "info",
        "got a new RADIUS session",
        "A client was taken over after the Stop of its RADIUS session, so a new session was started.",
    ),
    EventKind(
        "radius-unanswered",
        "warning",
        "gets no answer from its RADIUS servers",
        "No server answered an accounting request of gossipsa. It is retried for a day, and clients stay "
        "connected.",
        action="Check that the server is running, and accepts this gateway as a client with this secret.",
        is_repeated=True,
    ),
    EventKind(
        "radius-request-dropped",
        "error",
        "gave up on a RADIUS request",
        "An accounting request was discarded, so its session may stay open on the server.",
        action="Repair the RADIUS server, and close its stale sessions.",
        is_repeated=True,
    ),
    EventKind(
        "radius-capture-failed",
        "error",
        "cannot observe RADIUS packets",
        "gossipsa cannot learn RADIUS sessions, so accounting and Session-Timeout would not survive a move.",
        action="Give gossipsa CAP_NET_RAW and CAP_NET_ADMIN, and allow AF_PACKET sockets, as its unit does.",
    ),
)
_COUNTERS = {
    "radius_packets_unverified": "Observed RADIUS packets that were not signed with the configured secret",
    "radius_requests_answered": "RADIUS accounting requests of gossipsa that a server answered",
    "radius_requests_dropped": "RADIUS accounting requests that gossipsa gave up on",
    "radius_requests_unanswered": "Attempts to deliver a RADIUS accounting request that no server answered",
}


class RadiusFeature(Feature):
    title = "RADIUS"
    events = _EVENTS
    counters = _COUNTERS

    def task(self, configuration: Configuration) -> OpenTask | None:
        if not configuration.radius.enabled or configuration.charon is None or configuration.xfrm is None:
            return None
        return open_radius

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        return radius_reasons(statuses)

    def metrics(self, status: GatewayStatus) -> Iterable[Family]:
        return (
            labelled_gauge(
                "radius_sessions",
                "RADIUS sessions, by state: charon or gossipsa (which of them accounts), unknown (would not "
                "survive a move) or unserved (waiting for an owner or the Stop).",
                "state",
                _radius_sessions(status.radius or RadiusStatus()),
            ),
            gauge(
                "radius_requests_waiting",
                "RADIUS accounting requests that no server has answered yet.",
                (status.radius or RadiusStatus()).waiting,
            ),
        )


def _radius_sessions(radius: RadiusStatus) -> dict[str, int]:
    return {
        "charon": radius.sessions - radius.continued,
        "gossipsa": radius.continued,
        "unknown": radius.unknown,
        "unserved": radius.unserved,
    }
