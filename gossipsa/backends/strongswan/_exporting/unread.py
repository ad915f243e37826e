"""Estimates how many new clients wait in the HA socket, while charon writes faster than gossipsa reads."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from gossipsa.errors import IkeDaemonError

if TYPE_CHECKING:
    from gossipsa.backends.strongswan._exporting.follower import CharonFollower

_INTERVAL_S = 0.5


class UnreadClients:
    """Asks charon for its number of IKE_SAs, but only while there is a backlog."""

    def __init__(self, follower: CharonFollower) -> None:
        self._follower = follower
        self._behind = trio.Event()
        self._established = 0

    @property
    def is_behind(self) -> bool:
        return self._behind.is_set()

    @property
    def clients(self) -> int:
        known = self._follower.table.client_count + len(self._follower.ikev1.peers)
        return max(0, self._established - known)

    def note_reading(self, *, is_complete: bool) -> None:
        if not is_complete:
            self._behind.set()
        elif self.is_behind:
            self._behind, self._established = trio.Event(), 0

    async def run(self) -> None:
        while True:
            await (backlog := self._behind).wait()
            with suppress(IkeDaemonError):
                established = await self._follower.session.listing.established_count()
                if backlog is self._behind:
                    self._established = established
            await trio.sleep(_INTERVAL_S)
