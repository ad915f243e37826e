"""Suppresses repeated log messages."""

from __future__ import annotations

import msgspec

_INTERVAL_S = 60
_KNOWN_MAX = 256


class _Suppression(msgspec.Struct):
    due_s: int
    untold: int = 0


class Repeats:
    """Allows each distinct message once a minute, with the number of occurrences since the last time."""

    def __init__(self) -> None:
        self._said: dict[tuple[str, ...], _Suppression] = {}

    def take(self, words: tuple[str, ...], *, count: int, now_s: int) -> int:
        """Record `count` occurrences of a message. Returns the count to log, or 0 to suppress it."""
        said = self._said.get(words)
        if said is None:
            if len(self._said) >= _KNOWN_MAX:
                self._said.clear()
            self._said[words] = _Suppression(now_s + _INTERVAL_S)
            return count
        said.untold += count
        if now_s < said.due_s:
            return 0
        told, said.untold, said.due_s = said.untold, 0, now_s + _INTERVAL_S
        return told
