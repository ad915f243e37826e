"""Declares the failover history to the daemon."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from gossipsa.daemon.declarations import Family, Operation, gauge
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.status import GatewayStatus

if TYPE_CHECKING:
    from gossipsa.daemon.config import Configuration
    from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {"history": Operation("Returns the failover history of the mesh.", answer=FailoverHistory)}


class HistoryFeature(Feature):
    title = "Failover history"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
        from gossipsa.daemon.features.history.task import HistoryTask  # noqa: PLC0415

        return HistoryTask

    def metrics(self, status: GatewayStatus) -> Iterable[Family]:
        last = status.last_failover
        yield gauge(
            "last_failover_timestamp_seconds",
            "When the last unplanned failover in the mesh ended, in Unix seconds; 0 if none is recorded.",
            last.time + last.duration_s if last else 0,
        )
        yield gauge(
            "last_failover_lost_clients",
            "Clients that no gateway took over in the last unplanned failover.",
            last.lost if last else 0,
        )
