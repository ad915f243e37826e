"""The replica's side: stores other gateways' records, and handles ownership announcements."""

from collections.abc import Sequence

from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.ownership.stale_copies import StaleCopies
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import AT_TARGET
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.installing import Removals
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.failover_messages import AcknowledgeOwnership, AnnounceOwnership, Ownership
from gossipsa.core.model.replication_messages import (
    AcknowledgeCounters,
    AcknowledgeDrops,
    AcknowledgeRecords,
    AmendRecords,
    DropRecords,
    PutRecords,
    RecordCopy,
    RecordVersion,
    UpdateCounters,
)
from gossipsa.core.model.sent_request import confirmed_later
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName


class StoredCopies(FailoverComponent):
    """Stores and drops copies. The highest epoch wins, and the sender of a stale record is corrected."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        announcer: Announcer,
        conflicts: Conflicts,
        removals: Removals,
        connections: Connections,
    ) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._announcer = announcer
        self._conflicts = conflicts
        self._removals = removals
        self._connections = connections
        self.stale_copies = StaleCopies(shared, takeovers=takeovers, conflicts=conflicts)

    def hear_put(self, sender: GatewayInstance, message: PutRecords, *, now_ns: int) -> None:
        """Store and acknowledge an owner's records. A record of a client that is owned here is a conflict."""
        stored, stale = [], []
        refused = 0
        for copy in message.copies:
            record = copy.record
            is_theirs = record.owner == sender.gateway and record.epoch.boot == sender.boot
            if not is_theirs or not record.is_sound or not self._store.has_room(record):
                refused += 1
                continue
            if self._me not in record.replicas:
                # The copy and its lanes were meant for an earlier instance of this gateway (rule R2).
                continue
            if self.stale_copies.refuse(sender.gateway, record.client, record.epoch, record.presumed):
                continue
            if self.stale_copies.refuse_ended(record):
                continue
            context = self._contexts.ours(record.client)
            if context is not None:
                if record.epoch < context.record.epoch:
                    self._announcer.tell(sender.gateway, record.client)
                    self._takeovers.late_rekeys.hear_of_record(context, record, now_ns=now_ns)
                    continue
                rival = Rival(sender.gateway, record.epoch, record.last_confirmed, presumed=record.presumed)
                if not self._conflicts.meet(context, rival, now_ns=now_ns):
                    if context.state in AT_TARGET and context.move.target == sender:
                        context.move.switchover.copy = copy
                    continue
            newer = self._keep(sender, copy, now_ns)
            if newer is not None:
                stale.append(newer)
                continue
            stored.append(RecordVersion.of(record))
        if refused:
            # One event for the whole message, so that another gateway cannot fill the log.
            self._outbox.report("record-refused", gateway=sender.gateway, count=refused)
        self._answer(sender, stored, stale)

    def hear_amendments(self, sender: GatewayInstance, message: AmendRecords) -> None:
        """Apply incremental updates to stored copies.

        An update to a missing or outdated copy is not acknowledged, so the owner sends the whole record.
        """
        stored, stale = [], []
        for amended in message.amendments:
            if amended.epoch.boot != sender.boot:
                continue
            newer = self._store.amend(amended, message.replicas, owner=sender.gateway)
            if newer is not None:
                stale.append(Ownership.of(newer))
            elif self._store.has(amended.client, (amended.epoch, amended.sequence)):
                stored.append(RecordVersion.of(amended))
        self._answer(sender, stored, stale)

    def hear_counters(self, sender: GatewayInstance, message: UpdateCounters) -> None:
        """Update the sequence numbers of stored copies, and acknowledge the message."""
        stale = [
            Ownership.of(newer)
            for update in message.updates
            if update.epoch.boot == sender.boot and (newer := self._store.update_counters(update)) is not None
        ]
        self._outbox.send(sender.gateway, AcknowledgeCounters(number=message.number))
        self._answer(sender, (), stale)

    def _answer(
        self, sender: GatewayInstance, stored: Sequence[RecordVersion], stale: Sequence[Ownership]
    ) -> None:
        """Acknowledge the stored versions, and tell the sender which of its clients have another owner."""
        if stored:
            self._outbox.send(sender.gateway, AcknowledgeRecords(versions=tuple(stored)))
        if stale:
            self._outbox.send(sender.gateway, AnnounceOwnership(ownerships=tuple(stale)))

    def hear_drop(self, sender: GatewayInstance, message: DropRecords, *, now_ns: int) -> None:
        """Drop copies at their owner's request: it has chosen other replicas, or the clients are gone."""
        for version in message.versions:
            record = self._store.peek(version.client)
            if record is None or record.owner != sender.gateway:
                continue
            # Ignore a delayed drop if a newer version has arrived since.
            if record.version <= (version.epoch, version.sequence):
                self._takeovers.drop_copy(version.client, version.epoch, by=sender.gateway, now_ns=now_ns)
        self._outbox.send(sender.gateway, AcknowledgeDrops(versions=message.versions))

    def drop_all(self, *, now_ns: int) -> None:
        """Drop all copies and abort their takeovers."""
        for client in self._store.clients():
            copy = self._store.peek(client)
            assert copy is not None
            self._takeovers.drop_copy(client, copy.epoch, now_ns=now_ns)

    def hear_announcement(self, sender: GatewayInstance, message: AnnounceOwnership, *, now_ns: int) -> None:
        """Handle announcements from owners or their replicas, and acknowledge the accepted ones."""
        confirmed = [
            ownership
            for ownership in message.ownerships
            if self._apply_announcement(sender, ownership, now_ns)
        ]
        if confirmed:
            self._outbox.send(sender.gateway, AcknowledgeOwnership(ownerships=tuple(confirmed)))

    def _keep(self, sender: GatewayInstance, copy: RecordCopy, now_ns: int) -> Ownership | None:
        """Store a copy and return None, or return the ownership that makes the copy stale.

        Another ownership wins if the client confirmed its redirect later, or else if its epoch is higher.
        """
        record = copy.record
        known = self._store.peek(record.client)
        known_owner = known.owner if known is not None else sender.gateway
        latest = self._store.get(record.client) if known_owner != sender.gateway else None
        if latest is not None and confirmed_later(latest.last_confirmed, record.last_confirmed):
            # Keep the later owner's copy. The sender does not know that the client has moved, and may drop
            # its record when the client stops answering.
            return Ownership.of(latest)
        newer = self._store.put(copy)
        if newer is not None and newer.epoch > record.epoch:
            self._outbox.report("record-stale", gateway=sender.gateway, client=record.client)
            return Ownership.of(newer)
        self._succeeded(record.client, Rival(record.owner, record.epoch))
        self._takeovers.superseded(record.client, record.epoch, by=record.owner, now_ns=now_ns)
        self._connections.copy_stored(record, known=known, now_ns=now_ns)
        if known_owner != sender.gateway and self._peers.is_live(known_owner):
            # The new owner may not know of the previous one, so notify that one from here.
            self._outbox.send(known_owner, AnnounceOwnership(ownerships=(Ownership.of(record),)))
        return None

    def _apply_announcement(self, sender: GatewayInstance, ownership: Ownership, now_ns: int) -> bool:
        """Act on one ownership announcement. Return True if the sender is accepted as the client's owner."""
        if ownership.owner != self._me.gateway and self._peers.instance(ownership.owner) is None:
            # The named owner is unknown, so this gateway can neither answer it nor yield to it.
            return False
        context = self._contexts.ours(ownership.client)
        if context is not None and not self._yields(context, sender, ownership, now_ns):
            return False
        if ownership.owner == self._me.gateway:
            return False
        if context is None and ownership.owner == sender.gateway:
            self._connections.hear_of_ike_sa(ownership, now_ns=now_ns)
        record = self._store.peek(ownership.client)
        if ownership.owner != sender.gateway:
            if record is not None and record.epoch < ownership.epoch:
                # Keep the copy on a third party's report. Prompt the owner, which may not know of this copy,
                # to announce itself.
                self._announce_stored_owner(ownership.owner, record)
            return False
        source = ownership.presumed if ownership.connection is None else None
        if self.stale_copies.refuse(sender.gateway, ownership.client, ownership.epoch, source):
            return False
        self._succeeded(ownership.client, Rival(ownership.owner, ownership.epoch))
        if record is not None and record.epoch > ownership.epoch:
            # The copy is newer, perhaps from an earlier instance of the sender. Correct the sender.
            self._announce_stored_owner(sender.gateway, record)
            return False
        if record is not None and record.epoch < ownership.epoch:
            # mark: superseded-copy-dropped
            self._takeovers.drop_copy(ownership.client, ownership.epoch, by=ownership.owner, now_ns=now_ns)
        return True

    def _announce_stored_owner(self, to: GatewayName, record: PackedRecord) -> None:
        """Announce the owner and epoch of a stored copy to a gateway that believes otherwise."""
        self._outbox.send(to, AnnounceOwnership(ownerships=(Ownership.of(record.unpack()),)))

    def _yields(
        self, context: ClientContext, sender: GatewayInstance, ownership: Ownership, now_ns: int
    ) -> bool:
        """Handle an announcement about an owned client. Return True if this gateway gave the client up."""
        rival = Rival(
            ownership.owner,
            ownership.epoch,
            ownership.last_confirmed,
            ownership.connection,
            is_same=self._connections.is_same(context, ownership),
            presumed=ownership.presumed,
            is_unproven=ownership.is_unproven,
        )
        if ownership.owner == self._me.gateway:
            # A replica reports an epoch of this gateway, perhaps of an earlier instance. Stay above it.
            if context.record.epoch < ownership.epoch:
                self._conflicts.overtake(context, rival, now_ns=now_ns)
            return False
        if rival.is_unproven and not rival.is_same and ownership.owner == sender.gateway:
            self._conflicts.prove(context, rival, now_ns=now_ns)
        if (
            ownership.connection is not None
            and not rival.is_same
            # The peer may be using both connections.
            # mark: site-connections-both-kept
            and self._connections.may_both_live(context, ownership.connection.client)
        ):
            return False
        if context.record.epoch > ownership.epoch:
            # The announcement is stale. Correct the named owner, and the replica that may have relayed it.
            for name in dict.fromkeys((ownership.owner, sender.gateway)):
                self._announcer.tell(name, ownership.client)
            return False
        return self._conflicts.meet(context, rival, now_ns=now_ns)

    def _succeeded(self, client: ClientId, owner: Rival) -> None:
        """Record a client's new owner, in case this gateway has released that client."""
        copy = self._store.peek(client)
        if copy is None or copy.epoch <= owner.epoch:
            # After an earlier owner's delayed announcement, the next audit would drop the last copies.
            self._replicator.succeeded(client, owner.gateway)
        self._removals.succeeded(client, owner)
        self._shared.departures.succeeded(client, owner)
