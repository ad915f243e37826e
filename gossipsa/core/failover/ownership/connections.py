"""Handles peers with several connections: tells a stale connection from a second live one.

Each connection is a client of its own, but connections of one peer can cover the same addresses. A peer that
reconnects often abandons its old connection without a DELETE, and that stale record would be taken over when
its gateway dies. A peer may also have several live connections. If each of two has a network that the other
lacks, both are live (`may_be_one`). Otherwise IKE cannot tell the two cases apart, and these rules apply:

- A takeover never disturbs a connection that is served here. It redirects its client first, and installs or
  blocks nothing before the response.
- A dead gateway's record is dropped when its peer is back: the peer has reconnected, or sends traffic on
  another connection during the redirect. The exception is a gateway that had several connections of the peer,
  because it is unknown which of them was abandoned.
- Connections that one gateway had at the same time coexist. None of them makes another's record stale.
- A connection replaces others only when it is established. A later move to another gateway replaces nothing.
- One IKE_SA is one connection, whatever its client IDs. Two gateways cannot both keep it, and one gateway
  cannot install it twice.

The rules are checked whenever this gateway gains a client, or a client's networks change (rule J4).
"""

from collections.abc import Iterator

from gossipsa.core.failover.ownership.conflict import FRESH_NS, Conflicts
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.failover.virtual_ips.route_generations import RouteGenerations
from gossipsa.core.model.effects import NoteClientNetworks
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.failover_messages import AnnounceOwnership, Ownership
from gossipsa.core.model.members import is_current, is_responsive
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordVersion
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.replication.peer_index import PeerKeys, may_be_one, peer_keys
from gossipsa.identifiers import ClientId, GatewayInstance
from gossipsa.ipsec.security_association import ClientState

_INTERVAL_NS = 200_000_000


def has_spoken(before: ClientState, after: ClientState) -> bool:
    """True if the change from `before` to `after` proves that the client has sent an IKE message."""
    return (
        before.ike_sa.spis != after.ike_sa.spis
        or before.ike_sa.message_id_responder < after.ike_sa.message_id_responder
    )


def _is_new(record: ClientRecord) -> bool:
    """True if the connection has just been established, as far as its record shows."""
    is_unused = not record.counters and record.first_untaken is None
    return is_unused and record.epoch.counter == 1 and record.adopted_ike_sa is None


def _is_later_state(state: ClientState, other: ClientState) -> bool:
    """Compare two states of one IKE_SA. True if `state` has the CHILD_SAs' keys, and is further advanced.

    A gateway can skip its own message IDs without the client. They therefore count only against a state
    without keys.
    """
    ours, theirs = state.ike_sa, other.ike_sa
    if state.is_bare or ours.message_id_responder < theirs.message_id_responder:
        return False
    has_asked = ours.message_id_initiator > theirs.message_id_initiator
    return has_spoken(other, state) or (other.is_bare and has_asked)


