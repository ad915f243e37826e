"""Dates logins and ends, except those that charon reported while the daemon was down."""

from collections.abc import Callable

import trio

from gossipsa.daemon.clock import unix_ms

_LOOK_S = 0.1
_DELIVERY_S = 0.5
"""The time that charon's queued messages need to reach the core once they are read."""


class SessionClock:
    """A starting daemon reads a queue of messages that may be hours old.

    Args:
        has_caught_up: True once that queue is read; None if there is no such queue.
    """

    def __init__(self, has_caught_up: Callable[[], bool] | None) -> None:
        self._has_caught_up = has_caught_up

    def now_ms(self) -> int:
        """Return the date of what the IKE daemon reports now, or 0 if that may have happened much earlier."""
        return unix_ms() if self._has_caught_up is None else 0

    async def run(self) -> None:
        while self._has_caught_up is not None:
            await trio.sleep(_LOOK_S)
            if self._has_caught_up():
                await trio.sleep(_DELIVERY_S)
                self._has_caught_up = None
