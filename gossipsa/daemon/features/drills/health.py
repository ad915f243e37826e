"""Judges the latest results of a gateway's failover drills, and whether its clients get replies."""

from collections.abc import Iterator

from gossipsa.daemon.features.drills.comparison import IGNORED_AS
from gossipsa.daemon.features.drills.results import DrillCode, shows_outage
from gossipsa.daemon.finding_codes import acknowledgement
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.findings import Check
from gossipsa.plain_text import plural
from gossipsa.status import DrillResult, GatewayStatus


def drill_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """The drills that failed or could not run. A drained standby takes no clients, so it does not count."""
    drained = {member.name for member in status.members if member.draining}
    drained |= {status.name} if status.draining and not status.served else set()
    for drill in status.drills:
        if drill.owner_fault:
            remedy = f"give both the same forwarding rules. {acknowledgement(IGNORED_AS)}"
            yield reason(Condition.DRILL_FAILED, Check.CLIENTS, status.name, drill.owner_fault, remedy)
        if drill.standby in drained or drill.outcome == "works":
            continue
        if drill.outcome == "failed":
            remedy = f"{drill.remedy}. Then run `gossipsa verify`"
            gateway = drill.dropped_by or status.name
            yield reason(
                Condition.DRILL_FAILED, Check.CLIENTS, gateway, _failure(drill), remedy, code=drill.code
            )
        else:
            what = "its clients' path" if drill.standby == status.name else f"a failover to {drill.standby}"
            cause = f"{what} is not verified: {drill.cause}"
            cause = drill.cause if drill.code == DrillCode.NO_REPLY else cause
            condition = Condition.CHECK_WARNING if _may_be_harmless(drill, status) else Condition.NOT_VERIFIED
            yield reason(condition, Check.CLIENTS, status.name, cause, drill.remedy, code=drill.code)
    if status.unanswered:
        yield _unanswered(status)


def _may_be_harmless(drill: DrillResult, status: GatewayStatus) -> bool:
    """True for a gap that has a known reason, unless it leaves nothing verified."""
    return drill.code == DrillCode.UPDOWN or (
        drill.code not in ("", DrillCode.PENDING) and any(each.answering for each in status.drills)
    )


def _failure(drill: DrillResult) -> str:
    subject = "its drill" if drill.dropped_by else f"the drill through {drill.standby}"
    return f"{subject} for {drill.pool} failed at step {drill.step}: {drill.cause}"


def _unanswered(status: GatewayStatus) -> Reason:
    """The text has no count, because other gateways repeat it and it would always be out of date there."""
    if any(each.standby == status.name and shows_outage(each, status.drills) for each in status.drills):
        cause = "its clients send, but none of them gets a reply"
        return reason(Condition.CLIENTS_NOT_SERVED, Check.CLIENTS, status.name, cause, "see its drill")
    cause = (
        f"{plural(status.unanswered, 'client sends', 'clients send')}, and none gets a reply. "
        "Not checked: the path to the hosts that they send to"
    )
    remedy = "check that those hosts are up. `gossipsa verify HOST` tests the path, if another gateway is up"
    return reason(Condition.CHECK_WARNING, Check.CLIENTS, status.name, cause, remedy)
