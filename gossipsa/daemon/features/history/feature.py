"""Declares the failover history to the daemon."""

from collections.abc import Iterable

from gossipsa.daemon.declarations import Family, Operation, gauge
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.features.history.task import HistoryTask
lazy from gossipsa.daemon.features.task import OpenTask

_OPERATIONS = {"history": Operation("Returns the failover history of the mesh.", answer=FailoverHistory)}


class HistoryFeature(Feature):
    title = "Failover history"
    operations = _OPERATIONS

    def task(self, configuration: Configuration) -> OpenTask | None:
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
        yield gauge(
            "last_failover_lost_is_complete",
            "0 if the last unplanned failover may have lost more clients than are counted; otherwise 1.",
            int(last is None or last.lost_is_complete),
        )
