"""Declares the pool routes, and the checks of routed addresses, to the daemon."""

from collections.abc import Iterable

from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.routed.checks import check_routing
from gossipsa.findings import Outcome
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.routed.task import RoutedTask
lazy from gossipsa.daemon.features.task import OpenTask


class RoutedFeature(Feature):
    title = "Routed addresses"

    def task(self, configuration: Configuration) -> OpenTask | None:
        return RoutedTask if configuration.is_routed and configuration.public_address is None else None

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        return check_routing(configuration)
