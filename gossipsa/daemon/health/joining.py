"""Judges a gateway that has just joined the mesh.

`gossipsa setup` joins first, and then restarts charon with the ha plugin. No client relies on the new gateway
in between, so its charon is no reason for the others to be critical.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gossipsa.daemon.health.conditions import Condition, Reason
from gossipsa.daemon.health.gateway_reasons import reachable_peers
from gossipsa.examination import Check
from gossipsa.status import GatewayStatus

_JOINING_S = 60
"""How long a gateway counts as new, from the issue of its mesh identity."""
_TOGETHER_S = 3
"""Gateways whose identities were issued within this time have formed or renewed the mesh together."""


def allow_for_joining(reasons: Sequence[Reason], status: GatewayStatus) -> Iterator[Reason]:
    """The reasons, with the faults of a new gateway's charon as `check-problem`, which degrades the mesh."""
    joining = _joining(reasons, status)
    for each in reasons:
        if (each.condition, each.check) == (Condition.GATEWAY_FAULT, Check.CHARON) and joining.intersection(
            each.gateways
        ):
            yield replace(
                each,
                condition=Condition.CHECK_PROBLEM,
                severity=Condition.CHECK_PROBLEM.severity,
                cause=f"has just joined, and {each.cause}",
                remedy=f"let `gossipsa setup` finish there. Otherwise, {each.remedy}",
            )
        else:
            yield each


def _joining(reasons: Sequence[Reason], status: GatewayStatus) -> set[str]:
    """The new gateways that hold no address. Empty unless this gateway has an older standby that works."""
    faulty = {name for each in reasons if each.condition is Condition.GATEWAY_FAULT for name in each.gateways}
    peers = reachable_peers(status)
    standbys = [each.issued_s for each in peers if each.name not in faulty and not each.draining]
    if not standbys:
        return set()
    now_s = status.identity.ends_s - status.identity.ends_in_s
    since_s = max(now_s - _JOINING_S, max(status.identity.issued_s, min(standbys)) + _TOGETHER_S)
    holders = {each.holder for each in status.addresses}
    return {each.name for each in peers if each.issued_s > since_s} - holders
