"""Declares the deadlines for reauthentication to the daemon."""

from gossipsa.daemon.features.feature import Feature
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.reauthentication.task import open_task
lazy from gossipsa.daemon.features.task import OpenTask


class ReauthenticationFeature(Feature):
    title = "Reauthentication"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.charon is None:
            return None
        return open_task
