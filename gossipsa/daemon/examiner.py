"""Runs the checks of `gossipsa doctor` in the daemon: periodically, and when another gateway asks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import trio

from gossipsa.core.model.effects import Report
from gossipsa.daemon.config import Configuration
from gossipsa.examination import Examination, Finding, as_warnings

_FIRST_S = 30.0
"""Gives charon and the mesh time to start."""
_INTERVAL_S = 600.0
_FRESH_S = 2.0


class Examiner:
    """Keeps the last examination, and reports its new findings as events.

    Args:
        configuration: returns the daemon's current configuration.
    """

    def __init__(
        self, configuration: Callable[[], Configuration], *, report: Callable[[Report], None]
    ) -> None:
        self._configuration = configuration
        self._report = report
        self._last: Examination | None = None
        self._last_s = 0.0
        self._looking = trio.Lock()

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The findings of the last examination, and a warning for required checks that could not run."""
        return () if self._last is None else (*self._last.findings, *as_warnings(self._last.not_checked))

    async def run(self) -> None:
        """Examine the gateway periodically until cancelled. Does nothing with the in-memory kernel."""
        if self._configuration().xfrm is None:
            return
        await trio.sleep(_FIRST_S)
        while True:
            await self.examine()
            await trio.sleep(_INTERVAL_S)

    async def examine(self) -> Examination:
        """Examine this gateway, or return the last result if it is fresh."""
        async with self._looking:
            if self._last is None or trio.current_time() - self._last_s > _FRESH_S:
                look = partial(_examine, self._configuration())
                before, self._last = set(self.findings), await trio.to_thread.run_sync(look)
                self._last_s = trio.current_time()
                for finding in self.findings:
                    if finding not in before:
                        self._report(Report(event="check-failed", detail=_describe(finding)))
            return self._last


def _examine(configuration: Configuration) -> Examination:
    # Imported late, to keep the daemon's start short.
    from gossipsa.daemon.doctor.examine import examine_safely  # noqa: PLC0415

    return examine_safely(configuration, is_running=True)


def _describe(finding: Finding) -> str:
    return f"{finding.check.value}: {finding.cause}; {finding.remedy}"
