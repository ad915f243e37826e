"""Turns the results of the `[track]` checks into the decision to drain this gateway.

Each gateway publishes how many of its checks have failed, and how many have just begun to fail. A gateway
drains only while another one has fewer failed checks. Gateways notice a shared fault, and its end, at
different times. Two rules keep that from moving clients:

- To start a drain, our checks must have failed throughout their down delay, while the other gateway's count
  from their first failure until a down delay after their last.
- A check that passes again stays failed during its up delay, but cannot start a drain.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from gossipsa.core.mesh.mesh_message import GatewayMetadata
from gossipsa.core.model.effects import RecheckLinks
from gossipsa.core.model.inputs import TrackResult, TrackResults
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.timers import earliest
from gossipsa.status import TrackStatus

_RELAPSE_NS = 600_000_000_000
"""A check that fails this soon after its recovery is flapping."""
_DOUBLINGS_MAX = 6
"""Each relapse doubles a check's up delay, up to this many times."""


@dataclass(slots=True, kw_only=True)
class _Check:
    result: TrackResult
    since_ns: int
    """When the check last changed between passing and failing."""
    is_confirmed: bool = False
    """True if it has been failing for its whole down delay."""
    is_failed: bool = False
    """True from the confirmation until it has passed for its whole up delay."""
    is_doubted: bool = False
    """True from the first failure until it is failed, or has passed for a down delay."""
    problem: str = ""
    """The latest problem, which is kept during the up delay."""
    relapses: int = 0
    recovered_ns: int | None = None

    @property
    def state(self) -> str:
        if self.result.problem:
            return "failed" if self.is_failed else "failing"
        return "recovering" if self.is_failed else "passing"


class Tracker:
    """The damped state of this gateway's checks."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._checks: dict[str, _Check] = {}
        self._is_holding_back = False
        self._faults_of_others = 0
        self.must_drain = False
        """The result of the last call of `decide`."""

    @property
    def failed(self) -> int:
        """How many checks have failed and not yet recovered."""
        return sum(check.is_failed for check in self._checks.values())

    @property
    def failing(self) -> int:
        """How many other checks are failing, or were a moment ago."""
        return sum(check.is_doubted for check in self._checks.values())

    def take(self, event: TrackResults, *, now_ns: int) -> None:
        """Record the latest results. Checks that are missing from them have been removed by a reload."""
        before, self._checks = self._checks, {}
        for result in event.results:
            check = self._checks[result.name] = before.get(result.name) or _Check(
                result=result, since_ns=now_ns
            )
            if bool(result.problem) != bool(check.result.problem):
                check.since_ns, check.is_confirmed = now_ns, False
            check.result, check.problem = result, result.problem or check.problem
            check.is_doubted |= bool(result.problem) and not check.is_failed
        self.tick(now_ns=now_ns)

    def tick(self, *, now_ns: int) -> None:
        for check in self._checks.values():
            due_ns = self._due_ns(check)
            if due_ns is None or now_ns < due_ns:
                continue
            if check.result.problem:
                self._confirm(check, now_ns)
            elif check.is_doubted:
                check.is_doubted = False
            else:
                check.is_failed, check.recovered_ns = False, now_ns
                self._outbox.report("track-recovered", detail=check.result.name)

    def next_deadline_ns(self) -> int | None:
        """Return when the next down delay or up delay ends."""
        return earliest(*map(self._due_ns, self._checks.values())) if self._checks else None

    def note_others(self, faults: int) -> None:
        """Note the sum of the other gateways' faults. This gateway may share a new one."""
        if faults > self._faults_of_others:
            self._outbox.do(RecheckLinks())
        self._faults_of_others = faults

    def decide(self, others: Iterable[GatewayMetadata]) -> None:
        """Set `must_drain`.

        Whether the others are draining plays no part, so gateways cannot make each other oscillate.

        Args:
            others: the metadata of the other live gateways.
        """
        failed = self.failed
        confirmed = sum(check.is_confirmed for check in self._checks.values())
        standbys = [each for each in others if each.capacity > 0] if failed else []
        if self.must_drain:
            self.must_drain = any(each.failed_checks < failed for each in standbys)
        else:
            self.must_drain = any(each.faults < confirmed for each in standbys)
        is_holding_back = confirmed > 0 and not self.must_drain
        if is_holding_back and not self._is_holding_back:
            self._outbox.report("track-held-back", detail="no other gateway has fewer failed checks")
        self._is_holding_back = is_holding_back

    def statuses(self) -> tuple[TrackStatus, ...]:
        return tuple(
            TrackStatus(
                name=name, state=check.state, problem="" if check.state == "passing" else check.problem
            )
            for name, check in self._checks.items()
        )

    def _due_ns(self, check: _Check) -> int | None:
        if check.result.problem or check.is_doubted:
            return None if check.is_confirmed else check.since_ns + check.result.down_delay_ns
        return check.since_ns + (check.result.up_delay_ns << check.relapses) if check.is_failed else None

    def _confirm(self, check: _Check, now_ns: int) -> None:
        check.is_confirmed, check.is_doubted = True, False
        if check.is_failed:
            return
        is_relapse = check.recovered_ns is not None and now_ns - check.recovered_ns < _RELAPSE_NS
        check.relapses = min(check.relapses + 1, _DOUBLINGS_MAX) if is_relapse else 0
        check.is_failed = True
        self._outbox.report("track-failed", detail=f"{check.result.name}: {check.problem}")
