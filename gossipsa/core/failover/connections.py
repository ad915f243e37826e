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

All of this is looked at whenever a client became ours, or more is known of what lies behind it (rule J4).
"""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.core.failover.client_context import ClientContext, Rival
from gossipsa.core.failover.conflict import FRESH_NS, Conflicts
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.route_generations import RouteGenerations
from gossipsa.core.failover.takeovers import Takeovers
from gossipsa.core.model.effects import NoteClientNetworks
from gossipsa.core.model.failover_messages import AnnounceOwnership, Ownership
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordVersion
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.replication.peer_index import PeerKeys, may_be_one, peer_keys
from gossipsa.identifiers import ClientId, GatewayInstance
from gossipsa.ipsec.security_association import ClientState

_INTERVAL_NS = 200_000_000


def has_spoken(before: ClientState, after: ClientState) -> bool:
    """True if only a message of the client can have led from one state to the other."""
    return (
        before.ike_sa.spis != after.ike_sa.spis
        or before.ike_sa.message_id_responder < after.ike_sa.message_id_responder
    )


class Connections(FailoverComponent):
    """Finds those of one peer, among owned clients and among records kept for others."""

    def __init__(self, shared: FailoverDependencies, *, takeovers: Takeovers, conflicts: Conflicts) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._conflicts = conflicts
        self._looked_ns = 0
        self.route_generations = RouteGenerations(shared)

    def served_here(self, record: ClientRecord) -> Iterator[ClientContext]:
        """Owned clients that may have taken the place of another connection of their peer, or lost it."""
        for client in self._replicator.index.of_peer(record.state):
            case = self._contexts.ours(client)
            if case is not None and client != record.client and may_be_one(case.record.state, record.state):
                yield case

    def look_at_peer(self, case: ClientContext, *, now_ns: int) -> None:
        """Something is new of an owned client: looks at whatever else is here of its peer."""
        self._note_networks(case.record)
        others = self._store.predecessors(case.record)
        self.route_generations.supersede(case, others, now_ns=now_ns)
        if not others:
            return
        self._note(case, self._rivals_of(case.record))
        for other in others:
            if (called := self._contexts.being_taken(other.client)) is not None:
                self._takeovers.call_quietly(called, now_ns=now_ns)
        if case.installed.found_ns is None:
            # It has just connected, or answered. Of one that was found again that is not known.
            self.spoke(case, is_new=True, now_ns=now_ns)
            return
        for other in others:
            if other.state.shares_ike_sa(case.record.state) and self._has_living_owner(other):
                # That copy came before the client was found.
                # mark: found-client-claimed
                self._claim(other, case.record)

    def end_twin(self, record: ClientRecord, *, now_ns: int) -> list[ClientContext]:
        """Who had an IKE_SA of ours under another id is gone. Returns the clients that stay with it."""
        staying = [case for case in self.served_here(record) if case.record.state.shares_ike_sa(record.state)]
        for case in staying:
            self._end(record, case.record, now_ns)
        return staying

    def tick(self, *, now_ns: int) -> None:
        """Ends the records of clients that are called, and speak to us on another connection meanwhile."""
        if now_ns < self._looked_ns + _INTERVAL_NS:
            return
        self._looked_ns = now_ns
        for client, since_ns in self._takeovers.called_quietly():
            record = self._store.get(client)
            # mark: several-records-checked
            if record is None or self._had_several(record):
                continue
            for case in self.served_here(record):
                is_heard = case.whereabouts.is_heard_since(since_ns + FRESH_NS)
                # mark: old-connection-forgotten
                if is_heard and record.client not in case.whereabouts.beside:
                    self._end(record, case.record, now_ns)
                    break

    def spoke(self, case: ClientContext, *, is_new: bool = False, now_ns: int) -> None:
        """An owned client sent something by IKE: what it was before is nobody's to take over.

        Args:
            is_new: the connection is new to us: owners of others that live may not know of it.
        """
        for old in self._rivals_of(case.record, self._replicator.index.peer_keys_of(case.client)):
            if old.client in case.whereabouts.beside:
                continue
            if self._has_living_owner(old):
                if is_new:
                    # It decides by whom the client is heard.
                    self._claim(old, case.record)
            elif self._is_ended_by(old, case.record):
                self._end(old, case.record, now_ns)

    def kept(self, record: ClientRecord, *, known: PackedRecord | None, now_ns: int) -> None:
        """An owner has put a record here.

        Args:
            known: the version that was here before, if there was one: who else has the client was told then,
                and may be the newer one of the two unless the client has spoken since.
        """
        if known is None or known.epoch != record.epoch or known.peer_keys != peer_keys(record.state):
            self.route_generations.note(record, now_ns=now_ns)
            self._note_networks(record)
        for case in tuple(self.served_here(record)):
            # mark: same-connection-two-ids
            is_same = record.state.shares_ike_sa(case.record.state)
            if record.client in case.whereabouts.older and not is_same:
                if known is None or known.epoch != record.epoch:
                    # Its owner began anew, or is another one, and may not have heard.
                    self._claim(record, case.record)
            elif is_same or not self.may_both_live(case, record.client):
                if is_same and record.epoch < case.record.epoch:
                    self._claim(record, case.record)
                    continue
                rival = Rival(record.owner, record.epoch, record.obeyed, RecordVersion.of(record), is_same)
                self._conflicts.meet(case, rival, now_ns=now_ns)
        if record.former_owners:
            # What it took the place of was seen when it was made.
            return
        predecessors = self._rivals_of(record)
        # mark: record-new-to-replica
        if known is None:
            # New here need not be new: its owner may have had it for long, and placed it anew just now, or
            # be asking in vain whether the client is there still.
            # mark: newest-connection-judged
            is_newest = not record.counters and record.first_untaken is None
        else:
            is_newest = not predecessors or has_spoken(known.unpack().state, record.state)
        for old in predecessors:
            if old.owner == record.owner:
                # Its IKE daemon knows both.
                continue
            if self._has_living_owner(old):
                if known is None:
                    # mark: older-connection-claimed
                    self._claim(old, record)
            elif is_newest and self._is_ended_by(old, record):
                self._end(old, record, now_ns)

    def hear_of_ike_sa(self, other: Ownership, *, now_ns: int) -> None:
        """A gateway owns a client that we do not know by that id. We may have its IKE_SA under another one,
        and no copy of either record is anywhere to show it."""
        if other.obeyed is None or other.connection is not None:
            return
        case = self._contexts.ours(self._replicator.index.with_ike_sa(other.obeyed.spis))
        if case is not None:
            # mark: owner-matched-by-ike-sa
            theirs = RecordVersion(client=other.client, epoch=other.epoch, sequence=0)
            rival = Rival(other.owner, other.epoch, other.obeyed, theirs, is_same=True)
            self._conflicts.meet(case, rival, now_ns=now_ns)

    def is_same(self, case: ClientContext, other: Ownership) -> bool:
        """True if another gateway is known to have the very same connection under another id."""
        if other.connection is None:
            return False
        if other.obeyed is not None and other.obeyed.spis == case.ike_sa.spis:
            return True
        kept = self._store.get(other.connection.client)
        return kept is not None and kept.state.shares_ike_sa(case.record.state)

    def may_both_live(self, case: ClientContext, other: ClientId) -> bool:
        """True if an owned client is not to be given up to a gateway that has another connection of its peer.

        A peer that has several here may have made one more, or one in place of any of these: the IKE daemon
        finds out.
        """
        if other in case.whereabouts.older or other in case.whereabouts.beside:
            return True
        return any(each.record.client != other for each in self.served_here(case.record))

    def claim_if_served(self, record: ClientRecord) -> bool:
        """True if the client of a record that is kept here is ours under another id: its owner is told."""
        for case in self.served_here(record):
            # mark: owner-told-of-twin
            if record.client not in case.whereabouts.beside:
                self._claim(record, case.record)
                return True
        return False

    def _note_networks(self, record: ClientRecord) -> None:
        owner = GatewayInstance(record.owner, record.epoch.boot)
        self._outbox.do(NoteClientNetworks(home=record.home, owner=owner, state=record.state))

    def _note(self, case: ClientContext, others: tuple[ClientRecord, ...]) -> None:
        """What else was known of the peer when a client came."""
        taken, whereabouts = case.whereabouts.taken, case.whereabouts
        if whereabouts.older or whereabouts.beside:
            return
        if taken is None and case.installed.found_ns is None and case.record.found_ike_sa is None:
            whereabouts.note_older(other.client for other in others)
        if taken is not None:
            whereabouts.note_beside(other.client for other in others if other.epoch.boot == taken.epoch.boot)

    def _rivals_of(self, record: ClientRecord, keys: PeerKeys = ()) -> tuple[ClientRecord, ...]:
        """Records kept here that may be of the same connection, before or after it was made anew."""
        others = self._store.predecessors(record, keys)
        return tuple(other for other in others if may_be_one(other.state, record.state)) if others else ()

    def _is_ended_by(self, old: ClientRecord, new: ClientRecord) -> bool:
        """Whether a record of a gateway that is not there is needed no more."""
        # mark: left-owner-record-kept
        if self._peers.has_left(old.owner) and old.state.shares_ike_sa(new.state):
            # Two IKE daemons have it, and the client may well be at that one: its owner finds it by this.
            return False
        return not self._had_several(old)

    def _had_several(self, record: ClientRecord) -> bool:
        """True if the gateway that fell silent had more connections of the peer: only the peer knows which of
        them it gave up, and answers on the others."""
        return any(other.epoch.boot == record.epoch.boot for other in self._rivals_of(record))

    def _has_living_owner(self, record: ClientRecord) -> bool:
        owner = GatewayInstance(record.owner, record.epoch.boot)
        return self._peers.holder(record.owner) == owner and self._peers.is_alive(record.owner)

    def _end(self, old: ClientRecord, new: ClientRecord, now_ns: int) -> None:
        """Nobody needs the old record any more. Others that keep it hear so from the client's gateway."""
        self._outbox.report("client-replaced", client=old.client, gateway=old.owner)
        if new.owner != self._me.gateway and new.state.shares_ike_sa(old.state):
            self._takeovers.leave_to_twin(old.client, new.owner, RecordVersion.of(new))
        self._takeovers.drop_copy(old.client, old.epoch, now_ns=now_ns)
        if new.owner == self._me.gateway:
            ownership = Ownership.under_another_id(RecordVersion.of(old), new)
            for holder in old.replicas:
                if holder != self._me and self._peers.holder(holder.gateway) == holder:
                    self._outbox.send(holder.gateway, AnnounceOwnership(ownerships=(ownership,)))

    def _claim(self, old: ClientRecord, new: ClientRecord) -> None:
        """Tells the owner of a record that another gateway has the client, under another id."""
        ownership = Ownership.under_another_id(RecordVersion.of(old), new)
        self._outbox.send(old.owner, AnnounceOwnership(ownerships=(ownership,)))
