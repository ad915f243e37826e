"""The HA socket during a burst of connections: when to read it, and how many new clients wait there."""

import math
from contextlib import suppress

import trio

from gossipsa.errors import IkeDaemonError
lazy from gossipsa.backends.strongswan.exporting.follower import CharonFollower

_INTERVAL_S = 0.5
_BURST_MESSAGES, _BURST_S, _GATHERING_S = 100, 1.0, 0.015
"""After so many messages within that time, the reader pauses between readings."""


class UnreadClients:
    """Asks charon for its number of IKE_SAs, but only while there is a backlog."""

    def __init__(self, follower: CharonFollower) -> None:
        self._follower = follower
        self._behind = trio.Event()
        self._established = self._messages = 0
        self._counted_s = self._burst_until_s = -math.inf

    @property
    def is_behind(self) -> bool:
        return self._behind.is_set()

    @property
    def clients(self) -> int:
        known = self._follower.table.client_count + len(self._follower.ikev1.peers)
        return max(0, self._established - known)

    def note_reading(self, messages: int, *, is_complete: bool) -> None:
        self._messages += messages
        if not is_complete:
            self._behind.set()
        elif self.is_behind:
            self._behind, self._established = trio.Event(), 0

    async def gather(self) -> None:
        """Pause in a burst. Each of a connection's messages would otherwise be replicated by itself."""
        now_s = trio.current_time()
        if self._messages >= _BURST_MESSAGES:
            self._burst_until_s = self._counted_s + _BURST_S
            self._messages, self._counted_s = 0, now_s
        if now_s < self._burst_until_s:
            await trio.sleep(_GATHERING_S)

    async def run(self) -> None:
        while True:
            await (backlog := self._behind).wait()
            with suppress(IkeDaemonError):
                established = await self._follower.session.listing.established_count()
                if backlog is self._behind:
                    self._established = established
            await trio.sleep(_INTERVAL_S)
