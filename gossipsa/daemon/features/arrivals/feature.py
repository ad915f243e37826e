"""Declares the stand-ins for charon's `updown` and `farp` plugins to the daemon."""

from gossipsa.daemon.declarations import EventKind
from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.arrivals.task import ArrivalsTask
lazy from gossipsa.daemon.features.task import OpenTask

_EVENTS = (
    EventKind(
        "updown-run",
        "info",
        "had its updown script run",
        "gossipsa ran the updown script for a client that moved here or away. The detail has the verb.",
    ),
    EventKind(
        "updown-failed",
        "warning",
        "did not have its updown script run successfully",
        "The updown script of a client that moved failed, ran for more than 10 s, or was skipped.",
        action="The detail has the script's error. The script runs in the sandbox of `gossipsa.service`: see "
        "docs/reference/applications.md.",
    ),
    EventKind(
        "neighbour-proxy-failed",
        "warning",
        "cannot answer or announce ARP or neighbour discovery for its clients",
        "charon has the `farp` plugin, and gossipsa could not do its job for clients that moved here, or "
        "could not filter its answers for clients that have left.",
        action="Check that the interface in the detail is up, and that gossipsa has CAP_NET_RAW. The filter "
        "needs Linux 5.16. Without it, restart charon after a drain.",
        is_repeated=True,
    ),
)


class ArrivalsFeature(Feature):
    title = "Updown scripts and ARP"
    events = _EVENTS

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.charon is None:
            return None
        return ArrivalsTask
