"""Failure detection: direct pings, and indirect pings on behalf of other members."""

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from examples.observer.kinds import Part, State
from examples.observer.members import Member, Members

_PING_S, _PINGS_MAX = 0.12, 8
_RELAYS, _RELAYS_AT = 3, 3
_ERRAND_S, _LATE_S = 0.4, 2.0


@dataclass
class _Probe:
    """A series of pings to one member, which ends with an ack or after the last try."""

    due_s: float
    tries: int = 0


class _Errand(NamedTuple):
    """Another member's request for an indirect ping."""

    requester: str
    sequence: int
    target: str
    due_s: float


type Say = Callable[[str, list[Any], float], None]
"""Sends gossip messages. The arguments are the recipient, the messages and the time."""


class Prober:
    """Tracks the pings that are in flight."""

    def __init__(self, members: Members, say: Say) -> None:
        self._members = members
        self._say = say
        self._sequence = 0
        self._pings: dict[int, tuple[str, float]] = {}
        self._probes: dict[str, _Probe] = {}
        self._errands: deque[_Errand] = deque(maxlen=256)

    def probe(self, name: str, now_s: float) -> None:
        self._probes.setdefault(name, _Probe(now_s))

    def restart(self) -> None:
        """Cancel all probes after the observer itself has stalled."""
        self._probes.clear()

    def hear_ack(self, sender: str, boot: bytes, sequence: int, now_s: float) -> Member | None:
        """Handle an ack. Returns its sender if it answers one of our pings."""
        target, sent_s = self._pings.pop(sequence, ("", 0.0))
        member = self._members.get(sender)
        if target != sender or member is None or member.words.boot != boot:
            return None
        member.round_trip_s = now_s - sent_s
        self._probes.pop(sender, None)
        for errand in [errand for errand in self._errands if errand.target == sender]:
            self._errands.remove(errand)
            self._say(errand.requester, [[Part.INDIRECT_ACK, errand.sequence, boot]], now_s)
        return member

    def hear_indirect_ack(self, sequence: int) -> None:
        """End the probe of a member that answered an indirect ping."""
        self._probes.pop(self._pings.get(sequence, ("", 0.0))[0], None)

    def run_errand(self, requester: str, sequence: int, target: str, now_s: float) -> None:
        member = self._members.get(target)
        if member is None or not member.is_live:
            self._say(requester, [[Part.NACK, sequence]], now_s)
        else:
            self._errands.append(_Errand(requester, sequence, target, now_s + _ERRAND_S))
            self._ping(target, now_s)

    def step(self, now_s: float) -> list[Member]:
        """Send the pings that are due, and return the members whose probe has failed."""
        self._pings = {key: ping for key, ping in self._pings.items() if now_s - ping[1] < _LATE_S}
        while self._errands and now_s >= self._errands[0].due_s:
            errand = self._errands.popleft()
            self._say(errand.requester, [[Part.NACK, errand.sequence]], now_s)
        silent = []
        for name, probe in tuple(self._probes.items()):
            member = self._members.get(name)
            if member is None or not member.is_live:
                del self._probes[name]
            elif now_s >= probe.due_s and probe.tries == _PINGS_MAX:
                del self._probes[name]
                silent.append(member)
            elif now_s >= probe.due_s:
                probe.tries, probe.due_s = probe.tries + 1, now_s + _PING_S
                sequence = self._ping(name, now_s)
                if probe.tries == _RELAYS_AT:
                    self._ask_others(name, sequence, now_s)
        return silent

    def _ask_others(self, name: str, sequence: int, now_s: float) -> None:
        others = [other for other in self._members.live(least=State.ALIVE) if other != name]
        for relay in random.sample(others, min(_RELAYS, len(others))):
            self._say(relay, [[Part.PING_REQUEST, sequence, name]], now_s)

    def _ping(self, name: str, now_s: float) -> int:
        self._sequence = (self._sequence + 1) % (1 << 32)
        self._pings[self._sequence] = name, now_s
        self._say(name, [[Part.PING, self._sequence]], now_s)
        return self._sequence
