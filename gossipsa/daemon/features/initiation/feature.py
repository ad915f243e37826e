"""Declares the initiation of tunnels to the daemon."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from gossipsa.daemon.features.feature import Feature
from gossipsa.findings import Outcome

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.doctor.charon_facts import CharonFacts
    from gossipsa.daemon.features.task import OpenTask


class InitiationFeature(Feature):
    title = "Initiated tunnels"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.charon is None:
            return None
        from gossipsa.daemon.features.initiation.task import open_initiation  # noqa: PLC0415

        return open_initiation

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        if charon is None:
            return ()
        from gossipsa.daemon.features.initiation.checks import check_initiation  # noqa: PLC0415

        loaded = {name: each.listed for name, each in charon.connections.items()}
        return check_initiation(charon.configuration, loaded, configuration.gateway.addresses)
