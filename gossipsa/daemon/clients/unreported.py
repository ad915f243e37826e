"""Counts the clients that have connected, but that the core does not know yet. They have no copy."""

from collections.abc import Callable, Set

import trio

from gossipsa.backends.strongswan.exporting.client_table import ClientTable
from gossipsa.backends.strongswan.exporting.follower import CharonFollower
from gossipsa.core.model.ike_daemon import Unreported
from gossipsa.identifiers import ClientId


class UnreportedClients:
    """In a burst of connections, reports wait in the IKE daemon's socket, its adapter and the core's queue.

    Args:
        follower: None without charon.
        known: a live view of the clients for which the core has given this host any order.
        waiting: returns the length of the core's queue.
    """

    def __init__(
        self, follower: CharonFollower | None, *, known: Set[ClientId], waiting: Callable[[], int]
    ) -> None:
        self._follower = follower
        self._known = known
        self._waiting = waiting
        self._since_s: float | None = None

    def look(self) -> None:
        """Note whether reports are waiting. Call this before passing further ones to the core."""
        follower = self._follower
        if follower is None:
            return
        if not (follower.unread.is_behind or follower.outbox.is_behind or self._waiting()):
            self._since_s = None
            self._forget_known(follower.table)
        elif self._since_s is None:
            self._since_s = trio.current_time()

    def __call__(self) -> Unreported:
        self.look()
        if self._follower is None or self._since_s is None:
            return Unreported()
        self._forget_known(self._follower.table)
        queued = len(self._follower.table.newcomers)
        return Unreported(queued + self._follower.unread.clients, trio.current_time() - self._since_s)

    def _forget_known(self, table: ClientTable) -> None:
        table.newcomers = {client for client in table.newcomers if client not in self._known}
