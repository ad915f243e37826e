"""Announces this gateway's ownership of clients, and retransmits until the recipient acknowledges it.

This is how a gateway that was wrongly declared dead learns that its clients have moved, and how two gateways
discover that both took over one client during a partition.
"""

from itertools import islice

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.failover_messages import AcknowledgeOwnership, AnnounceOwnership, Ownership
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, in_parts
from gossipsa.core.replication.in_flight import IN_FLIGHT_MAX, InFlight
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, GatewayName

_RESEND_NS = 500_000_000
_RECHECK_NS = 50_000_000
"""Interval between checks whether waiting clients have been replicated."""
_CHECKED_AT_ONCE = 1_024
_WAIT_FOR_COPIES_NS = 3_000_000_000
"""The longest wait for copies. It is enough to declare a replica dead and choose another one."""


class _Announcements:
    """The announcements that one gateway has not acknowledged yet."""

    def __init__(self) -> None:
        self.waiting: dict[ClientId, int | None] = {}
        """Unsent announcements, each with the time at which it is sent even if the client has no copies. None
        until the first check sets that time."""
        self.due_ns = 0
        """When `waiting` is checked next."""
        self.in_flight = InFlight(resend_interval_ns=_RESEND_NS)

    @property
    def has_next(self) -> bool:
        """True if an announcement is waiting, and the limit on those in flight allows another."""
        return bool(self.waiting) and len(self.in_flight) < IN_FLIGHT_MAX

    def next_deadline_ns(self) -> int | None:
        return earliest(self.due_ns if self.has_next else None, self.in_flight.next_deadline_ns())


class Announcer(FailoverComponent):
    """Queues and sends ownership announcements, by recipient."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._to: dict[GatewayName, _Announcements] = {}
        self._flushed_ns = 0

    def tell(self, name: GatewayName, client: ClientId) -> None:
        """Queue an immediate announcement of an owned client."""
        self._queue(name, client, wait_for_copies=False)

    def tell_former(self, client: ClientId) -> None:
        """Queue announcements to the client's former owners and replicas, except current replicas (rule J6).

        A recipient drops its copy, so these announcements wait until the client has new copies.
        """
        owned = self._replicator.get(client)
        if owned is not None:
            keeping = {replica.gateway for replica in owned.copies}
            for name in owned.former:
                if name not in keeping:
                    self._queue(name, client, wait_for_copies=True)

    def gateway_alive(self, name: GatewayName) -> None:
        """Resend at once what a gateway missed while it was unreachable."""
        missed = self._to.get(name)
        if missed is not None:
            missed.due_ns = 0
            for client in missed.in_flight.clients():
                self._queue(name, client, wait_for_copies=False)

    def hear_acknowledgement(
        self, sender: GatewayName, message: AcknowledgeOwnership, *, now_ns: int
    ) -> None:
        pending = self._to.get(sender)
        for ownership in message.ownerships:
            owned = self._replicator.get(ownership.client)
            if owned is not None and owned.record.epoch != ownership.epoch:
                continue
            if pending is not None:
                pending.waiting.pop(ownership.client, None)
                pending.in_flight.acknowledged(ownership.client, now_ns=now_ns)
            if owned is not None:
                owned.former = tuple(name for name in owned.former if name != sender)

    def flush(self, *, now_ns: int) -> None:
        """Send the due announcements and retransmissions to live gateways."""
        self._flushed_ns = now_ns
        for name, pending in tuple(self._to.items()):
            if not pending.waiting and not pending.in_flight:
                del self._to[name]
                continue
            if not self._peers.is_live(name):
                continue
            due = pending.in_flight.lost(now_ns=now_ns)
            if pending.has_next and now_ns >= pending.due_ns:
                due += self._take_ready(pending, now_ns)
            ownerships = []
            for client in due:
                owned = self._replicator.get(client)
                if owned is None:
                    pending.in_flight.forget(client)
                else:
                    pending.in_flight.sent(client, now_ns=now_ns)
                    ownerships.append(Ownership.of(owned.record))
            for part in in_parts(ownerships):
                self._outbox.send(name, AnnounceOwnership(ownerships=part))

    def next_deadline_ns(self) -> int | None:
        if not self._to:
            return None
        return earliest(
            *[pending.next_deadline_ns() for name, pending in self._to.items() if self._peers.is_live(name)]
        )

    def _take_ready(self, pending: _Announcements, now_ns: int) -> list[ClientId]:
        """Dequeue the clients that have copies or have waited long enough, up to one message's worth."""
        ready, waiting = [], pending.waiting
        pending.due_ns = now_ns + _RECHECK_NS
        for client, ends_ns in tuple(islice(waiting.items(), _CHECKED_AT_ONCE)):
            del waiting[client]
            owned = self._replicator.get(client)
            patience_ends_ns = now_ns + _WAIT_FOR_COPIES_NS if ends_ns is None else ends_ns
            if owned is None:
                continue
            if now_ns < patience_ends_ns and not owned.is_copied and self._replicator.keeps_copies:
                # Requeue the client at the end.
                waiting[client] = patience_ends_ns
                continue
            ready.append(client)
            if len(ready) == CLIENTS_A_MESSAGE_MAX:
                pending.due_ns = now_ns
                break
        return ready

    def _queue(self, name: GatewayName, client: ClientId, *, wait_for_copies: bool) -> None:
        pending = self._to.get(name)
        if pending is None:
            pending = self._to[name] = _Announcements()
        if not wait_for_copies or client in pending.in_flight:
            # An announcement in flight may name an earlier epoch, so replace it.
            pending.in_flight.forget(client)
            pending.waiting[client], pending.due_ns = 0, 0
        elif client not in pending.waiting:
            # A new record has no copies yet. Delay the check, so that one pass covers many clients.
            due_ns = self._flushed_ns + _RECHECK_NS
            pending.due_ns = min(due_ns, pending.due_ns) if pending.waiting else due_ns
            pending.waiting[client] = None
