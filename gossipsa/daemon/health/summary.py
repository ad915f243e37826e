"""Computes the health summary: one state, one line of text, and the reasons with their remedies."""

from collections.abc import Container, Iterable, Iterator, Sequence
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from gossipsa.daemon.features.registry import FEATURES
from gossipsa.daemon.finding_codes import Code
from gossipsa.daemon.health.client_reasons import (
    count_protected,
    protection_reasons,
    stranded_reasons,
    takeover_reasons,
    unserved_reasons,
)
from gossipsa.daemon.health.conditions import Condition, Reason, Severity, reason
from gossipsa.daemon.health.gateway_reasons import (
    UP_STATES,
    mesh_reasons,
    own_reasons,
    partition_reasons,
    peers,
    published_reasons,
    unheard_peers,
)
from gossipsa.daemon.health.joining import allow_for_joining
from gossipsa.findings import Check, Finding
from gossipsa.plain_text import form_for, plural
from gossipsa.status import GatewayStatus, Unserved

_ESSENTIAL = (Check.CONFIGURATION, Check.IDENTITY, Check.KERNEL, Check.CHARON)
"""A problem with one of these affects all clients of a gateway."""


class State(StrEnum):
    """The overall state: the severity of the most serious reason. Warnings alone leave it `healthy`."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    CRITICAL = "critical"


class Health(msgspec.Struct, frozen=True, kw_only=True):
    """The health summary."""

    state: State
    """`healthy`, `degraded` or `critical`."""
    summary: str
    """One line for people, such as `Degraded: 4 of 5 gateways up, 60 of 60 clients protected`."""
    scope: str
    """`gateway` if only this gateway's own clients and checks are covered; otherwise `mesh`."""
    gateways_up: int = 0
    """The gateways that are up, including this one."""
    gateways: int = 0
    """The gateways of the mesh, including this one, but not those that have left."""
    clients: int = 0
    """The clients served by the gateways that are covered."""
    protected: int = 0
    """The clients that are known to be protected. A client that has just connected is in neither count."""
    unprotected: int = 0
    """The clients that are known to be unprotected."""
    unproven: int = 0
    """How many of `protected` need a redirect that they are not known to follow."""
    reasons: tuple[Reason, ...] = ()
    """What is wrong or needs attention, the most serious first."""

    def worst(self, gateway: str) -> Severity | None:
        """The severity of the most serious reason that concerns a gateway."""
        return next((each.severity for each in self.reasons if gateway in each.gateways), None)


def assess(
    status: GatewayStatus | None,
    *,
    others: Sequence[GatewayStatus] | None = None,
    unserved: Iterable[Unserved] | None = None,
    findings: Iterable[Finding] | None = None,
    unchecked: Iterable[Reason] = (),
    total: int = 0,
) -> Health:
    """The health summary of one gateway, or of the mesh.

    Args:
        status: of the gateway that was asked; None if its daemon does not answer.
        others: of the other gateways that answered; None if they were not asked.
        unserved: all gateways' reports about the clients of dead gateways; None if they were not asked.
        findings: fresh results of `gossipsa doctor`. They replace the statuses' findings and faults.
        unchecked: what the caller could not check: see `not_checked_reason`.
        total: the clients to count in the summary line, if some are between two gateways, or at both.
    """
    statuses = () if status is None else (status, *(others or ()))
    if findings is None:
        found = [finding_reason(finding, each.name) for each in statuses for finding in each.findings]
        found += _fault_reasons(statuses)
    else:
        found = [finding_reason(finding, status.name if status else "") for finding in findings]
    if status is None:
        # Without a daemon nothing fails over, whatever the problem is.
        found = [_as_fault(each) if each.check is Check.MESH else each for each in found]
    explained = _with_charon_fault(found)
    found += (*unchecked, *status_reasons(statuses, unserved=unserved, explained=explained))
    reasons = _merged(found if status is None else allow_for_joining(found, status))
    counts = [count_protected(each) for each in statuses]
    members = [member for member in peers(status) if member.is_expected] if status else []
    health = Health(
        state=_state(reasons),
        summary="",
        scope="gateway" if others is None else "mesh",
        gateways_up=bool(status) + sum(member.state in UP_STATES for member in members),
        gateways=bool(status) + len(members),
        clients=sum(each.served for each in statuses),
        protected=sum(protected for protected, _ in counts),
        unprotected=sum(unprotected for _, unprotected in counts),
        unproven=sum(
            min(each.rehearsal.unproven, protected)
            for each, (protected, _) in zip(statuses, counts, strict=True)
            if each.rehearsal is not None
        ),
        reasons=reasons,
    )
    return replace(health, summary=_summary(health, status, total or health.clients))


def status_reasons(
    statuses: Sequence[GatewayStatus],
    *,
    unserved: Iterable[Unserved] | None = None,
    explained: Container[str] = (),
) -> Iterator[Reason]:
    """The reasons that follow from the statuses, without their findings. The first one's view counts.

    Args:
        explained: gateways for which a finding already says what is wrong with charon.
    """
    if not statuses:
        return
    yield from mesh_reasons(statuses[0])
    yield from partition_reasons(statuses)
    yield from stranded_reasons(statuses)
    for feature in FEATURES:
        yield from feature.reasons(statuses)
    for member in unheard_peers(statuses):
        yield from published_reasons(member)
    reported = () if unserved is None else tuple(unserved_reasons(statuses[0], unserved))
    yield from reported
    # The reports count each client once, but cover only the clients of dead gateways.
    covered = {each.condition for each in reported}
    if unserved is not None:
        covered.add(Condition.FAILOVER_IN_PROGRESS)
    for status in statuses:
        yield from own_reasons(status, is_charon_explained=status.name in explained)
        yield from protection_reasons(status)
        if status.rehearsal is not None and status.rehearsal.obstacle and status.name not in explained:
            cause = f"no client can fail over: {status.rehearsal.obstacle.partition(': ')[2]}"
            remedy = "run `gossipsa doctor` there"
            yield reason(Condition.GATEWAY_FAULT, Check.CHARON, status.name, cause, remedy)
        yield from (each for each in takeover_reasons(status) if each.condition not in covered)


