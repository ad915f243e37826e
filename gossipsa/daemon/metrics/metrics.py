"""A gateway's metrics, and their rendering by prometheus-client."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import SimpleNamespace

lazy from prometheus_client import PROCESS_COLLECTOR, generate_latest
lazy from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.declarations import Family, gauge, labelled_gauge
from gossipsa.daemon.events.event_catalogue import ERRORS, WARNINGS
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.daemon.health.conditions import Condition
from gossipsa.daemon.health.summary import State, assess
from gossipsa.daemon.metrics.connection_sessions import LABELS_MAX, OTHERS
from gossipsa.daemon.metrics.metric_texts import text_of
from gossipsa.status import GatewayStatus, MemberStatus

PREFIX = "gossipsa"
PROCESS_PREFIX = "process"
_MEMBER_STATES = ("alive", "suspect", "failed", "left")
_ROLES = ("owner", "replica")


def metric_families(
    status: GatewayStatus,
    *,
    events: Mapping[str, int],
    driver: Iterable[tuple[str, int]],
    gauges: Mapping[str, int],
    sessions: Mapping[str, int] = frozendict(),
) -> tuple[Family, ...]:
    """All metrics of one gateway.

    Args:
        events: how often each event was reported.
        driver: the counters of sockets, kernel and IKE daemon, by name.
        gauges: queue lengths and open connections, by name.
        sessions: the result of `ConnectionSessions.by_label`.
    """
    members = status.members
    rehearsal = status.rehearsal
    health = assess(status)
    conditions = {reason.condition for reason in health.reasons}
    return (
        labelled_gauge(
            "health",
            "1 for the state that `gossipsa status` reports on this gateway (healthy, degraded or "
            "critical), 0 for the other two.",
            "state",
            {state.value: int(state is health.state) for state in State},
        ),
        labelled_gauge(
            "health_condition",
            "1 while a condition is among the reasons that `gossipsa status` lists on this gateway.",
            "condition",
            {condition.value: int(condition in conditions) for condition in Condition},
        ),
        # Zeros are exported too, because an alert rule cannot compare a missing series.
        labelled_gauge(
            "members",
            "Other gateways of the mesh, by state: alive, suspect, failed or left.",
            "state",
            _members_by_state(members),
        ),
        labelled_gauge(
            "findings",
            "Findings of this gateway's periodic self-check, by severity: problem or warning.",
            "severity",
            {"problem": 0, "warning": 0} | Counter(finding.severity for finding in status.findings),
        ),
        labelled_gauge(
            "closed_ways",
            "Live gateways with a blocked path: `datagrams to it` or `datagrams from it` (UDP), or "
            "`stream` (TCP).",
            "way",
            Counter(path for member in members for path in member.closed),
        ),
        labelled_gauge(
            "clients",
            "Clients on this gateway, by role: owner (served here), replica (a copy), or the step of a "
            "takeover.",
            "role",
            {**dict.fromkeys(_ROLES, 0), **status.roles},
        ),
        labelled_gauge(
            "connection_sessions",
            "Sessions that this gateway serves, by strongSwan connection; 0 for a loaded one without any. "
            f"Beyond {LABELS_MAX} connections, zeros are left out, and the rest is summed as `{OTHERS}`.",
            "connection",
            sessions,
        ),
        labelled_gauge(
            "copies",
            "This gateway's clients, by their number of usable, acknowledged copies.",
            "copies",
            status.copies,
        ),
        labelled_gauge(
            "immovable_clients",
            "This gateway's unprotected clients by reason, except those that only lack a copy.",
            "reason",
            {obstacle.value: status.immovable.get(obstacle.value, 0) for obstacle in IneligibleReason},
        ),
        labelled_gauge(
            "rehearsal_carried_clients",
            "This gateway's clients that each standby would take over if this gateway failed now.",
            "gateway",
            rehearsal.carried if rehearsal is not None else {},
        ),
        labelled_gauge(
            "rehearsal_left_clients",
            "This gateway's clients that would have to reconnect if it failed now, by reason.",
            "reason",
            rehearsal.left if rehearsal is not None else {},
        ),
        labelled_gauge(
            "round_trip_seconds",
            "Measured round-trip time to another gateway.",
            "gateway",
            {each.name: _seconds(each.round_trip_ms) for each in members if each.round_trip_ms is not None},
        ),
        labelled_gauge(
            "round_trip_estimate_seconds",
            "Round-trip time to another gateway, estimated from network coordinates.",
            "gateway",
            {each.name: _seconds(each.estimate_ms) for each in members if each.estimate_ms is not None},
        ),
        labelled_gauge(
            "identity_end_timestamp_seconds",
            "When a gateway's mesh identity expires, in Unix seconds.",
            "gateway",
            {
                **{each.name: each.ends_s for each in members if each.ends_s and each.state != "left"},
                status.name: status.identity.ends_s,
            },
        ),
        # Warnings and errors start at 0, so that an alert rule sees their first occurrence as an increase.
        Family(
            "events_total",
            "counter",
            "Events by name. Warnings, errors, `client-moved` and `client-handed-over` start at 0; other "
            "events appear when they first occur.",
            {**dict.fromkeys(ERRORS | WARNINGS | {"client-moved", "client-handed-over"}, 0), **events},
            "event",
        ),
        labelled_gauge(
            "address_held",
            "For each service address: 1 if this gateway holds it, otherwise 0.",
            "address",
            {each.address: int(each.state == "held") for each in status.addresses},
        ),
        gauge("members_flapping", "Gateways that keep failing and returning.", _count_flapping(members)),
        gauge("name_lost", "1 if a newer host uses this gateway's mesh identity.", int(status.name_lost)),
        gauge("draining", "1 while this gateway is draining.", int(status.draining)),
        gauge(
            "clients_armed",
            "Copies for which the kernel's messages are prepared.",
            sum(status.armed.values()),
        ),
        gauge(
            "trust_list_version",
            "Version of the trust list that this gateway uses.",
            status.identity.trust_version,
        ),
        gauge(
            "short_of_copies_seconds",
            "Longest time for which one of this gateway's clients has had too few copies; 0 if all have "
            "enough.",
            status.short_since_s or 0,
        ),
        *(family for feature in FEATURES for family in feature.metrics(status)),
        *_counters(driver),
        *(gauge(name, f"{text_of(name)}.", number) for name, number in gauges.items()),
    )


def render_text(families: Iterable[Family], *, prefix: str = PREFIX) -> str:
    """Render metrics in the Prometheus text format."""
    metrics = []
    for family in families:
        kind = CounterMetricFamily if family.kind == "counter" else GaugeMetricFamily
        metric = kind(f"{prefix}_{family.name}", family.text, labels=[family.label] if family.label else [])
        for key, value in sorted(family.values.items()):
            metric.add_metric([key] if family.label else [], value)
        metrics.append(metric)
    text = generate_latest(SimpleNamespace(collect=lambda: metrics)).decode()
    return "\n".join(map(_with_plain_integer, text.split("\n")))


def _with_plain_integer(line: str) -> str:
    """The library writes `3.0` and `1.9e+09`, which shell scripts that read `gossipsa metrics` cannot use."""
    series, _, value = line.rpartition(" ")
    is_integer = line and not line.startswith("#") and float(value).is_integer()
    return f"{series} {float(value):.0f}" if is_integer else line


def process_families() -> tuple[Family, ...]:
    """The standard metrics of this process, named without `PROCESS_PREFIX`."""
    return tuple(
        Family(
            sample.name.removeprefix(f"{PROCESS_PREFIX}_"),
            metric.type,
            metric.documentation,
            {"": sample.value},
        )
        for metric in PROCESS_COLLECTOR.collect()
        for sample in metric.samples
    )


def _counters(counts: Iterable[tuple[str, int]]) -> Iterator[Family]:
    for name, number in counts:
        yield Family(f"{name}_total", "counter", f"{text_of(name)}.", {"": number})


def _members_by_state(members: Sequence[MemberStatus]) -> dict[str, int]:
    return {**dict.fromkeys(_MEMBER_STATES, 0), **Counter(member.state for member in members)}


def _count_flapping(members: Sequence[MemberStatus]) -> int:
    return sum(member.flapping for member in members)


def _seconds(milliseconds: float) -> float:
    return round(milliseconds / 1000, 6)
