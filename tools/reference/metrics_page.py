"""docs/reference/metrics.md: every metric, with the help text that the daemon exports."""

from collections.abc import Iterable, Iterator

from gossipsa.daemon.declarations import Family
from gossipsa.daemon.metrics import metrics
from gossipsa.daemon.metrics.metric_texts import COUNTERS, GAUGES
from gossipsa.daemon.metrics.metrics import metric_families
from gossipsa.status import GatewayStatus, IdentityStatus
from tools.reference.markdown import anchored, prose, table

_INTRODUCTION = """
This page lists every metric. The daemon serves them in the Prometheus text format at
[`[metrics] listen`](settings.md#metrics-listen), and [`gossipsa metrics`](commands.md#metrics) prints them.
[Monitoring](../monitoring.md) has a scrape configuration, alert rules and a dashboard.

Each gateway reports its own view. Counters start at 0 when the daemon starts. The values of three labels are
listed elsewhere: [`condition`](json.md#health-conditions), [`reason`](json.md#reasons) and
[`event`](events.md).
"""


def all_families() -> tuple[Family, ...]:
    """Every metric that a daemon can export, with any kernel and IKE daemon."""
    identity = IdentityStatus(mesh="", site="", zone="", serial="", ends_s=0, ends_in_s=0, trust_version=0)
    status = GatewayStatus(name="", boot="", identity=identity, members=(), clients=(), copies={}, counts={})
    return metric_families(
        status, events={}, driver=[(name, 0) for name in COUNTERS], gauges=dict.fromkeys(GAUGES, 0)
    )


def metrics_page() -> Iterator[str]:
    """The blocks of the page."""
    families = {family.name: family for family in all_families()}
    internal = [families.pop(f"{name}_total") for name in COUNTERS]
    internal += [families.pop(name) for name in GAUGES]
    yield "# Metrics"
    yield _INTRODUCTION
    yield "## Health, gateways and clients"
    yield _table(families.values())
    yield "## Traffic and queues"
    yield (
        "These metrics help to diagnose the daemon itself. Those that concern charon or one kernel backend "
        "are exported only where that is in use, and some `gossipsa_ike_*` counters appear only once "
        "they are above 0."
    )
    yield _table(sorted(internal, key=lambda family: family.name))
    yield "## Process"
    yield (
        "The standard process metrics are served over HTTP only. `process_open_fds` is missing if the daemon "
        "may not read its own entry in `/proc`."
    )
    yield _table(sorted(metrics.process_families()), prefix=metrics.PROCESS_PREFIX)


def _table(families: Iterable[Family], *, prefix: str = metrics.PREFIX) -> str:
    return table(
        ("Metric", "Type", "Label", "Description"),
        (
            (anchored(f"{prefix}_{each.name}"), each.kind, each.label and f"`{each.label}`", prose(each.text))
            for each in families
        ),
    )
