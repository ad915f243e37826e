"""Runs the checks of `gossipsa doctor` in the daemon: periodically, after changes, and on request."""

import math
from collections.abc import Callable
from functools import partial

import trio

from gossipsa.core.model.effects import Report
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.conntrack_check import check_conntrack
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Examination, Finding, as_warnings
lazy from gossipsa.daemon.doctor.examine import examine_safely

_FIRST_S = 30.0
"""Gives charon and the mesh time to start."""
_INTERVAL_S = 600.0
_PROBLEM_INTERVAL_S = 120.0
"""The interval while a problem persists."""
_GAP_S = 30.0
"""The shortest interval between scheduled examinations. A new problem is examined again after it."""
_OUTAGE_GAP_S = 15.0
"""Replaces `_GAP_S` when clients may have lost their traffic."""
_SETTLE_S = 5.0
"""Gives a charon that has just started time to load its connections."""
_BUSY_POLL_S = 5.0
_FRESH_S, _FRESH_MAX_S = 2.0, 10.0
"""How long a result is reused. That of a slow examination lasts longer, until `doctor` asks again."""


class Examiner:
    """Keeps the last examination, and reports its new findings as events.

    Args:
        configuration: returns the daemon's current configuration.
        is_busy: returns True while clients are being moved. Scheduled examinations wait for that to end.
        examined: is called after each examination.
    """

    def __init__(
        self,
        configuration: Callable[[], Configuration],
        *,
        report: Callable[[Report], None],
        is_busy: Callable[[], bool],
        examined: Callable[[], None],
    ) -> None:
        self._examined = examined
        self._configuration = configuration
        self._report = report
        self._last: Examination | None = None
        self._last_s = self._stale_s = 0.0
        self._is_busy = is_busy
        self._interval_s, self._gap_s = _INTERVAL_S, _GAP_S
        self._settled_s = math.inf
        """When the latest change can be examined; infinite if there is none left to examine."""
        self._rescheduled = trio.Event()
        self._looking = trio.Lock()

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The findings of the last examination, and a warning for required checks that could not run."""
        return () if self._last is None else (*self._last.findings, *as_warnings(self._last.not_checked))

    @property
    def last(self) -> Examination | None:
        return self._last

    def note_change(self) -> None:
        """Schedule an examination, because something has happened that can change its result."""
        self._settled_s = trio.current_time() + _SETTLE_S
        self._rescheduled.set()

    def note_outage(self) -> None:
        """Schedule an examination sooner, because clients may have lost their traffic."""
        self._settled_s, self._gap_s = trio.current_time(), _OUTAGE_GAP_S
        self._rescheduled.set()

    async def run(self) -> None:
        """Examine the gateway periodically until cancelled. Does nothing with the in-memory kernel."""
        if self._configuration().xfrm is None:
            return
        await trio.sleep(_FIRST_S)
        while True:
            # An examination takes CPU time from a takeover, but a busy gateway must still be examined.
            with trio.move_on_after(_INTERVAL_S):
                while self._is_busy():  # noqa: ASYNC110
                    await trio.sleep(_BUSY_POLL_S)
            await self.examine()
            await self._wait_until_due()

    async def _wait_until_due(self) -> None:
        while trio.current_time() < (due_s := self._due_s()):
            self._rescheduled = trio.Event()
            with trio.move_on_at(min(due_s, trio.current_time() + _BUSY_POLL_S)):
                await self._rescheduled.wait()
            # The kernel sends no notification when this table fills up.
            if bool(check_conntrack()) != any(each.code == Code.CONNTRACK_FULL for each in self.findings):
                self.note_outage()

    def _due_s(self) -> float:
        if any((each.check, each.severity) == (Check.CHARON, "problem") for each in self.findings):
            # charon may be back, and the gateway stays critical until it is examined.
            return min(self._last_s + self._interval_s, max(self._settled_s, self._stale_s + _FRESH_S))
        return max(self._last_s + self._gap_s, min(self._last_s + self._interval_s, self._settled_s))

    async def recent(self, age_max_s: float) -> Examination | None:
        """For a daemon's query, which must not slow down a takeover or a start. None before the first.

        With an age of 0, the examination begins after this call, whatever else is going on.
        """
        if not age_max_s:
            return await self.examine(may_reuse=False)
        if self._last is None or self._is_busy() or trio.current_time() - self._last_s <= age_max_s:
            return self._last
        return await self.examine()

    async def examine(self, *, may_reuse: bool = True) -> Examination:
        """Examine this gateway, or return the last result if it is fresh."""
        async with self._looking:
            begun_s = trio.current_time()
            if self._last is None or begun_s > self._stale_s or not may_reuse:
                if self._settled_s <= begun_s:
                    self._settled_s, self._gap_s = math.inf, _GAP_S
                look = partial(_examine, self._configuration())
                before, self._last = set(self.findings), await trio.to_thread.run_sync(look)
                self._last_s = trio.current_time()
                self._stale_s = self._last_s + min(_FRESH_S + self._last_s - begun_s, _FRESH_MAX_S)
                self._interval_s = _interval_s(self.findings, before)
                self._rescheduled.set()
                for finding in self.findings:
                    if finding not in before:
                        self._report(Report(event="check-failed", detail=_describe(finding)))
                self._examined()
            return self._last


def _interval_s(findings: tuple[Finding, ...], before: set[Finding]) -> float:
    """The time until the next examination. Warnings do not shorten it: some hosts always have one."""
    problems = {each.check for each in findings if each.severity == "problem"}
    if not problems:
        return _INTERVAL_S
    # Compare checks, not findings, whose text may differ each time.
    known = {each.check for each in before if each.severity == "problem"}
    return _PROBLEM_INTERVAL_S if problems <= known else _GAP_S


def _examine(configuration: Configuration) -> Examination:
    return examine_safely(configuration, is_running=True)


def _describe(finding: Finding) -> str:
    return f"{finding.check.value}: {finding.cause}; {finding.remedy}"
