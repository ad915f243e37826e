"""One peer and its connections: each is a client of its own to everybody, and they share what is sent there.

A peer that connected anew left its former connection without a word. That has a record, which would be taken
over when its gateway dies. And a peer may have several connections that live. If each of two has a network
that the other one lacks, both are meant to live (`may_be_one`). Else nothing in IKE tells the two cases
apart, so that this is what holds:

- Whatever belongs to a connection that is served here is never touched for the sake of a record. The client
  of that record is told to come without anything being installed, let alone blocked, before it answers.
- A record ends when its peer is back: it connected here anew, or speaks on another connection while we call.
  Not so if its gateway had several connections of the peer: nobody can say which one was given up.
- Connections that one gateway had at one time live beside each other: none of them ends another one's record.
- Whatever a connection took the place of, it did so when it was made: one that has moved since ends nothing.
- One IKE_SA is one connection, whatever ids it has: two gateways cannot both keep it, nor one have it twice.

All of this is looked at whenever a client became ours, or more is known of what lies behind it: `OwnedIndex`
tells, and no event has to remember.
"""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.identifiers import ClientId, Holder
from gossipsa.ipsec.security_association import ClientState
from gossipsa.replication.messages import RecordVersion
from gossipsa.replication.owned_record import OwnedRecord, Rival
from gossipsa.replication.packed_record import PackedRecord
from gossipsa.replication.peer_index import may_be_one
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.conflict import Conflicts, has_heard
from gossipsa.takeover.coordinator import Coordinator
from gossipsa.takeover.handover import Handovers
from gossipsa.takeover.installing import message_ids_for
from gossipsa.takeover.messages import AnnounceOwnership, Ownership
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.unheard_calls import FRESH_NS

_INTERVAL_NS = 200_000_000


def has_spoken(before: ClientState, after: ClientState) -> bool:
    """True if only a message of the client can have led from one state to the other."""
    return (
        before.ike_sa.spis != after.ike_sa.spis
        or before.ike_sa.message_id_responder < after.ike_sa.message_id_responder
    )


