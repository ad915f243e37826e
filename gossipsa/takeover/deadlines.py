"""The deadlines of single clients, in one heap: a client has at most one of each name."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum, auto

from gossipsa.core.timers import Timers
from gossipsa.identifiers import ClientId

_AT_ONCE = 64
"""Then whatever else a gateway has to do has its turn."""


class Due(IntEnum):
    """What is done with a client when the time has come."""

    TAKEOVER = auto()
    """takeovers.py: its turn comes, its claim counts as won, it is called again, or tried again."""
    HANDOVER = auto()
    """handover.py: it is offered again, called back again, or its target counts as lost."""
    CONTEST = auto()
    """conflict.py: it has said nothing since another gateway owns it too, and is yielded."""
    UNTAKEN = auto()
    """ike_window.py: it is sent again what it has yet to take of our requests."""
    UNANSWERED = auto()
    """ike_window.py: it has not answered our IKE daemon, and is sent what it may have missed."""
    IGNORED = auto()
    """ike_window.py: our IKE daemon is told of a request of it that it does not take."""
    NEW_KEYS = auto()
    """tickets/awaited_keys.py: our IKE daemon is asked again for keys with which it can be served."""


class Deadlines:
    """Parts say once what is done about each name, and then set and cancel deadlines."""

    def __init__(self) -> None:
        self._timers: Timers[tuple[Due, ClientId]] = Timers()
        self._actions: dict[Due, Callable[[ClientId, int], None]] = {}

    def on(self, due: Due, action: Callable[[ClientId, int], None]) -> None:
        """`action` takes the client, and the time in nanoseconds."""
        self._actions[due] = action

    def set(self, due: Due, client: ClientId, deadline_ns: int) -> None:
        """Sets or replaces one."""
        self._timers.set((due, client), deadline_ns)

    def cancel(self, due: Due, client: ClientId) -> None:
        self._timers.cancel((due, client))

    def has(self, due: Due, client: ClientId) -> bool:
        return (due, client) in self._timers

    def next_deadline_ns(self) -> int | None:
        return self._timers.next_deadline_ns()

    def tick(self, *, now_ns: int) -> None:
        """Does what is due, the earliest first. One by one: what is done may cancel the next."""
        for _ in range(_AT_ONCE):
            found = self._timers.pop_due(now_ns, at_most=1)
            if not found:
                return
            due, client = found[0]
            self._actions[due](client, now_ns)
