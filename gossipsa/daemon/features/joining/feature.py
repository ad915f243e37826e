"""Declares the report of an unfinished setup to the daemon."""

from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.joining.task import JoiningTask
lazy from gossipsa.daemon.features.task import OpenTask


class JoiningFeature(Feature):
    title = "Joining"

    def task(self, configuration: Configuration) -> OpenTask | None:
        return None if configuration.charon is None else JoiningTask
