"""The queue of received mesh datagrams: newest first, and stale ones are dropped.

With a FIFO queue, an overloaded gateway would fall ever further behind and answer no probe in time. It would
be declared dead, which adds load on all others, and a mesh that is short of CPU would never recover.
"""

from collections import deque
from collections.abc import Callable

from gossipsa.core.model.inputs import DatagramReceived
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.metrics.counts import Count, Counts

WORTH_READING_NS = 200_000_000
"""The age at which a datagram is stale: its sender has given up or retransmitted by then."""

_WAITING_MAX = 4096


class UnreadDatagrams:
    """A bounded LIFO queue, filled by the socket's reader and emptied by the run loop."""

    def __init__(self, *, counts: Counts, clock_ns: Callable[[], int] = monotonic_ns) -> None:
        self._counts = counts
        self._clock_ns = clock_ns
        self._waiting: deque[tuple[int, DatagramReceived]] = deque()

    def __len__(self) -> int:
        return len(self._waiting)

    def put(self, datagram: DatagramReceived) -> None:
        """Add a datagram. If the queue is full, the oldest is dropped and counted."""
        if len(self._waiting) == _WAITING_MAX:
            self._waiting.popleft()
            self._counts.add(Count.DATAGRAMS_UNREAD)
        self._waiting.append((self._clock_ns(), datagram))

    def take(self) -> DatagramReceived | None:
        """Remove and return the newest datagram. If that is stale, drop and count all, and return None."""
        if not self._waiting:
            return None
        arrived_ns, datagram = self._waiting.pop()
        if self._clock_ns() - arrived_ns <= WORTH_READING_NS:
            return datagram
        self._counts.add(Count.DATAGRAMS_STALE, 1 + len(self._waiting))
        self._waiting.clear()
        return None
