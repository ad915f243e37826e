"""Combines what all gateways report into the result of `gossipsa doctor`. No IO."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec
from msgspec.structs import replace

from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.doctor.exposure_checks import check_exposure
from gossipsa.daemon.doctor.firewall_checks import check_firewall
from gossipsa.daemon.doctor.firewall_rules import FirewallHook
from gossipsa.daemon.doctor.mesh_checks import (
    check_key_exchange,
    check_paths,
    check_refusals,
    check_statuses,
)
from gossipsa.daemon.features.feature import MeshFacts
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.daemon.health.conditions import Reason
from gossipsa.daemon.health.summary import Health, assess, explained_gateways, not_checked_reason
from gossipsa.findings import (
    OF_GATEWAY,
    Check,
    Examination,
    Finding,
    NotChecked,
    Outcome,
    Survey,
    named,
    not_checked,
    problem,
)
from gossipsa.status import DrillResult, GatewayStatus, Happening, SteeringStatus

_COMPARED = (
    Check.CLOCK,
    Check.ADDRESSES,
    Check.PORTS,
    Check.MTU,
    Check.KERNEL,
    Check.CONNECTIONS,
    Check.POOLS,
    Check.ALGORITHMS,
)
NOT_TESTED = (
    "whether firewalls forward the traffic of a client that failed over",
    "whether routers and the cloud follow a moved address",
    "whether each charon has reloaded the passwords and proposals in its files",
)


class Diagnosis(msgspec.Struct, frozen=True, kw_only=True):
    """What `gossipsa doctor --json` prints."""

    gateway: str
    """The gateway on which the command ran; empty if its daemon does not answer."""
    findings: tuple[Finding, ...]
    """The problems and warnings on all gateways."""
    healthy: tuple[Check, ...] = ()
    """The checks that ran completely, on every live gateway, and found nothing."""
    compared: tuple[str, ...] = ()
    """The gateways that reported their settings, including this one."""
    healthy_here: tuple[Check, ...] = ()
    """The checks that ran completely on this gateway, and found nothing there."""
    not_checked: tuple[NotChecked, ...] = ()
    """The checks that could not run."""
    not_tested: tuple[str, ...] = NOT_TESTED
    """What failover also depends on, and `doctor` never tests."""
    health: Health | None = None
    """The health summary of the mesh, with the findings as its reasons. The command always prints it."""
    drills: tuple[DrillResult, ...] = ()
    """The latest failover drills of all gateways that have `[verify] targets`."""
    steering: SteeringStatus | None = None
    """The public address of this gateway; None without `[addresses] public`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshReports:
    """What the running daemon reports about itself, and has collected from other gateways."""

    status: GatewayStatus
    examinations: Mapping[str, Examination] = field(default_factory=dict)
    """The examinations by gateway, including the daemon's own."""
    statuses: Mapping[str, GatewayStatus] = field(default_factory=dict)
    """The statuses of the other gateways, without clients."""
    silent: Sequence[str] = ()
    """Live gateways that were asked, and sent no usable examination."""
    not_asked: int = 0
    """How many gateways were beyond the number that is asked."""
    events: Sequence[Happening] = ()


def diagnose_alone(own: Examination, why: Finding) -> Diagnosis:
    """The diagnosis of a gateway whose daemon does not answer."""
    reason = "gossipsa does not answer, so no other gateway was examined or compared"
    gap = not_checked(Check.FIREWALL, Check.MESH, Check.CLIENTS, *_COMPARED, reason=reason, required=True)
    findings = (*own.findings, why)
    here = _without_findings(own.checked, findings)
    return Diagnosis(
        gateway="",
        findings=findings,
        healthy=tuple(check for check in here if check not in _COMPARED),
        healthy_here=here,
        not_checked=(*own.not_checked, gap),
        health=assess(None, findings=findings, unchecked=gap_reasons((*own.not_checked, gap), own="")),
    )


