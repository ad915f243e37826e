"""A gateway's metrics, and the text format of Prometheus (version 0.0.4) for the admin socket."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from gossipsa.daemon.event_levels import ERRORS, WARNINGS
from gossipsa.daemon.metric_texts import text_of
from gossipsa.health.conditions import Condition
from gossipsa.health.summary import State, assess
from gossipsa.replication.obstacles import Obstacle
from gossipsa.status import GatewayStatus, MemberStatus

PREFIX = "gossipsa"
_MEMBER_STATES = ("alive", "suspect", "failed", "left")
_ROLES = ("owner", "replica")


class Family(NamedTuple):
    """One metric: a value, or values that differ in one label."""

    name: str
    kind: str
    """gauge or counter."""
    text: str
    values: Mapping[str, float]
    label: str = ""
    """Empty if there is one value, of the key ""."""


def metric_families(
    status: GatewayStatus,
    *,
    events: Mapping[str, int],
    driver: Iterable[tuple[str, int]],
    gauges: Mapping[str, int],
) -> tuple[Family, ...]:
    """All metrics of one gateway.

    Args:
        events: how often each event was reported.
        driver: numbers of the driver that only grow.
        gauges: numbers of the driver as they are now.
    """
    members = status.members
    rehearsal = status.rehearsal
    health = assess(status)
    conditions = {reason.condition for reason in health.reasons}
    return (
        _family(
            "health",
            "1 for the state that `gossipsa status` reports on this gateway, 0 for the other two.",
            "state",
            {state.value: int(state is health.state) for state in State},
        ),
        _family(
            "health_condition",
            "1 while a condition is among the reasons that `gossipsa status` lists on this gateway.",
            "condition",
            {condition.value: int(condition in conditions) for condition in Condition},
        ),
        # Zeros are said too: nothing can be compared with a value that is not there.
        _family("members", "Gateways of the mesh by state.", "state", _members_by_state(members)),
        _family(
            "findings",
            "What `gossipsa doctor` finds wrong on this gateway, by severity.",
            "severity",
            {"problem": 0, "warning": 0} | Counter(finding.severity for finding in status.findings),
        ),
        _family(
            "closed_ways",
            "Live gateways to which a way is closed.",
            "way",
            Counter(way for member in members for way in member.closed),
        ),
        _family(
            "clients",
            "Clients whose record is here, by role.",
            "role",
            {**dict.fromkeys(_ROLES, 0), **status.roles},
        ),
        _family(
            "copies",
            "Own clients by acknowledged copies that no replica has refused.",
            "copies",
            status.copies,
        ),
        _family(
            "immovable_clients",
            "Unprotected own clients, by reason.",
            "reason",
            {obstacle.value: status.immovable.get(obstacle.value, 0) for obstacle in Obstacle},
        ),
        _family(
            "rehearsal_carried_clients",
            "Own clients that each gateway would take over if this one died now.",
            "gateway",
            rehearsal.carried if rehearsal is not None else {},
        ),
        _family(
            "rehearsal_left_clients",
            "Own clients that would have to reconnect if this gateway died now, by reason.",
            "reason",
            rehearsal.left if rehearsal is not None else {},
        ),
        _family(
            "round_trip_seconds",
            "Round-trip time to a gateway.",
            "gateway",
            {each.name: _seconds(each.round_trip_ms) for each in members if each.round_trip_ms is not None},
        ),
        _family(
            "round_trip_estimate_seconds",
            "Round-trip time to a gateway as network coordinates tell it.",
            "gateway",
            {each.name: _seconds(each.estimate_ms) for each in members if each.estimate_ms is not None},
        ),
        _family(
            "identity_end_timestamp_seconds",
            "When the identity of a gateway ends, in seconds since 1970.",
            "gateway",
            {
                **{each.name: each.ends_s for each in members if each.ends_s and each.state != "left"},
                status.name: status.identity.ends_s,
            },
        ),
        # From the start, so that the first one is an increase, and can alert.
        Family(
            "events_total",
            "counter",
            "Reported events by name.",
            {**dict.fromkeys(ERRORS | WARNINGS, 0), **events},
            "event",
        ),
        _single("members_flapping", "Gateways that keep failing and returning.", _count_flapping(members)),
        _single("name_lost", "1 if a newer host has this gateway's name.", int(status.name_lost)),
        _single("draining", "1 while this gateway is being emptied.", int(status.draining)),
        _single("trust_list_version", "Version of the trust list.", status.identity.trust_version),
        _single(
            "short_of_copies_seconds",
            "Age of the oldest lack of copies; 0 without.",
            status.short_since_s or 0,
        ),
        *(
            Family(f"{name}_total", "counter", f"{text_of(name)}, since the start.", {"": number})
            for name, number in driver
        ),
        *(_single(name, f"{text_of(name)}.", number) for name, number in gauges.items()),
    )


def render_text(families: Iterable[Family], *, prefix: str = PREFIX) -> str:
    """The metrics as Prometheus reads them."""
    lines: list[str] = []
    for family in families:
        name = f"{prefix}_{family.name}"
        lines += [f"# HELP {name} {family.text}", f"# TYPE {name} {family.kind}"]
        for key, value in sorted(family.values.items()):
            label = f'{{{family.label}="{_escaped(key)}"}}' if family.label else ""
            lines.append(f"{name}{label} {value}")
    return "\n".join(lines) + "\n"


def _family(name: str, text: str, label: str, values: Mapping[str, float]) -> Family:
    return Family(name, "gauge", text, values, label)


def _single(name: str, text: str, value: float) -> Family:
    return Family(name, "gauge", text, {"": value})


def _members_by_state(members: Sequence[MemberStatus]) -> dict[str, int]:
    return {**dict.fromkeys(_MEMBER_STATES, 0), **Counter(member.state for member in members)}


def _count_flapping(members: Sequence[MemberStatus]) -> int:
    return sum(member.flapping for member in members)


def _seconds(milliseconds: float) -> float:
    return round(milliseconds / 1000, 6)


def _escaped(value: str) -> str:
    return value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
