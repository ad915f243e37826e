"""Whether this gateway is to be emptied: its operator wants it, or its IKE daemon stays away.

Without its IKE daemon a gateway forwards as before, but nobody answers its clients' rekeys, and it can take
nobody over. So after a while its clients go to their replicas by plan, while the kernel still serves them.
"""

from __future__ import annotations

from enum import Enum


class DrainReason(Enum):
    """Why a gateway is emptied."""

    OPERATOR = "requested by the operator"
    IKE_DAEMON_MISSING = "the IKE daemon is down"


class Drain:
    """The reasons that hold now. It empties nothing itself.

    Args:
        absence_ns: how long an IKE daemon may be away; 0 for as long as it likes.
    """

    def __init__(self, *, absence_ns: int) -> None:
        self._absence_ns = absence_ns
        self._missing_at_ns: int | None = None
        self._reasons: dict[DrainReason, None] = {}

    @property
    def reasons(self) -> tuple[DrainReason, ...]:
        """Why the gateway is to be emptied; none if it is to be used."""
        return tuple(self._reasons)

    def drain(self, *, draining: bool) -> None:
        """The operator says what he wants."""
        if draining:
            self._reasons[DrainReason.OPERATOR] = None
        else:
            self._reasons.pop(DrainReason.OPERATOR, None)

    def ike_daemon_stopped(self, *, now_ns: int) -> None:
        """It died, or was not heard of yet."""
        if self._absence_ns:
            self._missing_at_ns = now_ns + self._absence_ns

    def ike_daemon_started(self) -> None:
        self._missing_at_ns = None
        self._reasons.pop(DrainReason.IKE_DAEMON_MISSING, None)

    def tick(self, *, now_ns: int) -> None:
        if self._missing_at_ns is not None and now_ns >= self._missing_at_ns:
            self._missing_at_ns = None
            self._reasons[DrainReason.IKE_DAEMON_MISSING] = None

    def next_deadline_ns(self) -> int | None:
        """When the IKE daemon will count as missing."""
        return self._missing_at_ns
