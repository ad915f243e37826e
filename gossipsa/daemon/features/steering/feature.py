"""Declares the steering of a public address to the daemon."""

from collections.abc import Iterable, Sequence

from gossipsa.daemon.declarations import EventKind
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.steering.health import steering_reasons
from gossipsa.daemon.health.conditions import Reason
from gossipsa.findings import Outcome
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.steering.checks import check_steering
lazy from gossipsa.daemon.features.steering.task import SteeringTask
lazy from gossipsa.daemon.features.steering.votes import NoSteeringTask
lazy from gossipsa.daemon.features.task import OpenTask


class SteeringFeature(Feature):
    title = "One public address"
    events = (
        EventKind(
            "steering-restored",
            "warning",
            "reloads its steering rules",
            "Another program has deleted or changed the nftables table `ip gossipsa-steering`.",
            action="Make the firewall replace only its own tables, without `flush ruleset`.",
            is_repeated=True,
        ),
    )

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.public_address is not None:
            return SteeringTask
        if configuration.xfrm is not None and configuration.gateway.addresses.has_any:
            return NoSteeringTask
        return None

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        return steering_reasons(statuses)

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        return check_steering(configuration, charon)