class Connections(Part):
    """Finds those of one peer, among owned clients and among records kept for others."""

    def __init__(
        self, shared: Shared, *, coordinator: Coordinator, conflicts: Conflicts, handovers: Handovers
    ) -> None:
        super().__init__(shared)
        self._handovers = handovers
        self._coordinator = coordinator
        self._conflicts = conflicts
        self._looked_ns = 0

    def served_here(self, record: ClientRecord) -> Iterator[OwnedRecord]:
        """Owned clients that may have taken the place of another connection of their peer, or lost it."""
        for client in self._replicator.index.of_peer(record.state):
            owned = self._replicator.get(client)
            if owned is not None and client != record.client and may_be_one(owned.record.state, record.state):
                yield owned

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core: looks at whatever else is here of peers of which something is new."""
        for client in self._replicator.index.take_came():
            owned = self._replicator.get(client)
            if owned is None:
                continue
            others = self._store.predecessors(owned.record)
            if not others:
                continue
            self._note(owned, self._rivals_of(owned.record))
            for other in others:
                self._coordinator.call_quietly(other.client, now_ns=now_ns)
            if owned.installed.found_ns is None:
                # It has just connected, or answered. Of one that was found again that is not known.
                self.spoke(owned, is_new=True, now_ns=now_ns)
                continue
            for other in others:
                if other.state.shares_ike_sa(owned.record.state) and self._has_living_owner(other):
                    # That copy came before the client was found.
                    self._claim(other, owned.record)

    def keep_own(self, *, now_ns: int) -> None:
        """Who had an IKE_SA of ours under another id is gone: the client stays, and is called back."""
        for record in self._coordinator.takeovers.take_served_here():
            for owned in tuple(self.served_here(record)):
                if owned.record.state.shares_ike_sa(record.state):
                    self._end(record, owned.record, now_ns)
                    self._handovers.left_to_us(
                        owned.record.client,
                        Holder(record.owner, record.epoch.boot),
                        next_message_id=min(message_ids_for(record, is_living=True) or (0,)),
                        now_ns=now_ns,
                    )

    def tick(self, *, now_ns: int) -> None:
        """Ends the records of clients that are called, and speak to us on another connection meanwhile."""
        if now_ns < self._looked_ns + _INTERVAL_NS:
            return
        self._looked_ns = now_ns
        for client, since_ns in self._coordinator.takeovers.called_quietly():
            record = self._store.get(client)
            if record is None or self._had_several(record):
                continue
            for owned in self.served_here(record):
                is_heard = has_heard(owned, since_ns=since_ns + FRESH_NS)
                if is_heard and record.client not in owned.whereabouts.beside:
                    self._end(record, owned.record, now_ns)
                    break

    def spoke(self, owned: OwnedRecord, *, is_new: bool = False, now_ns: int) -> None:
        """An owned client sent something by IKE: what it was before is nobody's to take over.

        Args:
            is_new: the connection is new to us: owners of others that live may not know of it.
        """
        for old in self._rivals_of(owned.record):
            if old.client in owned.whereabouts.beside:
                continue
            if self._has_living_owner(old):
                if is_new:
                    # It decides by whom the client is heard.
                    self._claim(old, owned.record)
            elif not self._had_several(old):
                self._end(old, owned.record, now_ns)

    def kept(self, record: ClientRecord, *, known: PackedRecord | None, now_ns: int) -> None:
        """An owner has put a record here.

        Args:
            known: the version that was here before, if there was one: who else has the client was told then,
                and may be the newer one of the two unless the client has spoken since.
        """
        for owned in tuple(self.served_here(record)):
            is_same = record.state.shares_ike_sa(owned.record.state)
            if record.client in owned.whereabouts.older and not is_same:
                if known is None or known.epoch != record.epoch:
                    # Its owner began anew, or is another one, and may not have heard.
                    self._claim(record, owned.record)
            elif is_same or not self.may_both_live(owned, record.client):
                if is_same and record.epoch < owned.record.epoch:
                    self._claim(record, owned.record)
                    continue
                rival = Rival(record.owner, record.epoch, record.obeyed, RecordVersion.of(record), is_same)
                self._conflicts.meet(owned, rival, now_ns=now_ns)
        if record.former_owners:
            # What it took the place of was seen when it was made.
            return
        predecessors = self._rivals_of(record)
        if known is None:
            # New here need not be new: its owner may be asking in vain whether the client is there still.
            is_newest = record.first_untaken is None
        else:
            is_newest = not predecessors or has_spoken(known.unpack().state, record.state)
        for old in predecessors:
            if old.owner == record.owner:
                # Its IKE daemon knows both.
                continue
            if self._has_living_owner(old):
                if known is None:
                    self._claim(old, record)
            elif is_newest and not self._had_several(old):
                self._end(old, record, now_ns)

    def hear_of_ike_sa(self, other: Ownership, *, now_ns: int) -> None:
        """A gateway owns a client that we do not know by that id. We may have its IKE_SA under another one,
        and no copy of either record is anywhere to show it."""
        if other.obeyed is None or other.connection is not None:
            return
        client = self._replicator.index.with_ike_sa(other.obeyed.spis)
        owned = self._replicator.get(client) if client is not None else None
        if owned is not None:
            theirs = RecordVersion(client=other.client, epoch=other.epoch, sequence=0)
            rival = Rival(other.owner, other.epoch, other.obeyed, theirs, is_same=True)
            self._conflicts.meet(owned, rival, now_ns=now_ns)

    def is_same(self, owned: OwnedRecord, other: Ownership) -> bool:
        """True if another gateway is known to have the very same connection under another id."""
        if other.connection is None:
            return False
        if other.obeyed is not None and other.obeyed.spis == owned.record.state.ike_sa.spis:
            return True
        kept = self._store.get(other.connection.client)
        return kept is not None and kept.state.shares_ike_sa(owned.record.state)

    def may_both_live(self, owned: OwnedRecord, other: ClientId) -> bool:
        """True if an owned client is not to be given up to a gateway that has another connection of its peer.

        A peer that has several here may have made one more, or one in place of any of these: the IKE daemon
        finds out.
        """
        if other in owned.whereabouts.older or other in owned.whereabouts.beside:
            return True
        return any(each.record.client != other for each in self.served_here(owned.record))

    def claim_if_served(self, record: ClientRecord) -> bool:
        """True if the client of a record that is kept here is ours under another id: its owner is told."""
        for owned in self.served_here(record):
            if record.client not in owned.whereabouts.beside:
                self._claim(record, owned.record)
                return True
        return False

    def _note(self, owned: OwnedRecord, others: tuple[ClientRecord, ...]) -> None:
        """What else was known of the peer when a client came."""
        taken, whereabouts = owned.whereabouts.taken, owned.whereabouts
        if whereabouts.older or whereabouts.beside:
            return
        if taken is None and owned.installed.found_ns is None and owned.record.found_ike_sa is None:
            whereabouts.older = frozenset(other.client for other in others)
        if taken is not None:
            whereabouts.beside = frozenset(
                other.client for other in others if other.epoch.boot == taken.epoch.boot
            )

    def _rivals_of(self, record: ClientRecord) -> tuple[ClientRecord, ...]:
        """Records kept here that may be of the same connection, before or after it was made anew."""
        return tuple(
            other for other in self._store.predecessors(record) if may_be_one(other.state, record.state)
        )

    def _had_several(self, record: ClientRecord) -> bool:
        """True if the gateway that fell silent had more connections of the peer: only the peer knows which of
        them it gave up, and answers on the others."""
        return any(other.epoch.boot == record.epoch.boot for other in self._rivals_of(record))

    def _has_living_owner(self, record: ClientRecord) -> bool:
        owner = Holder(record.owner, record.epoch.boot)
        return self._peers.holder(record.owner) == owner and self._peers.is_alive(record.owner)

    def _end(self, old: ClientRecord, new: ClientRecord, now_ns: int) -> None:
        """Nobody needs the old record any more. Others that keep it hear so from the client's gateway."""
        self._outbox.report("client-replaced", client=old.client, gateway=old.owner)
        if new.owner != self._me.gateway and new.state.shares_ike_sa(old.state):
            self._coordinator.leave_called_to(old.client, new.owner, RecordVersion.of(new))
        self._coordinator.drop_copy(old.client, old.epoch, now_ns=now_ns)
        if new.owner == self._me.gateway:
            ownership = Ownership.under_another_id(RecordVersion.of(old), new)
            for holder in old.replicas:
                if holder != self._me and self._peers.holder(holder.gateway) == holder:
                    self._outbox.send(holder.gateway, AnnounceOwnership(ownerships=(ownership,)))

    def _claim(self, old: ClientRecord, new: ClientRecord) -> None:
        """Tells the owner of a record that another gateway has the client, under another id."""
        ownership = Ownership.under_another_id(RecordVersion.of(old), new)
        self._outbox.send(old.owner, AnnounceOwnership(ownerships=(ownership,)))