def explained_gateways(findings: Iterable[Finding], *, examined: str) -> set[str]:
    """The argument `explained` of `status_reasons`. A finding that names no gateway is about `examined`."""
    return _with_charon_fault(finding_reason(finding, examined) for finding in findings)


def _with_charon_fault(reasons: Iterable[Reason]) -> set[str]:
    return {
        name
        for each in reasons
        if (each.check, each.condition) == (Check.CHARON, Condition.GATEWAY_FAULT)
        for name in each.gateways
    }


def not_checked_reason(gateway: str, cause: str, remedy: str, *, check: Check = Check.CLIENTS) -> Reason:
    """Says that something could not be checked, which keeps the state from being `healthy`."""
    return reason(Condition.NOT_CHECKED, check, gateway, cause, remedy)


def _fault_reasons(statuses: Sequence[GatewayStatus]) -> Iterator[Reason]:
    """What each gateway has found by comparison, and what the first has heard from those without a status."""
    answering, conditions = {each.name for each in statuses}, {each.value: each for each in Condition}
    for status in statuses:
        for each in status.faults:
            if each.by == status.name or (status is statuses[0] and each.by not in answering):
                condition = conditions.get(each.condition, Condition.CHECK_PROBLEM)
                yield reason(condition, each.check, each.gateway, each.cause, each.remedy, code=each.code)


def finding_reason(finding: Finding, examined: str) -> Reason:
    """A finding of `gossipsa doctor` as a reason. One that names no gateway is about `examined`."""
    if finding.severity == "problem":
        condition = Condition.GATEWAY_FAULT if finding.check in _ESSENTIAL else Condition.CHECK_PROBLEM
    else:
        condition = Condition.NOT_CHECKED if finding.code == Code.NOT_CHECKED else Condition.CHECK_WARNING
    return reason(
        condition,
        finding.check,
        finding.gateway or examined,
        finding.cause,
        finding.remedy,
        code=finding.code,
    )


def _as_fault(found: Reason) -> Reason:
    if found.condition is not Condition.CHECK_PROBLEM:
        return found
    return replace(found, condition=Condition.GATEWAY_FAULT, severity=Condition.GATEWAY_FAULT.severity)


def _merged(reasons: Iterable[Reason]) -> tuple[Reason, ...]:
    """Each distinct reason once, with all its gateways, in an order that does not depend on the input's."""
    gateways: dict[Reason, set[str]] = {}
    for each in reasons:
        gateways.setdefault(replace(each, gateways=()), set()).update(each.gateways)
    merged = [replace(each, gateways=tuple(sorted(names))) for each, names in gateways.items()]
    conditions, checks = list(Condition), list(Check)
    merged.sort(
        key=lambda it: (conditions.index(it.condition), checks.index(it.check), it.gateways, it.cause)
    )
    return tuple(merged)


def _state(reasons: Iterable[Reason]) -> State:
    severities = {each.severity for each in reasons}
    if Severity.CRITICAL in severities:
        return State.CRITICAL
    return State.DEGRADED if Severity.DEGRADED in severities else State.HEALTHY


def _summary(health: Health, status: GatewayStatus | None, total: int) -> str:
    conditions = dict.fromkeys(each.condition for each in health.reasons)
    if health.unprotected:
        # The client counts in the summary line already show this.
        conditions.pop(Condition.CLIENTS_UNPROTECTED, None)
    parts = [each.headline for each in conditions if each.headline][:1]
    if status is None:
        parts = ["no status from gossipsa on this gateway"]
    else:
        has_left = sum(not member.is_expected for member in peers(status))
        up = f"{health.gateways_up} of {plural(health.gateways, 'gateway')} up"
        counts = [f"{up} ({has_left} stopped or removed)" if has_left else up, _clients(health, total)]
        parts = [*parts, *counts] if health.state is State.CRITICAL else [*counts, *parts]
    if warnings := sum(each.severity is Severity.WARNING for each in health.reasons):
        parts.append(plural(warnings, "warning"))
    return f"{health.state.capitalize()}: {', '.join(parts)}"


def _clients(health: Health, total: int) -> str:
    noun = f"{'local ' if health.scope == 'gateway' else ''}{form_for(total, 'client')}"
    if not total:
        return f"no {noun}"
    unproven = f", {health.unproven} relying on an unproven redirect" if health.unproven else ""
    if health.unprotected:
        return f"{min(health.unprotected, total)} of {total} {noun} unprotected{unproven}"
    protected = min(health.protected, total)
    unconfirmed = min(health.clients, total) - protected
    note = f" ({unconfirmed} not confirmed yet)" if unconfirmed else ""
    return f"{max(0, protected - health.unproven)} of {total} {noun} protected{note}{unproven}"
