"""The send queue for one replica: records waiting to be sent, and records not yet acknowledged."""

from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX
from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.replication.counter_delivery import CounterDelivery
from gossipsa.core.replication.in_flight import InFlight
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId

RECORDS_A_FRAME_MAX = 32
"""About 8 ms of work for the replica, which can handle other messages between frames."""
_TAKEOVER_IN_FLIGHT_MAX = 4 * RECORDS_A_FRAME_MAX
"""Window during a takeover. Claims share the TCP connection with records, and clients have no service until
their claims are answered.
"""
_GATHER_NS = 5_000_000
"""Minimum gap before a frame that is not full, so that changes of many clients are batched."""
_GATHER_BUSY_NS = 20_000_000
"""The gap while records are unacknowledged. A busier replica gets fuller frames (Nagle, RFC 896)."""


class Delivery:
    """Queues clients, not versions. Only the latest version is sent, so the record count bounds the queue.

    Attributes:
        counters: the separate delivery of sequence numbers.
    """

    def __init__(self, settings: ReplicationSettings) -> None:
        self._settings = settings
        self.counters = CounterDelivery(resend_interval_ns=settings.resend_interval_ns)
        self._waiting: dict[ClientId, None] = {}
        """Clients whose latest version has not been sent, in order of change."""
        self._has_whole = False
        """False if only amendments are waiting. A frame holds many more amendments than whole records."""
        self._in_flight = InFlight(resend_interval_ns=settings.resend_interval_ns, probes=True)
        self._framed_ns: int | None = None
        """When records were last sent."""
        self._is_taking_over = False

    def __len__(self) -> int:
        """Estimate how many records the replica lacks in their latest version."""
        return max(len(self._waiting), len(self._in_flight))

    def add(self, client: ClientId, *, is_whole: bool = True) -> None:
        """Queue a client whose record has a new version.

        Args:
            is_whole: False if an amendment covers the change.
        """
        self._has_whole = is_whole or (self._has_whole and bool(self._waiting))
        self._waiting[client] = None

    def settle(self, client: ClientId) -> None:
        """Remove a client from the queue because the replica has its latest version."""
        self._waiting.pop(client, None)

    def forget(self, client: ClientId) -> None:
        """Stop sending a client's record to this replica."""
        self._waiting.pop(client, None)
        self._in_flight.forget(client)

    def acknowledged(self, client: ClientId, *, now_ns: int) -> None:
        """Note that the replica has acknowledged the last version sent."""
        self._in_flight.acknowledged(client, now_ns=now_ns)

    def take_due(self, *, is_beside_claims: bool = False, now_ns: int) -> list[ClientId]:
        """Return the clients whose records are to be sent now, and mark them as sent."""
        self._is_taking_over = is_beside_claims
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
        """Return when the next transmission or retransmission is due."""
        due_ns = earliest(self.counters.next_deadline_ns(), self._in_flight.next_deadline_ns())
        if self._waiting and self._room() > 0:
            due_ns = earliest(due_ns, self._gathered_ns())
        return due_ns

    def _next(self, *, lost: frozenset[ClientId]) -> list[ClientId]:
        """Return as many waiting clients as the window allows, except those already due for a resend."""
        room = self._room()
        found = []
        for client in self._waiting:
            if client not in self._in_flight:
                if room <= 0:
                    break
                room -= 1
            elif client in lost:
                continue
            found.append(client)
        return found

    def _fills_a_frame(self) -> bool:
        """Return whether a full frame can be sent. Avoids the silly window syndrome (RFC 813)."""
        full = RECORDS_A_FRAME_MAX if self._has_whole else CLIENTS_A_MESSAGE_MAX
        if len(self._waiting) < full:
            return False
        return self._room() >= full or not self._in_flight

    def _room(self) -> int:
        most = self._settings.unacknowledged_records_max
        if self._is_taking_over:
            most = min(most, _TAKEOVER_IN_FLIGHT_MAX)
        return most - len(self._in_flight)

    def _gathered_ns(self) -> int:
        """Return the time at which a partly filled frame may be sent."""
        if self._framed_ns is None:
            return 0
        return self._framed_ns + (_GATHER_BUSY_NS if self._in_flight else _GATHER_NS)
