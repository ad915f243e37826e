"""Declares health tracking to the daemon."""

from collections.abc import Iterable, Sequence

from gossipsa.daemon.declarations import EventKind, Family, labelled_gauge
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.tracking.health import track_reasons
from gossipsa.daemon.health.conditions import Reason
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.task import OpenTask
lazy from gossipsa.daemon.features.tracking.task import TrackingTask

_EVENTS = (
    EventKind(
        "track-failed",
        "warning",
        "has a failed check",
        "A check of `[track]` has failed. The gateway drains if another gateway has fewer failed checks.",
        action="Repair the link, route, host or service that the detail names.",
    ),
    EventKind(
        "track-held-back",
        "warning",
        "keeps its clients: no gateway is healthier",
        "A check of `[track]` has failed, but this gateway stays in service, because no other gateway has "
        "fewer failed checks.",
        action="Look for a fault that all gateways share. Clients may be without service.",
    ),
    EventKind(
        "track-recovered",
        "info",
        "has a check that passes again",
        "A failed check of `[track]` has passed for its whole up delay.",
    ),
)


class TrackingFeature(Feature):
    title = "Health tracking"
    events = _EVENTS

    def task(self, configuration: Configuration) -> OpenTask | None:
        return TrackingTask

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        return track_reasons(statuses)

    def metrics(self, status: GatewayStatus) -> Iterable[Family]:
        return (
            labelled_gauge(
                "track_failed",
                "For each check of [track]: 1 from its failure until it has recovered.",
                "check",
                {each.name: int(each.has_failed) for each in status.tracked},
            ),
        )