class Connections(FailoverComponent):
    """Matches the connections of one peer across owned clients and stored copies."""

    def __init__(self, shared: FailoverDependencies, *, takeovers: Takeovers, conflicts: Conflicts) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._conflicts = conflicts
        self._checked_ns = 0
        self.route_generations = RouteGenerations(shared)

    def served_here(self, record: ClientRecord) -> Iterator[ClientContext]:
        """Yield the owned clients that may have replaced `record`'s connection, or been replaced by it."""
        for client in self._replicator.index.of_peer(record.state):
            context = self._contexts.ours(client)
            if (
                context is not None
                and client != record.client
                and may_be_one(context.record.state, record.state)
            ):
                yield context

    def look_at_peer(self, context: ClientContext, *, now_ns: int) -> None:
        """Check a new or changed owned client against the stored copies of the same peer (rule J4)."""
        self._note_networks(context.record)
        others = self._store.predecessors(context.record)
        sharing = (each for at in context.record.virtual_addresses for each in self._store.of_address(at))
        for rival in (*others, *sharing):
            self._notifications.copy_changed(rival.client)
        self.route_generations.supersede(context, () if context.owned.is_presumed else others, now_ns=now_ns)
        if not others:
            return
        self._note_other_connections(context, self._rivals_of(context.record))
        for other in others:
            if (takeover := self._contexts.detach(other.client)) is not None:
                self._takeovers.redirect_quietly(takeover, now_ns=now_ns)
        if context.installed.adopted_ns is None and not context.owned.is_presumed:
            # The client has just connected or answered a redirect.
            self.spoke(context, is_new=True, now_ns=now_ns)
            return
        for other in others:
            if other.state.shares_ike_sa(context.record.state) and self._has_living_owner(other):
                # The copy arrived before the client was adopted, so `copy_stored` could not see the
                # duplicate.
                # mark: adopted-client-claimed
                self._announce_replacement(other, context.record)

    def end_twin(self, record: ClientRecord, *, now_ns: int) -> list[ClientContext]:
        """Drop a copy that has an owned client's IKE_SA under another ID, and return the matching clients."""
        staying = [
            context
            for context in self.served_here(record)
            if context.record.state.shares_ike_sa(record.state)
        ]
        for context in staying:
            self._drop_replaced(record, context.record, now_ns)
        return staying

    def tick(self, *, now_ns: int) -> None:
        """Drop the copies of clients whose peer uses another connection here during their redirect."""
        if now_ns < self._checked_ns + _INTERVAL_NS:
            return
        self._checked_ns = now_ns
        for client, since_ns in self._takeovers.redirected_quietly():
            record = self._store.get(client)
            # mark: several-records-checked
            if record is None or self._had_several(record):
                continue
            for context in self.served_here(record):
                is_heard = context.evidence.is_heard_since(since_ns + FRESH_NS)
                # mark: old-connection-forgotten
                if is_heard and record.client not in context.evidence.beside:
                    self._drop_replaced(record, context.record, now_ns)
                    break

    def spoke(self, context: ClientContext, *, is_new: bool = False, now_ns: int) -> None:
        """Drop the copies that an owned client has replaced, now that it has sent an IKE message.

        Args:
            is_new: True if the connection is new to this gateway. Live owners of the peer's other connections
                may not know of it, and are notified.
        """
        for old in self._rivals_of(context.record, self._replicator.index.peer_keys_of(context.client)):
            if old.client in context.evidence.beside:
                continue
            if self._has_living_owner(old):
                if is_new:
                    # That owner decides by the client's traffic (conflict.py).
                    is_adopted = (
                        context.record.adopted_ike_sa is not None and context.evidence.heard_ns is None
                    )
                    self._announce_replacement(old, context.record, is_unproven=is_adopted)
            elif self._is_replaced_by(old, context.record):
                self._drop_replaced(old, context.record, now_ns)

    def copy_stored(self, record: ClientRecord, *, known: PackedRecord | None, now_ns: int) -> None:
        """Check a newly stored copy against the same peer's owned clients and other copies.

        Args:
            known: the previously stored version, if any. The other owners were notified when that arrived.
                Their connections may be the newer ones, unless the client has used this one since.
        """
        if known is None or known.epoch != record.epoch or known.peer_keys != peer_keys(record.state):
            self.route_generations.note(record, now_ns=now_ns)
        self._note_networks(record)
        for context in tuple(self.served_here(record)):
            # mark: same-connection-two-ids
            is_same = record.state.shares_ike_sa(context.record.state)
            if record.client in context.evidence.older and not is_same:
                if known is None or known.epoch != record.epoch:
                    # The owner has restarted or changed, and may have missed the earlier announcement.
                    self._announce_replacement(record, context.record)
            elif is_same or not self.may_both_live(context, record.client):
                if is_same and record.epoch < context.record.epoch:
                    self._announce_replacement(record, context.record)
                    continue
                rival = Rival(
                    record.owner,
                    record.epoch,
                    record.last_confirmed,
                    RecordVersion.of(record),
                    is_same,
                    record.presumed,
                    is_unproven=not (is_same or _is_new(record)),
                )
                self._conflicts.meet(context, rival, now_ns=now_ns)
        for old in self._store.twins(record):
            is_orphan = old.owner != record.owner and not self._has_living_owner(old)
            if is_orphan and _is_later_state(record.state, old.state) and self._is_replaced_by(old, record):
                # Its takeover would pull the client from the gateway that serves it.
                # mark: outdated-twin-dropped
                self._drop_replaced(old, record, now_ns)
        if record.former_owners:
            # This connection has moved. Any that it replaced were handled when it was established.
            return
        predecessors = self._rivals_of(record)
        # mark: record-new-to-replica
        if known is None:
            # A first copy need not be a new connection. The owner may have just chosen this replica for an
            # old one, or be checking on a client that no longer answers.
            # mark: newest-connection-judged
            is_newest = not record.counters and record.first_untaken is None
        else:
            is_newest = not predecessors or has_spoken(known.unpack().state, record.state)
        for old in predecessors:
            if old.owner == record.owner and not self._is_lost_by_owner(old, record):
                # One IKE daemon has both connections, and handles duplicates itself.
                if self._is_adopted_again(old, record):
                    # mark: copy-of-adopted-client-dropped
                    self._drop_replaced(old, record, now_ns)
            elif self._has_living_owner(old):
                if known is None or known.epoch.boot != record.epoch.boot:
                    # mark: older-connection-claimed
                    self._announce_replacement(old, record, is_unproven=not _is_new(record))
            elif is_newest and self._is_replaced_by(old, record):
                self._drop_replaced(old, record, now_ns)

    def hear_of_ike_sa(self, other: Ownership, *, now_ns: int) -> None:
        """Start a conflict if an announced client has the IKE_SA of an owned client with another ID.

        The announcement may be the only evidence, if no gateway has a copy of either record.
        """
        if other.last_confirmed is None or other.connection is not None:
            return
        context = self._contexts.ours(self._replicator.index.with_ike_sa(other.last_confirmed.spis))
        if context is not None:
            # mark: owner-matched-by-ike-sa
            theirs = RecordVersion(client=other.client, epoch=other.epoch, sequence=0)
            rival = Rival(
                other.owner, other.epoch, other.last_confirmed, theirs, is_same=True, presumed=other.presumed
            )
            self._conflicts.meet(context, rival, now_ns=now_ns)

    def is_same(self, context: ClientContext, other: Ownership) -> bool:
        """True if the announced ownership is known to cover this client's IKE_SA under another client ID."""
        if other.connection is None:
            return False
        if other.last_confirmed is not None and other.last_confirmed.spis == context.ike_sa.spis:
            return True
        if other.ike_sa == context.ike_sa.spis:
            return True
        copy = self._store.get(other.connection.client)
        return copy is not None and copy.state.shares_ike_sa(context.record.state)

    def may_both_live(self, context: ClientContext, other: ClientId) -> bool:
        """True if an owned client must not be yielded to `other`, the peer's connection at another gateway.

        That holds if `other` is older or is known to coexist. It also holds if the peer has several
        connections here: `other` may be an additional one or replace any of them, and the IKE daemon will
        find out which.
        """
        if other in context.evidence.older or other in context.evidence.beside:
            return True
        return any(each.record.client != other for each in self.served_here(context.record))

    def claim_if_served(self, record: ClientRecord) -> bool:
        """If an owned client may have replaced this copy's connection, notify its owner and return True."""
        for context in self.served_here(record):
            # mark: owner-told-of-twin
            if record.client not in context.evidence.beside:
                is_unproven = record.client not in context.evidence.older
                self._announce_replacement(record, context.record, is_unproven=is_unproven)
                return True
        return False

    def _note_networks(self, record: ClientRecord) -> None:
        owner = GatewayInstance(record.owner, record.epoch.boot)
        self._outbox.do(
            NoteClientNetworks(home=record.home, owner=owner, state=record.state, client=record.client)
        )

    def _note_other_connections(self, context: ClientContext, others: tuple[ClientRecord, ...]) -> None:
        """Remember, once, which other connections of the peer existed when this client arrived."""
        taken, evidence = context.evidence.taken, context.evidence
        if evidence.older or evidence.beside:
            return
        if taken is None and context.installed.adopted_ns is None and context.record.adopted_ike_sa is None:
            evidence.older = frozenset(other.client for other in others)
        if taken is not None:
            evidence.beside = frozenset(
                other.client for other in others if other.epoch.boot == taken.epoch.boot
            )

    def _rivals_of(self, record: ClientRecord, keys: PeerKeys = ()) -> tuple[ClientRecord, ...]:
        """Return the stored copies that may be an earlier or a later connection in place of `record`."""
        others = self._store.predecessors(record, keys)
        return tuple(other for other in others if may_be_one(other.state, record.state)) if others else ()

    def _is_replaced_by(self, old: ClientRecord, new: ClientRecord) -> bool:
        """True if `new` makes `old` obsolete. The owner of `old` is suspected, dead, restarted or gone."""
        # mark: left-owner-record-kept
        if self._peers.has_left(old.owner) and old.state.shares_ike_sa(new.state):
            # Two IKE daemons have this IKE_SA, and the client may be using the other one. Its gateway needs
            # this copy to adopt the client when gossipsa returns there.
            return False
        return not self._had_several(old)

    def _is_adopted_again(self, old: ClientRecord, new: ClientRecord) -> bool:
        """True if the owner has restarted, and has rebuilt `old` with its keys under a new client ID."""
        is_rebuilt = old.state.shares_ike_sa(new.state) and not new.state.is_bare
        return is_rebuilt and old.epoch.boot != new.epoch.boot and self._has_living_owner(new)

    def _is_lost_by_owner(self, old: ClientRecord, new: ClientRecord) -> bool:
        """True if the peer has reconnected to a gateway that has lost `old` in a reboot."""
        is_orphan = self._contexts.is_being_taken(old.client) and not self._has_living_owner(old)
        return is_orphan and _is_new(new) and not old.state.shares_ike_sa(new.state)

    def _had_several(self, record: ClientRecord) -> bool:
        """True if the record's owner had other connections of the same peer.

        Only the peer knows which of them it has abandoned. It answers redirects on the others.
        """
        return any(other.epoch.boot == record.epoch.boot for other in self._rivals_of(record))

    def _has_living_owner(self, record: ClientRecord) -> bool:
        owner = GatewayInstance(record.owner, record.epoch.boot)
        return is_responsive(self._peers, owner)

    def _drop_replaced(self, old: ClientRecord, new: ClientRecord, now_ns: int) -> None:
        """Drop a replaced copy. If its replacement is owned here, tell the other replicas to do so too."""
        reason = None if new.state.shares_ike_sa(old.state) else EndReason.REPLACED
        self._outbox.report("client-replaced", client=old.client, gateway=old.owner, reason=reason)
        if new.owner != self._me.gateway and new.state.shares_ike_sa(old.state):
            self._takeovers.leave_to_twin(old.client, new.owner, RecordVersion.of(new))
        self._takeovers.drop_copy(old.client, old.epoch, now_ns=now_ns)
        if new.owner == self._me.gateway:
            ownership = Ownership.under_another_id(RecordVersion.of(old), new)
            # An owner that has released the client keeps a copy too.
            for instance in (GatewayInstance(old.owner, old.epoch.boot), *old.replicas):
                if instance != self._me and is_current(self._peers, instance):
                    self._outbox.send(instance.gateway, AnnounceOwnership(ownerships=(ownership,)))

    def _announce_replacement(
        self, old: ClientRecord, new: ClientRecord, *, is_unproven: bool = False
    ) -> None:
        """Tell the owner of `old` that the peer is connected elsewhere, under the client ID of `new`."""
        ownership = Ownership.under_another_id(RecordVersion.of(old), new, is_unproven=is_unproven)
        self._outbox.send(old.owner, AnnounceOwnership(ownerships=(ownership,)))
