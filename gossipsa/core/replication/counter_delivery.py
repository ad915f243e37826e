"""The way of sequence numbers to one replica: the latest of each client, until the replica has them.

They change with every packet, and so travel apart from records: many clients in a message, which is
acknowledged as a whole.
"""

from __future__ import annotations

from gossipsa.core.replication.in_flight import ResendTimer
from gossipsa.identifiers import ClientId

TOLD_AT_ONCE = 512
"""Some 2 ms of work."""


class CounterDelivery:
    """What changes while messages are under way waits until all have arrived, or are lost."""

    def __init__(self, *, resend_interval_ns: int) -> None:
        self._timer = ResendTimer(resend_interval_ns)
        self._changed: dict[ClientId, None] = {}
        self._due: tuple[ClientId, ...] = ()
        """The rest of very many: they go in the next runs of the core, and wait for no acknowledgement."""
        self._in_flight: dict[int, tuple[ClientId, ...]] = {}
        """By number of the message."""
        self._sent_ns = 0
        """When the last one was."""
        self._heard_ns = 0
        """When the replica last acknowledged a message, or was sent the last one."""

    def add(self, client: ClientId) -> None:
        """The replica may not have the client's latest numbers."""
        self._changed[client] = None

    def take_due(self, *, now_ns: int) -> tuple[ClientId, ...]:
        """Clients whose numbers are to be sent now. They may have gone, or be kept elsewhere, since."""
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
        """A message is under way. No two have the same number."""
        self._in_flight[number] = clients
        self._sent_ns = self._heard_ns = now_ns

    def acknowledged(self, number: int, *, now_ns: int) -> None:
        """The replica has what a message said."""
        if self._in_flight.pop(number, None) is not None:
            self._timer.answered(after_ns=now_ns - self._sent_ns)
            self._heard_ns = now_ns

    def next_deadline_ns(self) -> int | None:
        """When to go on, or what is under way counts as lost; may lie in the past."""
        if self._due:
            return self._heard_ns
        return self._lost_ns() if self._in_flight else None

    def _lost_ns(self) -> int:
        """A replica that is acknowledging what came before is slow: to send more would make it slower."""
        return self._heard_ns + self._timer.wait_ns
