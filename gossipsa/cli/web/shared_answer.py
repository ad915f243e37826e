"""One query to the daemon, whose answer all browsers share."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait

from gossipsa.errors import GossipsaError

PATIENCE_S = 4.0
"""Longer than the daemon waits for a silent gateway, and shorter than a browser waits for the server."""
_REST_S_MAX = 3.0


class LateAnswerError(GossipsaError):
    """The query is still running."""


class SharedAnswer[T]:
    """Runs the query in a thread, so that a daemon that hangs does not hang the page. Thread-safe.

    Args:
        interval_s: returns the time between two queries.
    """

    def __init__(self, find: Callable[[], T], interval_s: Callable[[], float] = lambda: 1.0) -> None:
        self._find, self._interval_s = find, interval_s
        self._lock = threading.Lock()
        self._answer: Future[T] | None = None
        self._begun_s = self._due_s = 0.0

    def get(self) -> T:
        """Return the last answer, or a new one if that is due. Raises GossipsaError."""
        with self._lock:
            if self._answer is None or (self._answer.done() and time.monotonic() >= self._due_s):
                self._answer, self._begun_s = Future(), time.monotonic()
                threading.Thread(target=self._ask, args=(self._answer,), daemon=True).start()
            answer, begun_s = self._answer, self._begun_s
        if not wait([answer], max(0.0, begun_s + PATIENCE_S - time.monotonic())).done:
            raise LateAnswerError(
                f"the daemon has not answered within {PATIENCE_S:g} s. It may be overloaded or suspended: "
                "see `journalctl -u gossipsa`"
            )
        return answer.result()

    def _ask(self, answer: Future[T]) -> None:
        try:
            found = self._find()
        except Exception as error:
            self._due_s = 0.0
            answer.set_exception(error)
        else:
            ended_s = time.monotonic()
            # A slow daemon gets a rest, in which the browsers that have stopped waiting fetch this answer.
            rest_s = min(_REST_S_MAX, (ended_s - self._begun_s) / 2)
            self._due_s = max(self._begun_s + self._interval_s(), ended_s + rest_s)
            answer.set_result(found)
