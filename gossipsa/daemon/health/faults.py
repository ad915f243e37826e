"""Picks out what breaks clients' traffic or logins: for the other gateways, and for the cost of a stop."""

from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from gossipsa.core.inspection.stop_plan import ARRIVING
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.daemon.features.feature import MeshFacts
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.daemon.finding_codes import Code
from gossipsa.daemon.health.conditions import Condition, Reason
from gossipsa.daemon.health.outcome_reasons import outcome_reasons
from gossipsa.daemon.health.summary import assess, finding_reason
from gossipsa.findings import Check, Finding, GatewayDigest
from gossipsa.status import DrillResult, Fault, GatewayStatus, StopCost
lazy from gossipsa.daemon.doctor.comparison import compare

_SHARED = (
    Condition.CLIENTS_NOT_SERVED,
    Condition.GATEWAY_FAULT,
    Condition.CHECK_PROBLEM,
    Condition.DRILL_FAILED,
    Condition.POOL_EXHAUSTED,
)
_BREAKING = (*_SHARED, Condition.TRACK_FAILED)
"""Failed checks of `[track]` reach the other gateways by gossip."""
_FULL_HERE = (Condition.POOL_EXHAUSTED, True)
_TEXT_MAX = 1_024
_NO_TARGETS = "whether {} would carry the clients' traffic: drills need `[verify] targets`"


def own_faults(status: GatewayStatus) -> tuple[Fault, ...]:
    """What a gateway has found itself, and the membership protocol does not spread."""
    reasons = [finding_reason(each, status.name) for each in status.findings]
    reasons += (each for feature in FEATURES for each in feature.reasons([status]))
    reasons += outcome_reasons(status)
    firewall = (each for each in status.faults if each.by == status.name and each.check is Check.FIREWALL)
    return (*_as_faults((each for each in reasons if each.condition in _SHARED), by=status.name), *firewall)


def compared_findings(digests: Mapping[str, GatewayDigest], *, own: str, is_complete: bool) -> list[Finding]:
    """What `gossipsa doctor` finds by comparing the gateways."""
    outcomes = (each for feature in FEATURES for each in feature.check_mesh(MeshFacts(own, digests, ())))
    return [
        *compare(digests, own=own, is_complete=is_complete),
        *(it for it in outcomes if isinstance(it, Finding)),
    ]


def compared_faults(
    digests: Mapping[str, GatewayDigest], *, own: str, is_complete: bool
) -> tuple[Fault, ...]:
    """Also the warning about different issuers: only a move would show that clients do not trust one."""
    reasons = (finding_reason(it, own) for it in compared_findings(digests, own=own, is_complete=is_complete))
    shown = (each for each in reasons if each.condition in _SHARED or each.check is Check.CERTIFICATES)
    return tuple(_as_faults(shown, by=own))


def _as_faults(reasons: Iterable[Reason], *, by: str) -> Iterator[Fault]:
    for each in reasons:
        cause, remedy = each.cause[:_TEXT_MAX], each.remedy[:_TEXT_MAX]
        for name in (gateway[:_TEXT_MAX] for gateway in each.gateways):
            yield Fault(
                condition=each.condition.value,
                check=each.check,
                gateway=name,
                cause=cause,
                remedy=remedy,
                by=by,
                code=each.code,
            )


def judged_stop(stop: StopCost, status: GatewayStatus) -> StopCost:
    """Add what the health summary knows about the gateways that would get the clients and addresses."""
    if status.kernel_only:
        # A second move would interrupt the imports, and prolong the wait of these clients' IKE requests.
        arriving = max(stop.at_risk.get(ARRIVING, 0), status.kernel_only)
        stop = replace(stop, safe=False, at_risk=stop.at_risk | {ARRIVING: arriving})
    targets = stop.targets
    if IneligibleReason.DRILL_FAILED in stop.at_risk:
        targets |= {each.standby for each in status.drills if each.outcome == "failed"} - {status.name}
    if not targets:
        return stop
    faults = [
        f"{name}: {each.cause}"
        for each in assess(status).reasons
        # A pool that is full here too is no worse there.
        if each.condition in _BREAKING and (each.condition, status.name in each.gateways) != _FULL_HERE
        if each.code != Code.DROPPED_BY_ALL
        for name in each.gateways
        if name in targets
    ]
    drills = [each for each in status.drills if each.standby in targets]
    unproven = [each for each in drills if each.outcome == "not-checked" or each.code == Code.DROPPED_BY_ALL]
    failed = (each for each in drills if each.outcome == "failed" and each not in unproven)
    faults += (f"{each.standby}: {each.cause}" for each in failed if not each.dropped_by)
    # This gateway's own faults stay behind, but its keepalived would take the address back.
    faults += (f"{status.name}: {it.cause}" for it in status.findings if it.code == Code.SECOND_MANAGER)
    faults += _lacking(status, targets)
    faults += (
        f"{name}: {each.address} could not be reached when that gateway last held it"
        for each in status.addresses
        for name in each.unreached_at
        if each.holder == status.name and (name,) == each.takers[:1]
    )
    gaps = [f"{each.standby}: {each.cause}" for each in unproven]
    gaps += (note.removeprefix("not checked: ") for each in drills for note in each.notes)
    if untested := sorted(targets - {each.standby for each in drills}):
        names = ", ".join(untested)
        gaps.append(f"{names}: no drill has run" if status.drills else _NO_TARGETS.format(names))
    return replace(
        stop,
        safe=stop.safe and not faults,
        faults=tuple(dict.fromkeys(faults)),
        not_checked=tuple(dict.fromkeys(gaps)),
        tested=tuple(dict.fromkeys(_tested(each) for each in drills if each.answering)),
    )


def _tested(drill: DrillResult) -> str:
    what = "replies, TCP and UDP" if drill.compared else "replies"
    return f"the path through {drill.standby} to {', '.join(sorted(drill.answering))} ({what})"


def _lacking(status: GatewayStatus, targets: set[str]) -> Iterator[str]:
    """The users, authorities and connections that a target lacks, and passwords that differ there.

    Other differences are normal while a change is rolled out with one restart after the other.
    """
    for each in status.drift.differences if status.drift else ():
        if each.check is Check.POOLS:
            # A client keeps its virtual IP, whichever pools the target has.
            continue
        if status.name in each.lacking:
            # No client of this gateway can depend on it.
            continue
        is_other_secret = each.check is Check.SECRETS and not each.lacking and status.name in each.gateways
        if targets.intersection(each.gateways if is_other_secret else each.lacking):
            yield f"{each.item} {each.detail}"
