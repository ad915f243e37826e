"""The records that this gateway keeps for others, and what others say of who owns a client."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import msgspec

from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayName, Holder
from gossipsa.replication.messages import (
    AcknowledgeCounters,
    AcknowledgeDrops,
    AcknowledgeRecords,
    AmendRecords,
    DropRecords,
    PutRecords,
    RecordCopy,
    RecordVersion,
    ReturnRecords,
    UpdateCounters,
    in_parts,
)
from gossipsa.replication.owned_record import OwnedRecord, Rival
from gossipsa.replication.packed_record import PackedRecord
from gossipsa.replication.recall import RETURNED_UNASKED_MIN
from gossipsa.replication.record import ClientRecord
from gossipsa.replication.sent_request import obeyed_later
from gossipsa.replication.shards import SHARD_COUNT
from gossipsa.takeover.conflict import Conflicts
from gossipsa.takeover.connections import Connections
from gossipsa.takeover.coordinator import Coordinator
from gossipsa.takeover.handover import Handovers
from gossipsa.takeover.messages import AcknowledgeOwnership, AnnounceOwnership, OfferClients, Ownership
from gossipsa.takeover.news import Announcer
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.redirect import with_endpoints
from gossipsa.takeover.states import State

_RETURN_RECORDS_MAX = 64
_RETURNED_AT_ONCE = 1_024
"""Some 20 ms of work, and 600 kB for the stream to the gateway that asks."""
_LOOKED_AT_AT_ONCE = 16_384
_RETURNED_STATES = frozenset({State.WAITING, State.CLAIMING, State.YIELDED, State.HELD})
"""Of a takeover that has not touched the client: its owner may have it back."""


class KeptRecords(Part):
    """Stores, drops and returns records; the highest epoch wins, and whoever believes otherwise is told."""

    def __init__(
        self,
        shared: Shared,
        *,
        coordinator: Coordinator,
        announcer: Announcer,
        conflicts: Conflicts,
        handovers: Handovers,
        connections: Connections,
    ) -> None:
        super().__init__(shared)
        self._coordinator = coordinator
        self._announcer = announcer
        self._conflicts = conflicts
        self._handovers = handovers
        self._connections = connections

    def hear_put(self, sender: Holder, message: PutRecords, *, now_ns: int) -> None:
        """Keeps what an owner puts here, and acknowledges it."""
        kept, stale = [], []
        refused = 0
        for copy in message.copies:
            record = copy.record
            is_theirs = record.owner == sender.gateway and record.epoch.boot == sender.boot
            if not is_theirs or not record.is_sound or not self._store.has_room(record):
                refused += 1
                continue
            if self._me not in record.replicas:
                # It waited for an earlier boot of ours, and so did the lanes with it (rule R2).
                continue
            owned = self._replicator.get(record.client)
            if owned is not None:
                if record.epoch < owned.record.epoch:
                    self._announcer.tell(sender.gateway, record.client)
                    continue
                if not self._meet(owned, Rival(sender.gateway, record.epoch, record.obeyed), now_ns):
                    continue
            newer = self._keep(sender, copy, now_ns)
            if newer is not None:
                stale.append(newer)
                continue
            kept.append(RecordVersion.of(record))
        if refused:
            # One line, however many: what others send must not fill a disk.
            self._outbox.report("record-refused", gateway=sender.gateway, count=refused)
        self._answer(sender, kept, stale)

    def hear_amendments(self, sender: Holder, message: AmendRecords) -> None:
        """News of records that are here. Those that are not, or not so new, come again whole."""
        kept, stale = [], []
        for amended in message.amendments:
            if amended.epoch.boot != sender.boot:
                continue
            newer = self._store.amend(amended, message.replicas, owner=sender.gateway)
            if newer is not None:
                stale.append(Ownership.of(newer))
            elif self._store.has(amended.client, (amended.epoch, amended.sequence)):
                kept.append(RecordVersion.of(amended))
        self._answer(sender, kept, stale)

    def hear_counters(self, sender: Holder, message: UpdateCounters) -> None:
        """Sequence numbers of clients whose records are here."""
        stale = [
            Ownership.of(newer)
            for update in message.updates
            if update.epoch.boot == sender.boot and (newer := self._store.update_counters(update)) is not None
        ]
        self._outbox.send(sender.gateway, AcknowledgeCounters(number=message.number))
        self._answer(sender, (), stale)

    def _answer(self, sender: Holder, kept: Sequence[RecordVersion], stale: Sequence[Ownership]) -> None:
        """An owner hears what is kept here, and which of its clients are somebody else's."""
        if kept:
            self._outbox.send(sender.gateway, AcknowledgeRecords(versions=tuple(kept)))
        if stale:
            self._outbox.send(sender.gateway, AnnounceOwnership(ownerships=tuple(stale)))

    def hear_drop(self, sender: Holder, message: DropRecords, *, now_ns: int) -> None:
        """The owner has the record elsewhere, or the client is gone."""
        for version in message.versions:
            record = self._store.peek(version.client)
            if record is None or record.owner != sender.gateway:
                continue
            # A newer version was put here since, and the drop was late.
            if record.version <= (version.epoch, version.sequence):
                self._coordinator.drop_copy(version.client, version.epoch, by=sender.gateway, now_ns=now_ns)
        self._outbox.send(sender.gateway, AcknowledgeDrops(versions=message.versions))

    def drop_all(self, *, now_ns: int) -> None:
        """Others' clients are not ours to take any more."""
        for client in self._store.clients():
            kept = self._store.peek(client)
            assert kept is not None
            self._coordinator.drop_copy(client, kept.epoch, now_ns=now_ns)

    def hear_announcement(self, sender: Holder, message: AnnounceOwnership, *, now_ns: int) -> None:
        """Somebody owns a client, by its own word or by a replica's."""
        obeyed = [ownership for ownership in message.ownerships if self._obey(sender, ownership, now_ns)]
        if obeyed:
            self._outbox.send(sender.gateway, AcknowledgeOwnership(ownerships=tuple(obeyed)))

    def hear_offers(self, sender: Holder, message: OfferClients, *, willing: bool, now_ns: int) -> None:
        """A living owner wants clients moved to us, if we are willing."""
        fresh = []
        for offer in message.offers:
            if offer.client in self._replicator:
                # It answered us, and the owner did not hear of it.
                self._announcer.tell(sender.gateway, offer.client)
            else:
                fresh.append(offer)
        self._coordinator.hear_offers(
            sender, OfferClients(offers=tuple(fresh)), willing=willing, now_ns=now_ns
        )

    def gateway_started(self, name: GatewayName, *, live: int) -> None:
        """A gateway is there that was not, or not in this boot: one of so many live ones.

        It is given the first part of what there is, and asks for the others.
        """
        owner = self._peers.holder(name)
        if owner is None or live < RETURNED_UNASKED_MIN or not (len(self._store) or len(self._replicator)):
            return
        records: list[ClientRecord] = []
        shard = 0
        while not records and shard < SHARD_COUNT:
            # Most have nothing of it, and say so to nobody.
            records, shard = self._part_for(owner, shard)
        if records:
            self._return(name, records, following=shard)

    def taken_over(self, client: ClientId) -> None:
        """A client is ours now. Its former owner may have begun anew, and asked us, while we were taking it:
        it did not hear of the client then, and may have its SAs.
        """
        owned = self._replicator.get(client)
        if owned is None or owned.whereabouts.taken is None:
            return
        former = self._peers.holder(owned.whereabouts.taken.owner)
        if (
            former is not None
            and former.boot != owned.whereabouts.taken.epoch.boot
            and self._peers.is_live(former.gateway)
        ):
            self._return(former.gateway, [self._as_served_by(former.gateway, owned.whereabouts.taken)])

    def hear_recall(self, sender: Holder, shard: int) -> None:
        """An owner that started anew asks for its records, from a shard on."""
        records, following = self._part_for(sender, shard)
        self._return(sender.gateway, records, following=following)

    def _part_for(self, owner: Holder, shard: int) -> tuple[list[ClientRecord], int]:
        """What is here, from a shard on, of clients that a gateway may serve: they are its own, or were.

        Returns:
            Not much more than are returned at once, and the shard to go on with: SHARD_COUNT for none.
        """
        records: list[ClientRecord] = []
        looked_at = 0
        for each in sorted({*self._store.shards_of(owner.gateway), *self._replicator.shards()}):
            if each < shard:
                continue
            if len(records) >= _RETURNED_AT_ONCE or looked_at >= _LOOKED_AT_AT_ONCE:
                return records, each
            kept = self._store.clients_of_shard(owner.gateway, each)
            owned = self._replicator.owned_in(each)
            looked_at += len(kept) + len(owned)
            records += self._kept_for(owner, kept)
            records += self._taken_from(owner.gateway, owned)
        return records, SHARD_COUNT

    def _return(self, name: GatewayName, records: list[ClientRecord], *, following: int = 0) -> None:
        parts = tuple(in_parts(records, _RETURN_RECORDS_MAX)) or ((),)
        for part in parts:
            self._outbox.send(name, ReturnRecords(records=part, last=part is parts[-1], following=following))

    def _kept_for(self, owner: Holder, clients: Iterable[ClientId]) -> Iterator[ClientRecord]:
        """Its records here, but for those of its present boot: those it has itself."""
        for client in clients:
            kept = self._store.peek(client)
            state = self._coordinator.state_of(client)
            if (
                kept is not None
                and kept.epoch.boot != owner.boot
                and (state is None or state in _RETURNED_STATES)
            ):
                yield kept.unpack()

    def _taken_from(self, name: GatewayName, clients: Iterable[OwnedRecord]) -> Iterator[ClientRecord]:
        """What was taken from it, by us or by one before us: its kernel and IKE daemon may have the client
        still, and nobody else tells it. It adopts the client or releases it; our epoch, or the client's word,
        ends what it adopts."""
        for owned in clients:
            if name in owned.record.former_owners:
                yield self._as_served_by(name, owned.whereabouts.taken or owned.record)

    def _as_served_by(self, name: GatewayName, record: ClientRecord) -> ClientRecord:
        """What a gateway that owned a client before others did may have of it still.

        The epoch is the lowest: adopted above that of the record, an idle client could be won back, by a tie
        of the counters, by the gateway that it left.
        """
        known = record.state.ike_sa.local
        own = (each for each in self._peers.ike_addresses(name) if each.version == known.address.version)
        local = Endpoint(next(own, known.address), known.port)
        return msgspec.structs.replace(
            record,
            owner=name,
            epoch=Epoch(0, record.epoch.boot),
            state=with_endpoints(record.state, local=local, remote=record.state.ike_sa.remote),
            last_redirect=None,
        )

    def _keep(self, sender: Holder, copy: RecordCopy, now_ns: int) -> Ownership | None:
        """Returns who owns the client, if that is somebody with a higher epoch, or whom it obeyed later."""
        record = copy.record
        known = self._store.peek(record.client)
        known_owner = known.owner if known is not None else sender.gateway
        if known is not None and known_owner != sender.gateway:
            latest = known.unpack()
            if obeyed_later(latest.obeyed, record.obeyed):
                # The sender has yet to hear of it, and may drop the record when its client falls silent.
                return Ownership.of(latest)
        newer = self._store.put(copy)
        if newer is not None and newer.epoch > record.epoch:
            self._outbox.report("record-stale", gateway=sender.gateway, client=record.client)
            return Ownership.of(newer)
        self._succeeded(record.client, Rival(record.owner, record.epoch))
        self._coordinator.superseded(record.client, record.epoch, by=record.owner, now_ns=now_ns)
        self._connections.kept(record, known=known, now_ns=now_ns)
        if known_owner != sender.gateway and self._peers.is_live(known_owner):
            # It may not be among those whom the new owner knows to tell.
            self._outbox.send(known_owner, AnnounceOwnership(ownerships=(Ownership.of(record),)))
        return None

    def _obey(self, sender: Holder, ownership: Ownership, now_ns: int) -> bool:
        """True if the sender owns the client, for all that we know now."""
        if ownership.owner != self._me.gateway and self._peers.holder(ownership.owner) is None:
            # Nobody whom we could tell, or yield to.
            return False
        owned = self._replicator.get(ownership.client)
        if owned is not None and not self._yields(owned, sender, ownership, now_ns):
            return False
        if ownership.owner == self._me.gateway:
            return False
        if owned is None and ownership.owner == sender.gateway:
            self._connections.hear_of_ike_sa(ownership, now_ns=now_ns)
        record = self._store.peek(ownership.client)
        if ownership.owner != sender.gateway:
            if record is not None and record.epoch < ownership.epoch:
                # It may not know of our copy, and tells us itself when it does.
                self._tell_of_owner(ownership.owner, record)
            return False
        self._succeeded(ownership.client, Rival(ownership.owner, ownership.epoch))
        if record is not None and record.epoch > ownership.epoch:
            # Of an earlier boot of the owner's, perhaps, that it did not hear of.
            self._tell_of_owner(sender.gateway, record)
            return False
        if record is not None and record.epoch < ownership.epoch:
            self._coordinator.drop_copy(ownership.client, ownership.epoch, by=ownership.owner, now_ns=now_ns)
        return True

    def _tell_of_owner(self, to: GatewayName, record: PackedRecord) -> None:
        """Somebody believes that a client is another gateway's than our copy says."""
        self._outbox.send(to, AnnounceOwnership(ownerships=(Ownership.of(record.unpack()),)))

    def _yields(self, owned: OwnedRecord, sender: Holder, ownership: Ownership, now_ns: int) -> bool:
        """True if a client of ours was given up to whom a gateway names as its owner."""
        rival = Rival(
            ownership.owner,
            ownership.epoch,
            ownership.obeyed,
            ownership.connection,
            is_same=self._connections.is_same(owned, ownership),
        )
        if ownership.owner == self._me.gateway:
            # A replica knows what an earlier boot of ours owned.
            if owned.record.epoch < ownership.epoch:
                self._conflicts.overtake(owned, rival, now_ns=now_ns)
            return False
        if (
            ownership.connection is not None
            and not rival.is_same
            # The peer has both.
            and self._connections.may_both_live(owned, ownership.connection.client)
        ):
            return False
        if owned.record.epoch > ownership.epoch:
            # A replica may tell of it before the owner does.
            for name in dict.fromkeys((ownership.owner, sender.gateway)):
                self._announcer.tell(name, ownership.client)
            return False
        return self._meet(owned, rival, now_ns)

    def _succeeded(self, client: ClientId, owner: Rival) -> None:
        """Somebody says that it owns a client, which may have been ours."""
        self._replicator.succeeded(client, owner.gateway)
        self._conflicts.succeeded(client, owner)

    def _meet(self, owned: OwnedRecord, rival: Rival, now_ns: int) -> bool:
        """True if a client of ours was given up to somebody with a higher epoch."""
        return self._handovers.taken(owned, rival, now_ns=now_ns) or self._conflicts.meet(
            owned, rival, now_ns=now_ns
        )
