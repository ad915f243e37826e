"""Tracks, on a replica, the copies whose eligibility for takeover has not been checked yet."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from gossipsa.identifiers import ClientId

GRACE_NS = 200_000_000
"""A check normally takes some milliseconds. Only a copy that waits longer is reported to its owner."""
_OVERDUE_AT_ONCE = 1_024


class UncheckedCopies:
    """Tracks copies from their arrival until they are checked."""

    def __init__(self) -> None:
        self._arrived: dict[ClientId, None] = {}
        """Copies that arrived in the current run of the core."""
        self._waiting: dict[ClientId, int] = {}
        """The time at which each copy becomes overdue, the earliest first."""
        self._overdue: dict[ClientId, None] = {}

    def __contains__(self, client: object) -> bool:
        return client in self._overdue or client in self._waiting or client in self._arrived

    def is_overdue(self, client: ClientId) -> bool:
        """True if the owner is to be told that the copy is not checked."""
        return client in self._overdue

    def overdue(self) -> tuple[ClientId, ...]:
        return tuple(self._overdue)

    def add(self, clients: Iterable[ClientId]) -> None:
        """Mark copies as needing a check."""
        self._arrived.update(dict.fromkeys(clients))

    def remove(self, client: ClientId) -> bool:
        """Forget a copy that was checked or dropped. Returns True if it was overdue."""
        self._arrived.pop(client, None)
        self._waiting.pop(client, None)
        was_overdue = client in self._overdue
        self._overdue.pop(client, None)
        return was_overdue

    def take_due(self, *, now_ns: int) -> list[ClientId]:
        """Copies to report now: newly overdue ones, and overdue ones whose record changed."""
        due = [client for client in self._arrived if client in self._overdue]
        for client in self._arrived:
            if client not in self._overdue:
                self._waiting.setdefault(client, now_ns + GRACE_NS)
        self._arrived = {}
        if (next_ns := self.next_deadline_ns()) is not None and next_ns <= now_ns:
            for client, due_ns in tuple(islice(self._waiting.items(), _OVERDUE_AT_ONCE)):
                if due_ns <= now_ns:
                    del self._waiting[client]
                    self._overdue[client] = None
                    due.append(client)
        return due

    def next_deadline_ns(self) -> int | None:
        return next(iter(self._waiting.values()), None)
