"""The table of ended sessions, and what of it has yet to be stored."""

from collections.abc import Iterator

from gossipsa.core.model.effects import RememberEnds
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.identifiers import ClientId

ENDS_MAX = 16_384
"""For each kind, so that clients that come and go cannot displace an operator's orders."""


class EndTable:
    """The latest ends, at most one for each client."""

    def __init__(self) -> None:
        self._ends: dict[ClientId, SessionEnd] = {}
        self._of_kind: dict[EndKind, dict[ClientId, SessionEnd]] = {kind: {} for kind in EndKind}
        self.get = self._ends.get
        self._unsaved: list[SessionEnd] = []
        self._stored = 0
        self._has_retracted = False

    def __len__(self) -> int:
        return len(self._ends)

    def newest(self, kind: EndKind) -> Iterator[SessionEnd]:
        return reversed(self._of_kind[kind].values())

    def add(self, end: SessionEnd) -> bool:
        """Return False if the known end of that client says as much."""
        if (known := self.get(end.client)) is not None:
            if _rank(end) <= _rank(known):
                return False
            self._remove(known)
        alike = self._of_kind[end.kind]
        self._ends[end.client] = alike[end.client] = end
        if len(alike) > ENDS_MAX:
            self._remove(next(iter(alike.values())))
        self._unsaved.append(end)
        return True

    def bequeath(self, end: SessionEnd) -> None:
        """Store an end that only the next instance is to apply."""
        self._unsaved.append(end)

    def retract(self, end: SessionEnd) -> None:
        """Forget an end that the session has outlived."""
        self._remove(end)
        self._has_retracted = True

    def restore(self, stored: tuple[SessionEnd, ...]) -> None:
        unsaved = self._unsaved[:]
        for end in stored:
            self.add(end)
        self._unsaved, self._stored = unsaved, len(stored)

    def take_unsaved(self) -> RememberEnds | None:
        """Return the new ends, or all of them once the stored list has too many outdated entries."""
        if not self._unsaved and not self._has_retracted:
            return None
        unsaved, self._unsaved = tuple(self._unsaved), []
        self._stored += len(unsaved)
        if not self._has_retracted and self._stored <= len(self) + ENDS_MAX:
            return RememberEnds(ends=unsaved)
        self._stored, self._has_retracted = len(self), False
        return RememberEnds(ends=tuple(self._ends.values()), replaces=True)

    def _remove(self, end: SessionEnd) -> None:
        del self._ends[end.client], self._of_kind[end.kind][end.client]


def _rank(end: SessionEnd) -> tuple[bool, bool, int, int]:
    counter = end.last.epoch.counter if end.last else 0
    return end.kind is EndKind.ORDERED, end.kind is not EndKind.DOUBTFUL, counter, end.kind
