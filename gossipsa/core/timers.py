"""Helpers for deadlines and long jobs.

`Timers` keeps one deadline per key in a heap, and skips stale entries. `Backlog` splits work on many clients
into batches, so that other inputs are handled in between.
"""

from collections.abc import Callable, Hashable, Iterable
from heapq import heapify, heappop, heappush
from itertools import islice

from gossipsa.identifiers import ClientId

_STALE_MIN = 64


def earliest(*deadlines_ns: int | None) -> int | None:
    """Return the earliest deadline, or None if all are None."""
    first_ns: int | None = None
    for deadline_ns in deadlines_ns:
        if deadline_ns is not None and (first_ns is None or deadline_ns < first_ns):
            first_ns = deadline_ns
    return first_ns


class Timers[K: Hashable]:
    """At most one deadline per key. Keys with equal deadlines expire in the order in which they were set."""

    def __init__(self) -> None:
        self._deadlines: dict[K, tuple[int, int]] = {}
        self._heap: list[tuple[int, int, K]] = []
        self._count = 0

    def __len__(self) -> int:
        return len(self._deadlines)

    def __contains__(self, key: object) -> bool:
        return key in self._deadlines

    def set(self, key: K, deadline_ns: int) -> None:
        """Set or replace the deadline of a key."""
        self._count += 1
        self._deadlines[key] = (deadline_ns, self._count)
        heappush(self._heap, (deadline_ns, self._count, key))
        if len(self._heap) > _STALE_MIN + 4 * len(self._deadlines):
            self._heap = [(due, count, key) for key, (due, count) in self._deadlines.items()]
            heapify(self._heap)

    def cancel(self, key: K) -> None:
        self._deadlines.pop(key, None)

    def next_deadline_ns(self) -> int | None:
        if not self._deadlines:
            # The common case: most parts have no deadline, and all are polled after each run.
            return None
        self._skip_stale()
        return self._heap[0][0]

    def pop_due(self, now_ns: int, *, at_most: int | None = None) -> list[K]:
        """Remove and return the keys whose deadline has been reached, earliest first.

        Args:
            at_most: the maximum number of keys to return. The others remain due.
        """
        due: list[K] = []
        self._skip_stale()
        while self._heap and self._heap[0][0] <= now_ns and len(due) != at_most:
            _, _, key = heappop(self._heap)
            del self._deadlines[key]
            due.append(key)
            self._skip_stale()
        return due

    def _skip_stale(self) -> None:
        heap = self._heap
        while heap and self._deadlines.get(heap[0][2]) != heap[0][:2]:
            heappop(heap)


BACKLOG_AT_ONCE = 128
"""The number of clients in one batch: about 6 ms of the most expensive job."""

Job = Callable[[ClientId, int], None]
"""Work on one client, given the current time. It must check that the work is still needed."""


class Backlog:
    """Jobs that are applied to many clients, one batch at a time. A client is queued once per job."""

    def __init__(self) -> None:
        self._jobs: dict[Job, dict[ClientId, None]] = {}

    def __bool__(self) -> bool:
        """True while work remains."""
        return bool(self._jobs)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        """Remaining work is always due at once."""
        return now_ns if self._jobs else None

    def begin(self, job: Job, clients: Iterable[ClientId], *, now_ns: int) -> None:
        """Queue a job for these clients, and run its first batch now."""
        self._jobs.setdefault(job, {}).update(dict.fromkeys(clients))
        self._do_some(job, now_ns)

    def resume(self, *, now_ns: int) -> None:
        """Run the next batch of the oldest job."""
        if self._jobs:
            self._do_some(next(iter(self._jobs)), now_ns)

    def _do_some(self, job: Job, now_ns: int) -> None:
        waiting = self._jobs[job]
        for client in tuple(islice(waiting, BACKLOG_AT_ONCE)):
            del waiting[client]
            job(client, now_ns)
        if not waiting:
            del self._jobs[job]
