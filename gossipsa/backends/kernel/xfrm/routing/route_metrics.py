"""The kernel metric of a client's route, which falls with each change of owner.

A dead gateway's routes stay in the network until its neighbours' hold timers expire. A routing daemon that
exports the metric as the BGP MED makes routers prefer the newest owner's route at once.
"""

from typing import NamedTuple

SERVICE_ADDRESS_METRICS = range(1_000_000, 10_000_001)
"""Used by the routes of service addresses, which share the routing protocol number with client routes."""
_METRIC_MAX = 2**32 - 1


class RouteMetrics(NamedTuple):
    """Converts between route generations (`ClientRecord.route_generation`) and metrics."""

    lowest: int
    steps: int = 0
    """Generation n has the metric `lowest + steps - n`, but never less than `lowest`."""

    def metric_of(self, generation: int | None) -> int:
        """Return the metric for a generation. A route without a generation gets the lowest metric."""
        if generation is None:
            return self.lowest
        metric = min(self.lowest + max(self.steps - generation, 0), _METRIC_MAX)
        return metric if self.is_of_client(metric) else self.lowest

    def generation_of(self, metric: int) -> int:
        """Return the generation of an existing route, or 0 if its metric does not reveal one.

        The lowest metric reveals none, because older versions use it for every route.
        """
        return self.lowest + self.steps - metric if self.lowest < metric < self.lowest + self.steps else 0

    def is_of_client(self, metric: int) -> bool:
        """True if a metric belongs to a client route rather than a service address's route."""
        return metric == self.lowest or metric not in SERVICE_ADDRESS_METRICS
