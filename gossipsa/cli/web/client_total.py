"""How many clients the mesh has, including those that no gateway reports while they move."""

import math
from collections.abc import Sequence

from gossipsa.daemon.health.gateway_reasons import UP_STATES
from gossipsa.status import GatewayStatus, Unserved

_RESTING_ROLES = frozenset({"owner", "replica", "held"})
_DETECTION_S = 5.0
"""After a gateway has stopped answering, its clients appear at the standbys within this time. One that
returns needs as long to give up those that it no longer has."""
_VALID_S = 60.0


class ClientTotal:
    """Remembers the total from before a failover or a planned move."""

    def __init__(self) -> None:
        self._total = 0
        self._counted_s = self._changed_s = -math.inf
        self._answering: set[str] = set()

    def update(self, statuses: Sequence[GatewayStatus], unserved: Sequence[Unserved], *, now_s: float) -> int:
        """Return the total, given the latest reports and a monotonic time."""
        answering = {status.name for status in statuses}
        if self._answering and self._answering != answering:
            self._changed_s = now_s
        self._answering = answering
        serving = {status.name for status in statuses if status.served}
        reports = (
            causes for each in unserved for owner, causes in each.counts.items() if owner not in serving
        )
        waiting = sum(sum(causes.values()) for causes in reports)
        total = sum(status.served for status in statuses) + waiting
        is_changing = (
            now_s - self._changed_s < _DETECTION_S
            or any(each.state in UP_STATES and each.name not in answering for each in statuses[0].members)
            or any(status.unconfirmed or status.roles.keys() - _RESTING_ROLES for status in statuses)
        )
        if not is_changing:
            self._total, self._counted_s = total, now_s
        return self._total if now_s - self._counted_s < _VALID_S else total
