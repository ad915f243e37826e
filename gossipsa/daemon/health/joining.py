"""Judges another gateway that reports that it is joining the mesh.

`gossipsa setup` joins first, and then restarts charon with the ha plugin. No client relies on the new gateway
in between, so its charon is no reason for the others to be critical.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gossipsa.daemon.finding_codes import Code
from gossipsa.daemon.health.conditions import Condition, Reason
from gossipsa.daemon.health.gateway_reasons import reachable_peers
from gossipsa.findings import Check
from gossipsa.status import GatewayStatus


def allow_for_joining(reasons: Sequence[Reason], status: GatewayStatus) -> Iterator[Reason]:
    """The reasons, with the faults of a new gateway's charon as `check-problem`, which degrades the mesh."""
    joining = _joining(reasons, status)
    for each in reasons:
        is_of_charon = (each.condition, each.check) == (Condition.GATEWAY_FAULT, Check.CHARON)
        if is_of_charon and joining.intersection(each.gateways):
            yield replace(each, condition=Condition.CHECK_PROBLEM, severity=Condition.CHECK_PROBLEM.severity)
        else:
            yield each


def _joining(reasons: Sequence[Reason], status: GatewayStatus) -> set[str]:
    """The joining gateways that hold no address. Empty unless this gateway has another standby that works."""
    faulty = {name for each in reasons if each.condition is Condition.GATEWAY_FAULT for name in each.gateways}
    joining = {name for each in reasons if each.code == Code.JOINING for name in each.gateways}
    # `gossipsa doctor` has no reasons from the statuses' findings and faults.
    joining |= {each.gateway for each in status.faults if each.code == Code.JOINING}
    if all(each.draining or each.name in faulty | joining for each in reachable_peers(status)):
        return set()
    return joining - {status.name, *(each.holder for each in status.addresses)}
