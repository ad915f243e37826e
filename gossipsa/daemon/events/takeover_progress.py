"""Reports the progress of takeovers on this gateway once a second, while any is running."""

from collections.abc import Callable, Mapping

import trio

from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import Report
from gossipsa.status import TakeoverProgress

_INTERVAL_S = 1.0
_MOVED = "client-moved"
_WAITING = (
    State.WAITING,
    State.CLAIMING,
    State.QUEUED,
    State.INSTALLING,
    State.READY,
    State.REDIRECTING,
    State.REMOVING,
)


class ProgressWatch:
    """Derives takeover progress from the gateway's status and event counts.

    Args:
        is_busy: a cheap test of whether clients are being installed.
        roles: returns the number of clients by role, as in `GatewayStatus`.
        events: how often each event has happened.

    Attributes:
        latest: the current progress; None if no takeover is running.
    """

    def __init__(
        self,
        *,
        is_busy: Callable[[], bool],
        roles: Callable[[], Mapping[str, int]],
        events: Mapping[str, int],
        report: Callable[[Report], None],
    ) -> None:
        self._is_busy = is_busy
        self._roles = roles
        self._events = events
        self._report = report
        self.latest: TakeoverProgress | None = None
        self._begun = trio.Event()

    def look(self) -> None:
        """Wake the watcher, because an operation on a client may mean that a takeover has begun."""
        self._begun.set()

    async def run(self) -> None:
        """Sample and report the progress until cancelled."""
        before = last = self._events.get(_MOVED, 0)
        while True:
            if self.latest is None:
                # Do not poll on an idle gateway.
                await self._begun.wait()
                self._begun = trio.Event()
            await trio.sleep(_INTERVAL_S)
            moved = self._events.get(_MOVED, 0)
            roles = self._roles() if moved > last or self._is_busy() else {}
            waiting = sum(roles.get(state.value, 0) for state in _WAITING)
            if moved == last and not waiting:
                self.latest, before = None, moved
                continue
            self.latest = TakeoverProgress(
                done=moved - before,
                waiting=waiting,
                failed=roles.get(State.HELD.value, 0),
                a_second=round((moved - last) / _INTERVAL_S),
            )
            last = moved
            self._report(Report(event="takeover-progress", detail=str(self.latest)))
