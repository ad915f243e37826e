"""The way to one replica: which records it is to be told of next, and which it has not acknowledged."""

from __future__ import annotations

from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX
from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.replication.counter_delivery import CounterDelivery
from gossipsa.core.replication.in_flight import InFlight
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId

RECORDS_A_FRAME_MAX = 32
"""So many are some 8 ms of work for the replica: other messages have their turn in between."""
_UNDER_WAY_BESIDE_CLAIMS_MAX = 4 * RECORDS_A_FRAME_MAX
"""Claims and their answers wait in one stream with these records, and clients wait for them in silence."""
_GATHER_NS = 5_000_000
"""Between two frames to one replica, unless the second is full: what many clients change goes together."""
_GATHER_BUSY_NS = 20_000_000
"""The same while the replica has not answered the first: the busier it is, the fuller its frames (as small
packets wait in RFC 896)."""


class Delivery:
    """Only the latest version of a record is ever under way: no more can wait than there are records.

    Attributes:
        counters: sequence numbers, which go apart.
    """

    def __init__(self, settings: ReplicationSettings) -> None:
        self._settings = settings
        self.counters = CounterDelivery(resend_interval_ns=settings.resend_interval_ns)
        self._waiting: dict[ClientId, None] = {}
        """Whose latest version was not sent, in the order in which they changed."""
        self._has_whole = False
        """False if all that wait are amendments: many more of those fill a frame."""
        self._in_flight = InFlight(resend_interval_ns=settings.resend_interval_ns)
        self._framed_ns: int | None = None
        """When records went last."""
        self._is_beside_claims = False

    def __len__(self) -> int:
        """How many records the replica may not have in their latest version, about."""
        return max(len(self._waiting), len(self._in_flight))

    def add(self, client: ClientId, *, is_whole: bool = True) -> None:
        """A client has a version that the replica was not told of.

        Args:
            is_whole: False if an amendment says all that is new.
        """
        self._has_whole = is_whole or (self._has_whole and bool(self._waiting))
        self._waiting[client] = None

    def settle(self, client: ClientId) -> None:
        """The replica has the latest version."""
        self._waiting.pop(client, None)

    def forget(self, client: ClientId) -> None:
        """The replica is not told of a client any more."""
        self._waiting.pop(client, None)
        self._in_flight.forget(client)

    def acknowledged(self, client: ClientId, *, now_ns: int) -> None:
        """The replica has what was sent last."""
        self._in_flight.acknowledged(client, now_ns=now_ns)

    def take_due(self, *, is_beside_claims: bool = False, now_ns: int) -> list[ClientId]:
        """Clients of whom the replica is to be told now: they count as sent."""
        self._is_beside_claims = is_beside_claims
        due = self._in_flight.lost(now_ns=now_ns)
        if self._waiting and (self._fills_a_frame() or now_ns >= self._gathered_ns()):
            due += self._next(lost=frozenset(due))
        if due:
            self._framed_ns = now_ns
            for client in due:
                self._waiting.pop(client, None)
                self._in_flight.sent(client, now_ns=now_ns)
        return due

    def next_deadline_ns(self) -> int | None:
        """When something waits to be sent, or is unacknowledged and must be sent again."""
        due_ns = earliest(self.counters.next_deadline_ns(), self._in_flight.next_deadline_ns())
        if self._waiting and self._room() > 0:
            due_ns = earliest(due_ns, self._gathered_ns())
        return due_ns

    def _next(self, *, lost: frozenset[ClientId]) -> list[ClientId]:
        """Those that wait, as far as there is room, but for those that are sent again anyway."""
        room = self._room()
        found = []
        for client in self._waiting:
            if client not in self._in_flight:
                if room <= 0:
                    break
                room -= 1
            # mark: lost-copy-kept
            elif client in lost:
                continue
            found.append(client)
        return found

    def _fills_a_frame(self) -> bool:
        """To use each bit of room at once would make frames ever smaller (the silly window of RFC 813)."""
        full = RECORDS_A_FRAME_MAX if self._has_whole else CLIENTS_A_MESSAGE_MAX
        if len(self._waiting) < full:
            return False
        return self._room() >= full or not self._in_flight

    def _room(self) -> int:
        most = self._settings.unacknowledged_records_max
        if self._is_beside_claims:
            most = min(most, _UNDER_WAY_BESIDE_CLAIMS_MAX)
        return most - len(self._in_flight)

    def _gathered_ns(self) -> int:
        """When what fills no frame has waited long enough."""
        if self._framed_ns is None:
            return 0
        return self._framed_ns + (_GATHER_BUSY_NS if self._in_flight else _GATHER_NS)
