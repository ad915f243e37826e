"""Declares the pool routes, and the checks of routed addresses, to the daemon."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.routed.checks import check_routing, is_routed
from gossipsa.findings import Outcome

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.doctor.charon_facts import CharonFacts
    from gossipsa.daemon.features.task import OpenTask


class RoutedFeature(Feature):
    title = "Routed addresses"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if not is_routed(configuration):
            return None
        from gossipsa.daemon.features.routed.task import RoutedTask  # noqa: PLC0415

        return RoutedTask

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        return check_routing(configuration)
