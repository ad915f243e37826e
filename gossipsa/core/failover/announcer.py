"""Tells gateways that believe otherwise who owns a client, until they acknowledge.

A gateway that was declared dead and lives learns here that its clients have moved; two gateways that took one
client over in two halves of a mesh find each other out.
"""

from __future__ import annotations

from itertools import islice

from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.failover_messages import AcknowledgeOwnership, AnnounceOwnership, Ownership
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, in_parts
from gossipsa.core.replication.in_flight import UNDER_WAY_MAX, InFlight
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, GatewayName

_RESEND_NS = 500_000_000
_COPIES_NS = 50_000_000
"""Until we look again whether there are copies."""
_LOOKED_AT_AT_ONCE = 1_024
_PATIENCE_NS = 3_000_000_000
"""Longer than it takes to find a replica dead, and choose another one."""


class _Announcements:
    """What one gateway has yet to acknowledge."""

    def __init__(self) -> None:
        self.waiting: dict[ClientId, int | None] = {}
        """Clients, and when to tell of them whether they have copies or not; None if that is yet to be
        determined."""
        self.due_ns = 0
        """When those are looked at next."""
        self.under_way = InFlight(resend_interval_ns=_RESEND_NS)

    @property
    def has_next(self) -> bool:
        """True if something waits, and there is room for it."""
        return bool(self.waiting) and len(self.under_way) < UNDER_WAY_MAX

    def next_deadline_ns(self) -> int | None:
        return earliest(self.due_ns if self.has_next else None, self.under_way.next_deadline_ns())


class Announcer(FailoverComponent):
    """Announcements waiting for an acknowledgement, by gateway."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._to: dict[GatewayName, _Announcements] = {}
        self._flushed_ns = 0

    def tell(self, name: GatewayName, client: ClientId) -> None:
        """Queues an announcement of a client that we own."""
        self._queue(name, client, patient=False)

    def tell_former(self, client: ClientId) -> None:
        """Queues announcements to every former holder that does not keep a copy now: it drops what it has as
        soon as it hears, and so it hears when others have copies.
        """
        owned = self._replicator.get(client)
        if owned is not None:
            keeping = {holder.gateway for holder in owned.copies}
            for name in owned.former:
                if name not in keeping:
                    self._queue(name, client, patient=True)

    def gateway_alive(self, name: GatewayName) -> None:
        """A gateway is back: what it missed is due at once."""
        missed = self._to.get(name)
        if missed is not None:
            missed.due_ns = 0
            for client in missed.under_way.clients():
                self._queue(name, client, patient=False)

    def hear_acknowledgement(
        self, sender: GatewayName, message: AcknowledgeOwnership, *, now_ns: int
    ) -> None:
        told = self._to.get(sender)
        for ownership in message.ownerships:
            owned = self._replicator.get(ownership.client)
            if owned is not None and owned.record.epoch != ownership.epoch:
                continue
            if told is not None:
                told.waiting.pop(ownership.client, None)
                told.under_way.acknowledged(ownership.client, now_ns=now_ns)
            if owned is not None:
                owned.former = tuple(name for name in owned.former if name != sender)

    def flush(self, *, now_ns: int) -> None:
        """Sends what is due to gateways that live."""
        self._flushed_ns = now_ns
        for name, told in tuple(self._to.items()):
            if not told.waiting and not told.under_way:
                del self._to[name]
                continue
            if not self._peers.is_live(name):
                continue
            due = told.under_way.lost(now_ns=now_ns)
            if told.has_next and now_ns >= told.due_ns:
                due += self._take_ripe(told, now_ns)
            ownerships = []
            for client in due:
                owned = self._replicator.get(client)
                if owned is None:
                    told.under_way.forget(client)
                else:
                    told.under_way.sent(client, now_ns=now_ns)
                    ownerships.append(Ownership.of(owned.record))
            for part in in_parts(ownerships):
                self._outbox.send(name, AnnounceOwnership(ownerships=part))

    def next_deadline_ns(self) -> int | None:
        if not self._to:
            return None
        return earliest(
            *[told.next_deadline_ns() for name, told in self._to.items() if self._peers.is_live(name)]
        )

    def _take_ripe(self, told: _Announcements, now_ns: int) -> list[ClientId]:
        """Those that have copies, or have waited long enough for some: a message of them at most."""
        ripe, waiting = [], told.waiting
        told.due_ns = now_ns + _COPIES_NS
        for client, ends_ns in tuple(islice(waiting.items(), _LOOKED_AT_AT_ONCE)):
            del waiting[client]
            owned = self._replicator.get(client)
            patience_ends_ns = now_ns + _PATIENCE_NS if ends_ns is None else ends_ns
            if owned is None:
                continue
            if now_ns < patience_ends_ns and not owned.is_copied and self._replicator.keeps_copies:
                # The others have their turn first.
                waiting[client] = patience_ends_ns
                continue
            ripe.append(client)
            if len(ripe) == CLIENTS_A_MESSAGE_MAX:
                told.due_ns = now_ns
                break
        return ripe

    def _queue(self, name: GatewayName, client: ClientId, *, patient: bool) -> None:
        told = self._to.get(name)
        if told is None:
            told = self._to[name] = _Announcements()
        if not patient or client in told.under_way:
            # What is under way may be of an earlier epoch.
            told.under_way.forget(client)
            told.waiting[client], told.due_ns = 0, 0
        elif client not in told.waiting:
            # Of a thousand clients that come one after the other, none has copies at once.
            due_ns = self._flushed_ns + _COPIES_NS
            told.due_ns = min(due_ns, told.due_ns) if told.waiting else due_ns
            told.waiting[client] = None
