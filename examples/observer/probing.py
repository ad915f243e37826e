"""Failure detection: direct pings, and indirect pings through other members (section 7.3)."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any, NamedTuple

from examples.observer.kinds import Part, State
from examples.observer.members import Member, Members

_PING_S, _PINGS_MAX, _RELAYS, _RELAYS_AT = 0.12, 8, 3, 2
_NACK_S, _LATE_S = 0.4, 2.0


class _Ping(NamedTuple):
    target: str
    sent_s: float
    request: tuple[str, int] | None
    """The sender and the sequence of a `PingRequest`, if the ping is for another member."""


class Prober:
    """Tracks the pings that are in flight. `send` takes a recipient and gossip messages."""

    def __init__(self, members: Members, send: Callable[[str, list[Any]], None]) -> None:
        self._members, self._send = members, send
        self._sequence = 0
        self._pings: dict[int, _Ping] = {}
        self._probes: dict[str, tuple[int, float]] = {}
        """By target: the number of pings sent, and when the next one is due."""

    def probe(self, name: str, now_s: float) -> None:
        self._probes.setdefault(name, (0, now_s))

    def restart(self) -> None:
        """Cancel all probes after the observer itself has stalled."""
        self._probes.clear()

    def ping(self, name: str, now_s: float, request: tuple[str, int] | None = None) -> int:
        self._sequence = (self._sequence + 1) % (1 << 32)
        self._pings[self._sequence] = _Ping(name, now_s, request)
        self._send(name, [[Part.PING, self._sequence]])
        return self._sequence

    def hear_ack(self, sender: str, boot: bytes, sequence: int, now_s: float) -> None:
        ping, member = self._pings.get(sequence), self._members.get(sender)
        if ping and ping.target == sender and member and member.words.boot == boot:
            member.round_trip_s = now_s - self._pings.pop(sequence).sent_s
            self._probes.pop(sender, None)
            if ping.request:
                self._send(ping.request[0], [[Part.INDIRECT_ACK, ping.request[1], boot]])

    def hear_indirect_ack(self, sequence: int) -> None:
        if ping := self._pings.get(sequence):
            self._probes.pop(ping.target, None)

    def step(self, now_s: float) -> list[Member]:
        """Send the pings that are due, and return the members whose probe has failed."""
        for sequence, ping in tuple(self._pings.items()):
            if now_s - ping.sent_s >= (_NACK_S if ping.request else _LATE_S):
                del self._pings[sequence]
                if ping.request:
                    self._send(ping.request[0], [[Part.NACK, ping.request[1]]])
        silent = []
        for name, (tries, due_s) in tuple(self._probes.items()):
            if now_s < due_s:
                continue
            member = self._members.get(name)
            if member is None or not member.is_live or tries == _PINGS_MAX:
                del self._probes[name]
                silent += [member] if member and member.is_live else []
                continue
            self._probes[name] = tries + 1, now_s + _PING_S
            sequence = self.ping(name, now_s)
            if tries == _RELAYS_AT:
                for relay in some(
                    [each for each in self._members.live(least=State.ALIVE) if each != name], _RELAYS
                ):
                    self._send(relay, [[Part.PING_REQUEST, sequence, name]])
        return silent


def some(names: list[str], count: int) -> list[str]:
    """Choose up to `count` names at random."""
    return random.sample(names, min(count, len(names)))
