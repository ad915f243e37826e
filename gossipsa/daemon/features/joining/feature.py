"""Declares the report of an unfinished setup to the daemon."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossipsa.daemon.features.feature import Feature

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.features.task import OpenTask


class JoiningFeature(Feature):
    title = "Joining"

    def task(self, configuration: Configuration) -> OpenTask | None:
        from gossipsa.daemon.features.joining.task import JoiningTask  # noqa: PLC0415

        return None if configuration.charon is None else JoiningTask
