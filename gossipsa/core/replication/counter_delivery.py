"""Delivery of each client's latest ESP sequence numbers to one replica.

Sequence numbers change with every packet, so they are sent separately from records. One message covers many
clients and is acknowledged as a whole.
"""

from gossipsa.core.replication.in_flight import ResendTimer
from gossipsa.identifiers import ClientId

TOLD_AT_ONCE = 512
"""Clients handled per run of the core: about 2 ms of work."""


class CounterDelivery:
    """Sends counters in rounds. A new round starts once all messages are acknowledged or considered lost."""

    def __init__(self, *, resend_interval_ns: int) -> None:
        self._timer = ResendTimer(resend_interval_ns)
        self._changed: dict[ClientId, None] = {}
        self._due: tuple[ClientId, ...] = ()
        """The rest of a large round, sent in the next runs of the core without waiting for
        acknowledgements."""
        self._in_flight: dict[int, tuple[ClientId, ...]] = {}
        """The clients in each unacknowledged message, by message number."""
        self._sent_ns = 0
        """When the last message was sent."""
        self._heard_ns = 0
        """When a message was last sent or acknowledged."""

    def add(self, client: ClientId) -> None:
        """Queue a client whose latest counters the replica may lack."""
        self._changed[client] = None

    def take_due(self, *, now_ns: int) -> tuple[ClientId, ...]:
        """Return the clients whose counters are due. Some may since have left or changed replicas."""
        if not self._due:
            if self._in_flight:
                if now_ns < self._lost_ns():
                    return ()
                self._timer.ran_out(clients=sum(map(len, self._in_flight.values())))
                for clients in self._in_flight.values():
                    self._changed.update(dict.fromkeys(clients))
                self._in_flight.clear()
            if not self._changed:
                return ()
            self._due = tuple(self._changed)
            self._changed.clear()
        due, self._due = self._due[:TOLD_AT_ONCE], self._due[TOLD_AT_ONCE:]
        return due

    def sent(self, number: int, clients: tuple[ClientId, ...], *, now_ns: int) -> None:
        """Record a sent message. Message numbers must be unique."""
        self._in_flight[number] = clients
        self._sent_ns = self._heard_ns = now_ns

    def acknowledged(self, number: int, *, now_ns: int) -> None:
        if self._in_flight.pop(number, None) is not None:
            self._timer.answered(after_ns=now_ns - self._sent_ns)
            self._heard_ns = now_ns

    def next_deadline_ns(self) -> int | None:
        """Return when the round continues or its messages time out. The time may be in the past."""
        if self._due:
            return self._heard_ns
        return self._lost_ns() if self._in_flight else None

    def _lost_ns(self) -> int:
        """Return the timeout, counted from the last activity so as not to flood a replica that is only
        slow."""
        return self._heard_ns + self._timer.wait_ns
