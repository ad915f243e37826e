"""Keeps the failure of one request or connection from ending the daemon.

An exception that leaves a trio task ends every other task. So each task that works for an admin client, a
metrics scraper or another gateway runs inside a `RequestBoundary`.

The core never runs inside one: such tasks only read its state, or queue inputs for the run loop. An exception
in the core may leave its state inconsistent, and must still end the daemon.
"""

import logging
import os
from collections.abc import Callable
from types import TracebackType
from typing import Self

from gossipsa.core.model.effects import Report
from gossipsa.identifiers import GatewayName

logger = logging.getLogger(__name__)


def log_failure(report: Report) -> None:
    """Writes a failure to the module's logger, for callers that have no event log."""
    logger.error("%s: %s", report.event, report.detail)


class RequestBoundary:
    """A context manager that turns an unexpected exception into the event `request-failed`.

    Cancellation and other exceptions that are no `Exception` pass through.

    Args:
        what: the work, such as "admin request".
        gateway: the other gateway for which the work is done, if there is one.

    Attributes:
        failure: the detail of the event; empty if nothing failed.
    """

    def __init__(
        self, what: str, report: Callable[[Report], None], *, gateway: GatewayName | None = None
    ) -> None:
        self._what = what
        self._report = report
        self._gateway = gateway
        self.failure = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        passing = None
        if isinstance(error, BaseExceptionGroup):
            error, passing = error.split(Exception)
        if not isinstance(error, Exception):
            return False
        self.failure = f"{self._what} failed: {_describe(error)}"
        self._report(Report(event="request-failed", gateway=self._gateway, detail=self.failure))
        if passing is not None:
            raise passing from None
        return True


def _describe(error: BaseException) -> str:
    """The exception's type and where it was raised. Its message is left out, because it may quote a key."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    place, trace = "", error.__traceback__
    while trace is not None:
        module = trace.tb_frame.f_globals.get("__name__", "")
        if module.startswith("gossipsa."):
            place = f" at {module}:{trace.tb_lineno}"
        trace = trace.tb_next
    reason = f" ({os.strerror(error.errno)})" if isinstance(error, OSError) and error.errno else ""
    return f"{type(error).__name__}{reason}{place}"
