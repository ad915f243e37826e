"""Tracks whether this gateway must be drained: on request, for a failed check, or for lack of an IKE daemon.

Without an IKE daemon the kernel keeps forwarding plain ESP, but not ESP in UDP, and no client can connect or
rekey. After a grace period the gateway's clients and service addresses are therefore moved to standbys.
"""

from enum import Enum


class DrainReason(Enum):
    """Why a gateway is drained."""

    OPERATOR = "requested by the operator"
    IKE_DAEMON_MISSING = "the IKE daemon is down"
    TRACK_FAILED = "a tracked check has failed"
    STOPPING = "strongSwan is being stopped or restarted"


class Drain:
    """The current reasons to drain. The clients are moved by `PlannedMoves`.

    Args:
        absence_ns: how long the IKE daemon may be down before the gateway is drained; 0 for no limit.
    """

    def __init__(self, *, absence_ns: int) -> None:
        self._absence_ns = absence_ns
        self._missing_at_ns: int | None = None
        self._reasons: dict[DrainReason, None] = {}

    @property
    def reasons(self) -> tuple[DrainReason, ...]:
        """Why the gateway must be drained; empty if it is in service."""
        return tuple(self._reasons)

    @property
    def is_faulty(self) -> bool:
        """True if the gateway is drained because it cannot serve its clients."""
        return DrainReason.IKE_DAEMON_MISSING in self._reasons or DrainReason.TRACK_FAILED in self._reasons

    def drain(self, *, draining: bool) -> None:
        """Record the operator's request to start or stop draining."""
        self._set(DrainReason.OPERATOR, applies=draining)

    def drain_for_stop(self, *, draining: bool) -> None:
        """Record `StopDrainRequested`. An operator's drain neither ends it nor ends with it."""
        self._set(DrainReason.STOPPING, applies=draining)

    def track(self, *, has_failed: bool) -> None:
        """Record the decision of `Tracker`. It leaves the other reasons as they are."""
        self._set(DrainReason.TRACK_FAILED, applies=has_failed)

    def _set(self, reason: DrainReason, *, applies: bool) -> None:
        if applies:
            self._reasons[reason] = None
        else:
            self._reasons.pop(reason, None)

    def ike_daemon_stopped(self, *, now_ns: int) -> None:
        """Start the grace period: the IKE daemon has died, or has not been seen since the start."""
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
        """Return when the IKE daemon's grace period ends."""
        return self._missing_at_ns
