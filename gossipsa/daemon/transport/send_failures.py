"""Turns packets that the host could not send into `send-failed` events, at a bounded rate."""

import errno
import os
from dataclasses import dataclass

import trio

from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import Input, Observed
from gossipsa.errors import KernelError

EVENT = "send-failed"
REPEAT_S = 10.0
"""A failure that persists is reported this often, with the number of packets since the last event."""
DESTINATIONS_MAX = 16
"""Destinations named in one interval. Failures to further destinations are summed up by kind and cause."""
QUEUE_FULL = "the send queue is full (ENOBUFS)"

_SETTLE_S = 0.05
_LOCAL_ERRORS = frozenset(
    {
        errno.EACCES,
        errno.EADDRNOTAVAIL,
        errno.EAFNOSUPPORT,
        errno.EINVAL,
        errno.ENETDOWN,
        errno.ENETUNREACH,
        errno.ENOBUFS,
        errno.ENOMEM,
        errno.EPERM,
    }
)


def describe(cause: Exception | str) -> str:
    """The cause of a failure in words, with the name of its errno if it has one."""
    number = cause.errno if isinstance(cause, OSError | KernelError) else None
    if number is None or number not in errno.errorcode:
        return str(cause)
    return f"{os.strerror(number)} ({errno.errorcode[number]})"


def is_local(error: BaseException) -> bool:
    """True if a TCP connection failed because this host cannot send, not because the peer is down."""
    return isinstance(error, OSError) and error.errno in _LOCAL_ERRORS


@dataclass(slots=True)
class _Failure:
    unreported: int = 0
    due_s: float = float("-inf")


class SendFailures:
    """Collects failures from all senders of the daemon. `run` reports them through the core."""

    def __init__(self) -> None:
        self._failures: dict[str, _Failure] = {}
        """By the text of the event."""
        self._is_new = trio.Event()

    def add(self, what: str, route: object, cause: Exception | str, count: int = 1) -> None:
        """Note packets that were not sent. Never blocks.

        Args:
            what: the kind of packet, such as "IKE message".
            route: the destination, optionally followed by the source.
        """
        reason = describe(cause)
        detail = f"cannot send {what} to {route}: {reason}"
        if detail not in self._failures and len(self._failures) >= DESTINATIONS_MAX:
            detail = f"cannot send {what} to further addresses: {reason}"
        if detail not in self._failures:
            self._failures[detail] = _Failure()
            self._is_new.set()
        self._failures[detail].unreported += count

    def take_due(self, *, now_s: float) -> list[Report]:
        """The events to report now. Failures that have ceased are forgotten."""
        reports = []
        for detail, failure in tuple(self._failures.items()):
            if now_s < failure.due_s:
                continue
            if failure.unreported:
                reports.append(Report(event=EVENT, detail=detail, count=failure.unreported))
                failure.unreported, failure.due_s = 0, now_s + REPEAT_S
            else:
                del self._failures[detail]
        return reports

    async def run(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Report failures until cancelled."""
        while True:
            self._is_new = trio.Event()
            for report in self.take_due(now_s=trio.current_time()):
                await inputs.send(Observed(report=report))
            with trio.move_on_at(min((each.due_s for each in self._failures.values()), default=float("inf"))):
                await self._is_new.wait()
                await trio.sleep(_SETTLE_S)
