from __future__ import annotations

from collections.abc import Iterable, Mapping

from gossipsa.daemon.metrics import metric_families, render_text
from gossipsa.status import GatewayStatus


def render_metrics(
    status: GatewayStatus,
    *,
    events: Mapping[str, int],
    driver: Iterable[tuple[str, int]],
    gauges: Mapping[str, int],
) -> str:
    """All metrics of one gateway in the Prometheus text format."""
    return render_text(metric_families(status, events=events, driver=driver, gauges=gauges))
