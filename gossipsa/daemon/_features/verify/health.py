"""Judges the latest results of a gateway's failover drills."""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.examination import Check
from gossipsa.status import GatewayStatus


def drill_reasons(status: GatewayStatus) -> Iterator[Reason]:
    """The drills that failed or could not run. A drained standby takes no clients, so it does not count."""
    drained = {member.name for member in status.members if member.draining}
    for drill in status.drills:
        if drill.standby in drained or drill.outcome == "works":
            continue
        if drill.outcome == "failed":
            cause = f"the drill of a failover to {drill.standby} failed at step {drill.step}: {drill.cause}"
            remedy = f"{drill.remedy}. Then run `gossipsa verify`"
            yield reason(Condition.DRILL_FAILED, Check.CLIENTS, status.name, cause, remedy)
        else:
            cause = f"a failover to {drill.standby} is not verified: {drill.cause}"
            yield reason(Condition.NOT_VERIFIED, Check.CLIENTS, status.name, cause, drill.remedy)
