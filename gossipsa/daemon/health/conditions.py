"""The conditions that the health summary reports. This is the only place that assigns their severities."""

from enum import StrEnum
from typing import Self

import msgspec

from gossipsa.findings import Check


class Severity(StrEnum):
    """How serious a condition is, the most serious first."""

    CRITICAL = "critical"
    """Clients are without service, or none of a gateway's clients could fail over, or that is imminent."""
    DEGRADED = "degraded"
    """A gateway is down, some clients would not fail over, or this could not be checked."""
    WARNING = "warning"
    """Failover works, but something needs attention. The state stays `healthy`."""


class Condition(StrEnum):
    """The kinds of reasons. Scripts and alert rules can rely on these names.

    Each has its name, its severity, and optionally a headline for the summary line. Reasons are shown in this
    order, so keep it by severity.
    """

    CLIENTS_NOT_SERVED = "clients-not-served", Severity.CRITICAL, "clients without service"
    """Clients could not be taken over, their packets are dropped, or something that they need is missing."""
    ADDRESS_NOT_SERVED = "address-not-served", Severity.CRITICAL, "service address down"
    """A service address has no holder or cannot be reached, or its holder's charon or uplink is down."""
    IDENTITY_REFUSED = "identity-refused", Severity.CRITICAL, "mesh identity refused"
    """A gateway is excluded from the mesh: its mesh identity is invalid, is refused, or is used twice."""
    NO_STANDBY = "no-standby", Severity.CRITICAL, "no standby"
    """A gateway cannot reach any other gateway."""
    GATEWAY_FAULT = "gateway-fault", Severity.CRITICAL, "gateway fault"
    """A fault in a gateway's configuration, kernel or charon prevents failover."""
    IDENTITY_EXPIRES_NOW = "identity-expires-now", Severity.CRITICAL, "mesh identity about to expire"
    """A mesh identity expires within 3 days."""
    GATEWAY_DOWN = "gateway-down", Severity.DEGRADED
    """A gateway has been declared dead, or was shut down."""
    FAILOVER_IN_PROGRESS = "failover-in-progress", Severity.DEGRADED, "failover in progress"
    """Clients of a gateway that is down are being taken over."""
    CLIENTS_UNPROTECTED = "clients-unprotected", Severity.DEGRADED, "unprotected clients"
    """Some clients would not fail over."""
    ADDRESS_UNPROTECTED = "address-unprotected", Severity.DEGRADED, "service address without standby"
    """No standby would take over a service address."""
    GROUP_INCOMPLETE = "group-incomplete", Severity.DEGRADED, "incomplete address group"
    """A gateway could not place all addresses and routes of a group."""
    VIRTUAL_IP_CONFLICT = "virtual-ip-conflict", Severity.DEGRADED, "duplicate virtual IP"
    """Two clients have the same virtual IP."""
    POOL_EXHAUSTED = "pool-exhausted", Severity.DEGRADED, "no virtual IP for new clients"
    """A pool is full, or a gateway cannot lease its free addresses."""
    GATEWAYS_DIFFER = "gateways-differ", Severity.DEGRADED, "gateways differ"
    """The gateways' connections, pools, users or trusted authorities differ."""
    CHECK_PROBLEM = "check-problem", Severity.DEGRADED, "failed checks"
    """Another check of `gossipsa doctor` found a problem."""
    TRACK_FAILED = "track-failed", Severity.DEGRADED
    """A check of `[track]` has failed on a gateway."""
    DRILL_FAILED = "drill-failed", Severity.DEGRADED, "failed drill"
    """A gateway did not carry the test traffic of a drill."""
    NOT_VERIFIED = "not-verified", Severity.DEGRADED, "failover not verified"
    """`[verify]` has targets, but a standby has no recent drill that passed or failed."""
    NOT_CHECKED = "not-checked", Severity.DEGRADED, "incomplete checks"
    """Something that failover depends on could not be checked."""
    GATEWAY_SUSPECTED = "gateway-suspected", Severity.WARNING
    """A gateway has just missed a probe. It either answers again or is declared dead within moments."""
    GATEWAY_FLAPPING = "gateway-flapping", Severity.WARNING
    """A gateway has failed and returned repeatedly."""
    GATEWAY_REFUSED = "gateway-refused", Severity.WARNING
    """A host tries to join the mesh, and its mesh identity is refused."""
    PATH_BLOCKED = "path-blocked", Severity.WARNING
    """UDP or TCP is blocked between two gateways that are both up."""
    IDENTITY_EXPIRES = "identity-expires", Severity.WARNING
    """A mesh identity expires within 30 days."""
    FEW_REPLICAS = "few-replicas", Severity.WARNING
    """Clients are protected, but by fewer replicas than are configured and available."""
    DRAINING = "draining", Severity.WARNING
    """A gateway is drained."""
    RADIUS_ACCOUNTING = "radius-accounting", Severity.WARNING
    """RADIUS accounting would not survive a move, or its server does not answer."""
    OLDER_RELEASE = "older-release", Severity.WARNING
    """A gateway runs an older version of gossipsa."""
    CHECK_WARNING = "check-warning", Severity.WARNING
    """A check of `gossipsa doctor` gave a warning."""

    severity: Severity
    headline: str

    def __new__(cls, name: str, severity: Severity = Severity.WARNING, headline: str = "") -> Self:
        member = str.__new__(cls, name)
        member._value_, member.severity, member.headline = name, severity, headline
        return member


class Reason(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that is wrong or needs attention, and what to do about it."""

    condition: Condition
    """The kind of reason."""
    severity: Severity
    """`critical`, `degraded` or `warning`. It follows from `condition`."""
    check: Check
    """The subject under which `gossipsa doctor` lists it."""
    gateways: tuple[str, ...]
    """The gateways concerned. A reason that applies to several gateways is listed once."""
    cause: str
    """What is wrong. The wording may change between versions."""
    remedy: str
    """What to do; may be empty."""
    code: str = ""
    """The `code` of the finding behind it; may be empty."""


def reason(
    condition: Condition, check: Check, gateway: str, cause: str, remedy: str, *, code: str = ""
) -> Reason:
    """A reason about one gateway, or about none in particular if `gateway` is empty."""
    return Reason(
        condition=condition,
        severity=condition.severity,
        check=check,
        gateways=(gateway,) if gateway else (),
        cause=cause,
        remedy=remedy,
        code=code,
    )
