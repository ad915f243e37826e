"""Datagrams that wait for the core: the newest is handled first, and one that waited too long never.

A gateway that has less time than work would otherwise read ever older ones and answer nobody in time. Taken
for dead, it would make work for all others: a mesh on too few processors would never come out of that.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from gossipsa.core.model.inputs import DatagramReceived
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.counts import Count, Counts

WORTH_READING_NS = 200_000_000
"""How long a datagram is worth handling: its sender has given up by then, or has sent it again."""

_WAITING_MAX = 4096


class UnreadDatagrams:
    """Filled by the socket's reader, and emptied by the core's loop."""

    def __init__(self, *, counts: Counts, clock_ns: Callable[[], int] = monotonic_ns) -> None:
        self._counts = counts
        self._clock_ns = clock_ns
        self._waiting: deque[tuple[int, DatagramReceived]] = deque()

    def __len__(self) -> int:
        return len(self._waiting)

    def put(self, datagram: DatagramReceived) -> None:
        """One more waits. The oldest makes room for it if there are too many, and is counted."""
        if len(self._waiting) == _WAITING_MAX:
            self._waiting.popleft()
            self._counts.add(Count.DATAGRAMS_UNREAD)
        self._waiting.append((self._clock_ns(), datagram))

    def take(self) -> DatagramReceived | None:
        """The newest one; None if all that wait are too old, which are dropped and counted."""
        if not self._waiting:
            return None
        arrived_ns, datagram = self._waiting.pop()
        if self._clock_ns() - arrived_ns <= WORTH_READING_NS:
            return datagram
        self._counts.add(Count.DATAGRAMS_STALE, 1 + len(self._waiting))
        self._waiting.clear()
        return None
