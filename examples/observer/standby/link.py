"""What the three roles share: their view of the mesh, and the means to send."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from examples.observer.form import pack
from examples.observer.introductions import Endpoint
from examples.observer.kinds import State
from examples.observer.observer import Observer
from examples.observer.standby.records import Instance, PackedEndpoint, Record

NON_ESP_MARKER = bytes(4)
REFUSED, GAVE_UP = 2, 3
"""Outcomes in `AnswerOffers`."""


class Link:
    """Connects the roles to the observer, which is their mesh member, and to the IKE socket at `ike`."""

    def __init__(self, observer: Observer, ike: Endpoint, draw: Callable[[int], bytes]) -> None:
        self._observer, self.members, self.draw = observer, observer.members, draw
        self.me, self.local = Instance(observer.name, observer.boot), PackedEndpoint(*ike.packed())
        self.now_s = 0.0
        self.datagrams: deque[tuple[Endpoint, bytes]] = deque(maxlen=1 << 16)
        """IKE and ESP packets to send."""

    def state(self, name: str) -> int:
        member = self.members.get(name)
        return member.state if member else State.LEFT

    def live(self, name: str) -> Instance | None:
        """Return the current instance of another member, if it is alive or only suspected."""
        member = self.members.get(name)
        return Instance(name, member.words.boot) if member and member.is_live else None

    def round_trip_s(self, name: str) -> float:
        member = self.members.get(name)
        return (member.round_trip_s if member else None) or 0.1

    def send(self, to: str, *message: object) -> None:
        """Send a mesh message. The protocol allows lists of 256 clients; the observer sends one at a time."""
        self._observer.send(to, pack(message), self.now_s)

    def send_ike(self, to: PackedEndpoint, message: bytes) -> None:
        self.datagrams.append((Endpoint.of(*to), NON_ESP_MARKER + message))

    def report(self, record: Record, what: str) -> None:
        self._observer.happenings.append((f"client {record.client.hex()[:8]}", what))
