"""Keeps the core informed of the IKE daemon's settings for its timers."""

import trio

from gossipsa.backends.ike_daemon import IkeDaemon
from gossipsa.core.model.inputs import Input

_INTERVAL_S = 5.0
"""No event shows that an operator has changed a timer that the IKE daemon does not list."""


class LifetimeReader:
    def __init__(self, ike: IkeDaemon) -> None:
        self._ike = ike
        self._is_due = trio.Event()

    def read_now(self) -> None:
        self._is_due.set()

    async def run(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Pass each change on, until cancelled. An IKE daemon that is down lists nothing, which is none."""
        known = None
        while True:
            with trio.move_on_after(_INTERVAL_S):
                await self._is_due.wait()
            self._is_due = trio.Event()
            listed = await self._ike.lifetimes()
            if listed != known and listed.seconds:
                await inputs.send(known := listed)
