"""What the three roles share: their view of the mesh, and the queues of what they send."""

from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from examples.observer.form import Garbage, pack, unpack
from examples.observer.introductions import Endpoint
from examples.observer.kinds import Message, State
from examples.observer.observer import Observer
from examples.observer.standby.records import U64, Address, Instance, PackedEndpoint, Record, read

NON_ESP_MARKER = bytes(4)
REFUSED, GAVE_UP = 2, 3
"""Outcomes in `AnswerOffers`."""
BATCH = 64


class Metadata(NamedTuple):
    protocol_version: U64 = 1
    capacity: U64 = 0
    ike_addresses: list[Address] = []  # noqa: RUF012 - never modified
    draining: bool = False


class Link:
    """Connects the roles to the observer, which is their mesh member, and to the IKE socket at `ike`."""

    def __init__(self, observer: Observer, ike: Endpoint, draw: Callable[[int], bytes]) -> None:
        self.me = Instance(observer.name, observer.boot)
        self.members = observer.members
        self.local = PackedEndpoint(*ike.packed())
        self.draw = draw
        self.now_s = 0.0
        self.datagrams: deque[tuple[Endpoint, bytes]] = deque(maxlen=1 << 16)
        """IKE and ESP packets to send."""
        self._observer = observer
        self._batches: dict[tuple[str, Message, tuple[object, ...]], list[object]] = {}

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

    def metadata(self, name: str) -> Metadata:
        member = self.members.get(name)
        try:
            return read(Metadata, unpack(member.words.metadata)) if member else Metadata()
        except Garbage:
            return Metadata()

    def send(self, to: str, *message: object) -> None:
        self._observer.send(to, pack(message), self.now_s)

    def add(self, to: str, kind: Message, item: object, *, head: tuple[object, ...] = ()) -> None:
        """Queue an element for a message that consists of the fields `head` and an array."""
        self._batches.setdefault((to, kind, head), []).append(item)

    def flush(self) -> None:
        """Send what `add` has queued."""
        for (to, kind, head), items in self._batches.items():
            for batch in batches(items):
                self.send(to, kind, *head, batch)
        self._batches.clear()

    def send_ike(self, to: PackedEndpoint, message: bytes) -> None:
        self.datagrams.append((Endpoint.of(*to), NON_ESP_MARKER + message))

    def report(self, record: Record, what: str) -> None:
        self._observer.happenings.append((f"client {record.client.hex()[:8]}", what))


def batches(items: Sequence[object]) -> list[Sequence[object]]:
    return [items[at : at + BATCH] for at in range(0, len(items), BATCH)]
