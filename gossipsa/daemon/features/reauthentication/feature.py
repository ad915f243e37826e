"""Declares the deadlines for reauthentication to the daemon."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossipsa.daemon.features.feature import Feature

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.features.task import OpenTask


class ReauthenticationFeature(Feature):
    title = "Reauthentication"

    def task(self, configuration: Configuration) -> OpenTask | None:
        if configuration.charon is None:
            return None
        from gossipsa.daemon.features.reauthentication.task import open_task  # noqa: PLC0415

        return open_task