def diagnose_mesh(
    own: Examination, reports: MeshReports, *, firewall: tuple[Sequence[FirewallHook], Sequence[str]] | None
) -> Diagnosis:
    """The diagnosis of a mesh.

    Args:
        own: the examination of this gateway by the command itself.
        firewall: this host's hooks, and why any listing failed; None if they were not listed.
    """
    name = reports.status.name
    others = {other: each for other, each in sorted(reports.examinations.items()) if other != name}
    digests = {name: own.digest, **{other: each.digest for other, each in others.items()}}
    survey = Survey()
    survey.run(map(Check, own.checked), (*own.findings, *own.not_checked))
    survey.add(_seen_by_daemon(own, reports.examinations.get(name)))
    survey.run((Check.MESH, Check.CLIENTS), check_refusals(reports.status))
    checked_here = survey.checked
    survey.add(check_key_exchange(reports.status))
    for other, each in others.items():
        survey.add(_of_other(other, each, reports.statuses.get(other)))
    survey.add(_unexamined(reports))
    is_complete = not (reports.silent or reports.not_asked)
    survey.add(compare(digests, own=name, is_complete=is_complete))
    survey.add(check_paths(reports.events))
    if firewall is not None:
        survey.add(check_firewall(firewall[0], digests, own=name))
        survey.add(check_exposure(firewall[0], own.digest, reports.status.members))
        survey.add([_firewall_gap(firewall[1])])
    mesh = MeshFacts(name, digests, () if firewall is None else firewall[0], reports.status)
    for feature in FEATURES:
        survey.add(feature.check_mesh(mesh))
    if with_charon := [other for other, each in others.items() if each.digest.charon_version]:
        reason = f"the rules of {named(with_charon)} were not listed"
        remedy = "run `gossipsa doctor` on each gateway"
        survey.add([not_checked(Check.FIREWALL, reason=reason, remedy=remedy)])
    statuses = [each for other, each in sorted(reports.statuses.items()) if other != name]
    explained = explained_gateways(survey.findings, examined=name)
    of_statuses = check_statuses([reports.status, *statuses], explained=explained)
    findings = tuple(dict.fromkeys((*survey.findings, *of_statuses)))
    unchecked = gap_reasons(survey.not_checked, own=name)
    return Diagnosis(
        gateway=name,
        findings=findings,
        healthy=_without_findings(survey.checked, findings),
        healthy_here=_without_findings(
            checked_here, [each for each in findings if each.gateway in ("", name)]
        ),
        compared=tuple(sorted(digests)),
        not_checked=tuple(dict.fromkeys(survey.not_checked)),
        health=assess(reports.status, others=statuses, findings=survey.findings, unchecked=unchecked),
        drills=tuple(drill for each in (reports.status, *statuses) for drill in each.drills),
        steering=reports.status.steering,
    )


def affects_health(gap: NotChecked) -> bool:
    """True if, without these checks, it is not known whether clients would fail over."""
    return gap.required or Check.CLIENTS in gap.checks


def gap_reasons(gaps: Iterable[NotChecked], *, own: str) -> Iterator[Reason]:
    """The checks that could not run, as far as they keep the mesh from being `healthy`."""
    for gap in filter(affects_health, gaps):
        what = "most checks" if len(gap.checks) > len(_COMPARED) else f"the checks of {', '.join(gap.checks)}"
        check = next((each for each in Check if each.value in gap.checks), Check.MESH)
        cause = f"{what} could not run: {gap.reason}"
        yield not_checked_reason(gap.gateway or own, cause, gap.remedy, check=check)


def _without_findings(checked: Sequence[str], findings: Iterable[Finding]) -> tuple[Check, ...]:
    faulty = {finding.check for finding in findings}
    return tuple(check for check in Check if check in checked and check not in faulty)


def _seen_by_daemon(own: Examination, daemon: Examination | None) -> Iterator[Finding]:
    """The daemon has other permissions than the command, and may run with an older configuration."""
    if daemon is None:
        return
    if own.digest.charon_version and Check.CHARON in daemon.checked and not daemon.digest.charon_version:
        yield problem(
            Check.CHARON,
            "charon answers this command, but not the gossipsa daemon",
            "restart gossipsa if ike.vici_path has changed. If charon runs as its own user (charon.user), "
            "gossipsa's service needs CAP_DAC_OVERRIDE or charon's group (SupplementaryGroups)",
        )
        return
    known = {finding.check for finding in own.findings if finding.severity == "problem"}
    for finding in daemon.findings:
        if finding.severity == "problem" and finding.check not in known:
            remedy = "the running daemon still reports this: if you have corrected it, run `gossipsa restart`"
            yield replace(finding, remedy=remedy)


def _of_other(name: str, examination: Examination, status: GatewayStatus | None) -> Iterator[Outcome]:
    yield from (replace(each, gateway=name) for each in examination.findings)
    yield from (replace(each, gateway=name) for each in examination.not_checked)
    explained = {*examination.checked, *(check for each in examination.not_checked for check in each.checks)}
    if unexplained := [check for check in OF_GATEWAY if check not in explained]:
        yield not_checked(*unexplained, reason="it did not run these checks", gateway=name)
    for each in status.faults if status else ():
        if each.by == name and each.check is Check.FIREWALL:
            yield problem(each.check, each.cause, each.remedy, gateway=name)
    if status is None:
        yield not_checked(Check.CLIENTS, reason="it did not send its status", required=True, gateway=name)
    elif status.owned and status.rehearsal is None:
        reason = "it has just started, and has not yet determined which clients are protected"
        yield not_checked(Check.CLIENTS, reason=reason, remedy="try again in a few seconds", gateway=name)


def _unexamined(reports: MeshReports) -> Iterator[NotChecked]:
    everything = (*OF_GATEWAY, Check.CLIENTS)
    there = "run `gossipsa doctor` there"
    for name in reports.silent:
        reason = "it is alive, but did not report its checks"
        yield not_checked(*everything, reason=reason, remedy=there, required=True, gateway=name)
    if reports.not_asked:
        reason = f"the mesh is too large to query fully, so the most distant {reports.not_asked} were skipped"
        yield not_checked(*everything, reason=reason, remedy=there)


def _firewall_gap(failures: Sequence[str]) -> NotChecked:
    return not_checked(
        Check.FIREWALL,
        reason=f"not all rules could be listed ({named(failures)})"
        if failures
        else "only forwarding and source NAT rules that name a pool were compared",
        remedy="make sure that this host forwards the traffic of every gateway's pools",
    )
