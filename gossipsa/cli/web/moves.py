"""Sums up the clients that moved without a gateway being declared dead, as in a drain or a reboot.

It uses the new owners' events, because a gateway that reboots forgets its own.
"""

import math
import threading
from collections import Counter, deque
from dataclasses import dataclass, field

from gossipsa.cli.web.outlook import Last
from gossipsa.plain_text import plain, plural
from gossipsa.status import Happening

_TOGETHER_S = 10.0
_KEPT = 8


@dataclass(slots=True)
class _Move:
    origin: str
    time: float
    owners: Counter[str] = field(default_factory=Counter)
    has_gaps: bool = False

    def describe(self) -> Last:
        clients = ("At least " if self.has_gaps else "") + plural(self.owners.total(), "client")
        where = ", ".join(f"{count} to {name}" for name, count in self.owners.most_common())
        return Last(self.time, plain(f"{clients} moved from {self.origin} without reconnecting ({where})"))


class Moves:
    """The recent moves. Thread-safe."""

    def __init__(self) -> None:
        self._moves: deque[_Move] = deque(maxlen=_KEPT)
        self._numbers: dict[str, int] = {}
        self._missed = -math.inf
        """When events were last missed: a gateway keeps only its latest ones."""
        self._lock = threading.Lock()

    def note(self, time: float, event: Happening) -> None:
        """Take the next event of the mesh, with its Unix time."""
        with self._lock:
            if event.number > self._numbers.get(event.own, 0) + 1:
                self._missed = time
            self._numbers[event.own] = event.number
            if event.event != "client-activated" or event.takeover or event.gateway in ("", event.own):
                return
            recent = (each for each in self._moves if time - each.time < _TOGETHER_S)
            move = next((each for each in recent if each.origin == event.gateway), None)
            if move is None:
                self._moves.append(move := _Move(event.gateway, time))
            move.time = time
            move.owners[event.own] += 1
            move.has_gaps |= time - self._missed < _TOGETHER_S

    def results(self) -> list[Last]:
        """One sentence for each move, with the time of its last client."""
        with self._lock:
            return [move.describe() for move in self._moves]
