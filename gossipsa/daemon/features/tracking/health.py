"""Turns failed checks into reasons of the health summary."""

from collections.abc import Iterator, Sequence

from gossipsa.core.drain import DrainReason
from gossipsa.daemon.health.conditions import Condition, Reason, reason
from gossipsa.daemon.health.gateway_reasons import unheard_peers
from gossipsa.findings import Check
from gossipsa.plain_text import plural
from gossipsa.status import GatewayStatus


def track_reasons(statuses: Sequence[GatewayStatus]) -> Iterator[Reason]:
    """Each failed check of the gateways that answered, and the number that each other gateway publishes."""
    for status in statuses:
        yield from _own_reasons(status)
    for member in unheard_peers(statuses):
        if member.failed_checks:
            cause = f"has {plural(member.failed_checks, 'failed check')}"
            cause += ", and takes over no clients" if member.draining else ""
            yield reason(
                Condition.TRACK_FAILED, Check.MESH, member.name, cause, "run `gossipsa status` there"
            )


def _own_reasons(status: GatewayStatus) -> Iterator[Reason]:
    is_drained = DrainReason.TRACK_FAILED.value in status.draining_because
    if not is_drained:
        outcome = "this does not drain the gateway, because no other one is healthier"
    elif status.owned:
        outcome = f"draining, {plural(status.owned, 'client')} left"
    else:
        outcome = "the gateway is drained"
    for check in status.tracked:
        if check.state == "failed":
            cause = f"{check.name}: {check.problem}; {outcome}"
            remedy = "repair it; the check then recovers by itself"
        elif check.state == "recovering":
            cause = f"{check.name} passes again, but not yet for long enough"
            cause += f"; {outcome}" if is_drained else ""
            remedy = "wait for `[track] up_delay_ms`, or longer if the check has failed repeatedly"
        else:
            continue
        yield reason(Condition.TRACK_FAILED, Check.MESH, status.name, cause, remedy)
