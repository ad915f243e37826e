"""Declares the initiation of tunnels to the daemon."""

from collections.abc import Iterable

from gossipsa.daemon.features.feature import Feature
from gossipsa.findings import Outcome
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.features.initiation.checks import check_initiation
lazy from gossipsa.daemon.features.initiation.task import open_initiation
lazy from gossipsa.daemon.features.task import OpenTask


class InitiationFeature(Feature):
    title = "Initiated tunnels"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.charon is None:
            return None
        return open_initiation

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        if charon is None:
            return ()
        loaded = {name: each.listed for name, each in charon.connections.items()}
        return check_initiation(charon.configuration, loaded, configuration.gateway.addresses)
