"""Decides whether a deleted IKE_SA ends its session everywhere, and keeps an ended session from returning.

Every copy that is stored, and every takeover or ownership that begins, is checked against the known ends
before the same run installs anything. So tickets, recovery and custody need no check of their own.
"""

from collections.abc import Collection, Iterable
from itertools import islice

from msgspec.structs import replace

from gossipsa.core.failover.ends.delete_requests import DeleteRequests
from gossipsa.core.failover.ends.deletions import (
    DELIBERATE,
    OUTCOMES,
    TAKEOVER_NS,
    Deleted,
    Deletions,
    Situation,
)
from gossipsa.core.failover.ends.early_ends import EarlyEnds
from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import AT_TARGET, State
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.effects import RemoveClient, TerminateClient
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.ends import DatedEnd, DelegateDelete, EndKind, EndSessions, SessionEnd
from gossipsa.core.model.failover_messages import AcknowledgeOwnership, AnnounceOwnership, Ownership
from gossipsa.core.model.inputs import ClientDeleted, Deletion, TerminationsFound
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.core.timers import BACKLOG_AT_ONCE, Timers
from gossipsa.identifiers import ClientId, Epoch, GatewayName

_MS, _S = 1_000_000, 1_000_000_000
_TERMINATION_NS = 1 * _S
"""How long the IKE daemon gets to end a session itself, with its scripts and its RADIUS accounting."""
_REMOVAL_NS = 60 * _S
"""The IKE daemon has let a former client go within this time."""
_SKIPPED_NS = 5 * _S
"""A client deletes the IKE_SA that it has rekeyed within this time."""
_WITNESSES = 2
"""How many gateways learn of an end if there is no replica. A ticket's standby asks all gateways."""
_REPEATED_MAX = 1_024
"""How many ends of a kind a returning gateway gets unasked."""
_ANNOUNCEMENTS_MAX = 30
"""A former owner that has won the client back never acknowledges the last ownership."""


class EndedSessions(FailoverComponent):
    """Records, distributes and applies `SessionEnd`s."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        conflicts: Conflicts,
        delete_requests: DeleteRequests,
    ) -> None:
        super().__init__(shared)
        self._ends = shared.ended
        self._takeovers, self._conflicts, self._delete_requests = takeovers, conflicts, delete_requests
        self._unchecked: dict[ClientId, None] = {}
        self._terminating: Timers[ClientId] = Timers()
        self._untold: dict[GatewayName, list[SessionEnd]] = {}
        self._dated_untold: dict[GatewayName, list[ClientId]] = {}
        self._passed_on: Timers[ClientId] = Timers()
        self._deletions, self._early = Deletions(), EarlyEnds()
        self._unannounced: dict[GatewayName, dict[Ownership, int]] = {}
        """By former owner: the last ownerships that it has not acknowledged, and how often each was sent."""

    @property
    def has_any(self) -> bool:
        return bool(self._ends or self._deletions.dated)

    # The local IKE daemon and the operator

    def restore(self, stored: tuple[SessionEnd, ...]) -> None:
        self._ends.restore(stored)
        for client in (*self._store.clients(), *self._replicator.clients()):
            self.check(client)

    def order(self, clients: Iterable[ClientId], reason: EndReason) -> None:
        for client in clients:
            self._publish(SessionEnd(client, EndKind.ORDERED, reason=reason), self._peers.live())

    def abandoned(self, copy: ClientRecord, reason: EndReason) -> None:
        """End a session without an owner. Any gateway may have been entrusted with its record."""
        end = SessionEnd(client=copy.client, kind=EndKind.CLOSED, last=Ownership.of(copy), reason=reason)
        self._publish(end, self._peers.live())

    def passed_on(self, client: ClientId, now_ns: int) -> None:
        """Note a planned move of a client or its address. The IKE_SA that is left here is not stale."""
        self._passed_on.set(client, now_ns + _REMOVAL_NS)

    def deleted(self, event: ClientDeleted, *, now_ns: int) -> EndReason:
        """Handle the IKE daemon's deletion of a client, before its record is dropped. Return the reason."""
        client, cause, context = event.client, event.how, self._contexts.ours(event.client)
        self._terminating.cancel(client)
        skipped_ns = context.evidence.skipped_ns if context else None
        if cause is Deletion.CLIENT and skipped_ns and now_ns < skipped_ns + _SKIPPED_NS:
            # The skipped request may have been a rekey at another gateway, whose old IKE_SA this is.
            cause = Deletion.DROPPED
        known = (context.installed.ending if context else None, event.reason, OUTCOMES[cause][0])
        deleted = Deleted(cause, next(each for each in known if each is not None), now_ns - event.age_ns)
        if context is not None:
            deleted.last = Ownership.of(context.record)
            self._end_owned(context, deleted, is_sent=event.has_sent_delete, now_ns=now_ns)
        else:
            deleted.last = Ownership(client, self._me.gateway, Epoch(0, self._me.boot))
        if cause in DELIBERATE:
            self._watch(client, deleted, now_ns)
        elif cause is Deletion.TIMEOUT and self._is_reinstalling(client):
            # No freeze or other gateway is involved in a reinstallation, so the timeout is genuine.
            self.order((client,), deleted.reason)
        return deleted.reason

    def _end_owned(self, context: ClientContext, deleted: Deleted, *, is_sent: bool, now_ns: int) -> None:
        client, record, cause = context.client, context.record, deleted.cause
        kind = deleted.kind = self._kind_of(cause, self._situation(context, now_ns))
        end = SessionEnd(client, kind, deleted.last, deleted.reason)
        self._announce_last(context)
        if context.installed.adopted_ns is not None or record.adopted_ike_sa is not None:
            self._early.add(record.state, deleted, has_record=record.adopted_ike_sa != context.ike_sa.spis)
        if kind is EndKind.DOUBTFUL:
            if cause in (Deletion.TIMEOUT, Deletion.SHUTDOWN):
                self._leave_copies(context, cause, now_ns)
            if record.former_owners and record.presumed is None:
                self._ends.add(end)
            return
        if (taken := context.evidence.taken) is not None and not self._peers.is_alive(taken.owner):
            self._early.left_behind(taken)
        replicas = [each.gateway for each in record.replicas]
        self._publish(end, (*(replicas or self._peers.live()[:_WITNESSES]), *context.owned.former))
        if kind is EndKind.TERMINATED:
            self._delete_requests.begin(record, may_be_ahead=False, is_sent=is_sent, now_ns=now_ns)

    def _situation(self, context: ClientContext, now_ns: int) -> Situation:
        if _may_have_new_owner(context) or self._is_cut_off(now_ns):
            return Situation.FORMER_OWNER
        # The survivor of a pair looks isolated too, but clients have reached its address.
        is_proven = self._advertised_addresses.is_proven(context.ike_sa.local.address)
        if context.is_contested or (self._isolation.is_presumed(now_ns=now_ns) and not is_proven):
            return Situation.IN_DOUBT
        return Situation.GATEWAY_MISSING if self._misses_gateways() else Situation.ONLY_OWNER

    def _kind_of(self, cause: Deletion, situation: Situation) -> EndKind:
        if cause is Deletion.UNSEEN and self._replicator.keeps_copies:
            # A standby may have taken a sleeper over while gossipsa was down. Only the date can tell.
            situation = Situation.FORMER_OWNER
        return OUTCOMES[cause][1][situation]

    def _watch(self, client: ClientId, deleted: Deleted, now_ns: int) -> None:
        """Have a deliberate deletion end the session everywhere if it crosses a move or a repair."""
        context, end = self._contexts.ours(client), self._ends.get(client)
        if end is not None and end.kind is EndKind.ORDERED:
            return
        if context is None:
            is_own_move = client in self._passed_on or self._is_reinstalling(client)
        else:
            is_own_move = context.state in AT_TARGET
        is_here = is_own_move or (context and context.evidence.is_heard_since(now_ns - TAKEOVER_NS))
        if (
            deleted.cause is Deletion.UNSEEN
            or (context is not None and _may_have_new_owner(context))
            or (not is_here and self._deletions.is_long_apart(now_ns))
        ):
            self._date(client, deleted, now_ns)
        elif context is None or is_own_move or context.is_contested:
            self.order((client,), deleted.reason)
        else:
            self._deletions.watched[client] = deleted
            if deleted.cause is Deletion.TERMINATED:
                # A restart would end the watch, like a stall.
                self._ends.bequeath(SessionEnd(client, EndKind.ORDERED, reason=deleted.reason))

    def _crossed(self, client: ClientId) -> bool:
        """Order the end of a session that may be alive just after a deliberate deletion, if any."""
        if (deleted := self._deletions.watched.pop(client, None)) is not None:
            self.order((client,), deleted.reason)
        return deleted is not None

    def _date(self, client: ClientId, deleted: Deleted, now_ns: int) -> None:
        self._deletions.date(client, deleted)
        dated, context = self._deletions.dated_end(client, now_ns), self._contexts.ours(client)
        if dated and (context is None or context.record.epoch != dated.last.epoch):
            # This gateway is a standby or the next owner itself.
            self._judge(dated, now_ns)
            self.check(client)
        for name in self._peers.live():
            self._owe_dated(name, (client,))

    def found(self, event: TerminationsFound, *, now_ns: int) -> None:
        """Handle the deletion of IKE_SAs of which this instance has no record."""
        deleted = Deleted(event.how, OUTCOMES[event.how][0], now_ns - event.age_ns)
        for spis in event.ike_sas if event.how in DELIBERATE else ():
            if last := self._early.found(spis, deleted):
                self._date(last.client, replace(deleted, last=last), now_ns)
            elif copy := self._store.of_ike_sa(spis):
                self.check(copy.client)

    def end_returned(self, record: ClientRecord, now_ns: int) -> bool:
        """Apply the end of a session to an earlier instance's record, whose client is no longer here.

        Returns:
            False if the session is not known to have ended.
        """
        if (record.presumed or record).epoch.boot == self._me.boot:
            # This instance has served that session since. It may be the peer's next connection.
            return False
        early = self._early.match(record)
        if early is None or (early.cause not in DELIBERATE and early.kind is EndKind.DOUBTFUL):
            return False
        if early.last is None:
            self._outbox.report_gone(record, early.reason)
        last, kind = Ownership.of(record), self._kind_of(early.cause, Situation.ONLY_OWNER)
        self._date(record.client, replace(early, last=last), now_ns)
        if record.epoch.counter and kind is not EndKind.DOUBTFUL:
            self._publish(SessionEnd(record.client, kind, last, early.reason), self._peers.live())
            if kind is EndKind.TERMINATED:
                self._delete_requests.begin(record, may_be_ahead=False, now_ns=now_ns)
        return True

    def _is_reinstalling(self, client: ClientId) -> bool:
        context = self._contexts.single_takeover(client)
        return context is not None and context.attempt.is_again

    def _announce_last(self, context: ClientContext) -> None:
        """A former owner without replicas never mentions the client, and so would keep its stale IKE_SA."""
        if context.record.presumed is not None or self._replicator.keeps_copies:
            return
        last = Ownership.of(context.record)
        for name in context.owned.former:
            if self._peers.is_live(name):
                self._outbox.send(name, AnnounceOwnership(ownerships=(last,)))
            if len(self._unannounced.setdefault(name, {})) < ENDS_MAX:
                self._unannounced[name][last] = 0

    def _announce_again(self, name: GatewayName) -> None:
        sent = self._unannounced.pop(name, {})
        for some in in_parts(list(sent)):
            # mark: last-ownership-repeated
            self._outbox.send(name, AnnounceOwnership(ownerships=some))
        if left := {last: times + 1 for last, times in sent.items() if times < _ANNOUNCEMENTS_MAX}:
            self._unannounced[name] = left

    def _leave_copies(self, context: ClientContext, cause: Deletion, now_ns: int) -> None:
        """Have no copies dropped if a standby may be waiting for the client."""
        addresses, address = self._advertised_addresses, context.ike_sa.local.address
        has_rival = addresses.is_service_address(address) and not addresses.is_held_alone(address)
        is_isolated = self._is_cut_off(now_ns) or self._isolation.is_presumed(now_ns=now_ns)
        if (is_isolated and self._misses_gateways()) or (has_rival and cause is Deletion.SHUTDOWN):
            self._replicator.release(context.client)

    def _is_cut_off(self, now_ns: int) -> bool:
        return self._isolation.was_cut_off(now_ns=now_ns)

    def _misses_gateways(self) -> bool:
        """True if an unreachable gateway may be serving this one's clients."""
        return not all(map(self._peers.is_alive, self._isolation.last_failed))

    # Other gateways

    def hear(self, message: EndSessions, *, now_ns: int) -> None:
        for end in message.ends:
            if end.last is None or end.last.client == end.client:
                self._ends.add(end)
                self._apply(end.client, now_ns)
        for dated in message.dated:
            self._judge(dated, now_ns)

    def _judge(self, dated: DatedEnd, now_ns: int) -> None:
        """End a session that was terminated on its former owner, unless that IKE_SA was stale by then."""
        last, client = dated.last, dated.last.client
        context = self._contexts.ours(client)
        if (source := context.evidence.taken if context else self._store.get(client)) is None:
            return
        if source.owner == last.owner:
            last = Ownership.of(source)
        elif source.presumed is not None and source.presumed.owner == last.owner:
            # The client has moved on, but has confirmed no owner since the sender.
            last = Ownership(client, last.owner, source.presumed.epoch, source.last_confirmed)
        end = SessionEnd(client, EndKind.TERMINATED, last, dated.reason)
        if not end.covers(source):
            # The client has been at a third gateway, for an unknown time.
            return
        at_ns, evidence = now_ns - dated.age_ms * _MS, context.evidence if context else None
        heard_ns = (evidence.first_heard_ns or evidence.heard_ns) if evidence else None
        if dated.is_unexplained and (at_ns > evidence.taken_ns if evidence else self._misses_gateways()):
            # It may be the former owner's timeout, which must end nothing where the client has gone.
            return
        if heard_ns is None:
            # Not an order, because this gateway may be unaware of another one that serves the client.
            self._publish(end, ())
        elif at_ns <= heard_ns + TAKEOVER_NS:
            # mark: dated-end-ordered
            self.order((client,), dated.reason)

    def hear_delegated_delete(self, message: DelegateDelete, *, now_ns: int) -> None:
        """Continue a former holder's DELETEs. A record that this gateway has itself takes precedence."""
        record = message.record
        self.hear(EndSessions(ends=(message.end,)), now_ns=now_ns)
        end = self._ends.get(record.client)
        if end is not None and end.kind >= EndKind.TERMINATED and record.is_sound and end.covers(record):
            self._delete_requests.begin(record, may_be_ahead=end.kind is EndKind.ORDERED, now_ns=now_ns)

    def mentioned(self, sender: GatewayName, clients: Collection[ClientId]) -> None:
        """Tell a gateway which of the clients in its message have ended, ahead of any other answer."""
        for client in clients:
            # A short partition can begin and end between two reviews.
            self._crossed(client)
        ends = filter(None, map(self._ends.get, clients))
        self._send(sender, [end for end in ends if end.kind is not EndKind.DOUBTFUL])
        self._owe_dated(sender, filter(self._deletions.dated.__contains__, clients))

    def gateway_returned(self, name: GatewayName) -> None:
        """Repeat the ends whose clients may still be using their sessions."""
        for kind in (EndKind.ORDERED, EndKind.TERMINATED):
            self._send(name, list(islice(self._ends.newest(kind), _REPEATED_MAX))[::-1])
        self._owe_dated(name, islice(reversed(self._deletions.dated), _REPEATED_MAX))
        self._announce_again(name)

    def hear_acknowledgement(self, sender: GatewayName, message: AcknowledgeOwnership) -> None:
        if unannounced := self._unannounced.get(sender):
            for ownership in message.ownerships:
                unannounced.pop(ownership, None)

    def _publish(self, end: SessionEnd, to: Iterable[GatewayName]) -> None:
        self._ends.add(end)
        self.check(end.client)
        for name in dict.fromkeys(to):
            self._untold.setdefault(name, []).append(end)

    def _send(self, name: GatewayName, ends: list[SessionEnd]) -> None:
        if ends and name != self._me.gateway:
            for some in in_parts(ends):
                self._outbox.send(name, EndSessions(ends=some))

    def _owe_dated(self, name: GatewayName, clients: Iterable[ClientId]) -> None:
        for client in clients:
            self._dated_untold.setdefault(name, []).append(client)

    # Records here

    def check(self, client: ClientId) -> None:
        """Have this run compare a client's record with the known ends."""
        if self._ends.get(client) is not None:
            self._unchecked[client] = None
        if (context := self._contexts.single_takeover(client)) is not None:
            context.attempt.may_have_ended |= self._early.may_have_ended(self._store.get(client))
        if client in self._deletions.dated and self._contexts.ours(client) is not None:
            # The session has outlived the deletion, which must not be held against its next move.
            del self._deletions.dated[client]

    def finish(self, *, now_ns: int) -> None:
        while self._unchecked:
            self._apply(self._unchecked.popitem()[0], now_ns)
        while self._untold:
            name, ends = self._untold.popitem()
            if self._peers.is_live(name):
                self._send(name, ends)
        while self._dated_untold:
            name, clients = self._dated_untold.popitem()
            dated = [end for client in clients if (end := self._deletions.dated_end(client, now_ns))]
            for some in in_parts(dated):
                self._outbox.send(name, EndSessions(ends=(), dated=some))
        if (unsaved := self._ends.take_unsaved()) is not None:
            self._outbox.do(unsaved)

    def _apply(self, client: ClientId, now_ns: int, *, is_overdue: bool = False) -> None:
        end, context = self._ends.get(client), self._contexts.ours(client)
        record = context.record if context else self._store.get(client)
        if end is not None and end.kind is not EndKind.DOUBTFUL and (record is None or end.covers(record)):
            self._replicator.ended(client)
        if end is None or record is None or client in self._terminating:
            return
        if not end.covers(record):
            if not self._crossed(client) and end.last and (record.presumed or record).epoch > end.last.epoch:
                self._ends.retract(end)
            return
        if end.kind is not EndKind.CLOSED:
            self._delete_requests.begin(record, may_be_ahead=end.kind is EndKind.ORDERED, now_ns=now_ns)
        if context is None:
            self._takeovers.drop_copy(client, record.epoch, now_ns=now_ns)
        elif (
            end.kind is EndKind.ORDERED
            or (last := end.last) is None
            or (end.kind is EndKind.TERMINATED and record.epoch >= last.epoch)
        ):
            # mark: ended-session-removed
            context.installed.ending = end.reason
            self._terminate(context, end.reason, is_overdue=is_overdue, now_ns=now_ns)
        elif end.kind is EndKind.TERMINATED or record.presumed is not None:
            self._conflicts.give_up(context, Rival(last.owner, last.epoch), is_certain=True, now_ns=now_ns)
        elif record.epoch == last.epoch:
            # The driver has reported the client again.
            self._ends.retract(end)

    def _terminate(self, context: ClientContext, reason: EndReason, *, is_overdue: bool, now_ns: int) -> None:
        client = context.client
        can_ask = self._ike_daemon.is_running and not self._contexts.is_lacking(client)
        if context.state is State.ACTIVATING or (can_ask and not is_overdue):
            self._terminating.set(client, now_ns + _TERMINATION_NS)
            if can_ask:
                self._outbox.do(TerminateClient(client=client))
            return
        self._notifications.client_ended(client)
        record = self._contexts.disown(context)
        self._outbox.report_gone(record, reason)
        self._outbox.do(RemoveClient(client=client, epoch=record.epoch, state=record.state))

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return now_ns if self._unchecked else self._terminating.next_deadline_ns()

    def tick(self, *, now_ns: int) -> None:
        for client in self._terminating.pop_due(now_ns, at_most=BACKLOG_AT_ONCE):
            self._apply(client, now_ns, is_overdue=True)

    def every_second(self, *, now_ns: int) -> None:
        is_cut_off = self._is_cut_off(now_ns)
        if is_in_touch := not (is_cut_off or self._misses_gateways()):
            self._early.count_second_in_touch()
        is_old_loss = not (is_cut_off or self._isolation.has_just_lost(now_ns=now_ns))
        crossed, dated = self._deletions.review(
            is_in_touch=is_in_touch, is_old_loss=is_old_loss, now_ns=now_ns
        )
        for client in crossed:
            self._crossed(client)
        for client, deleted in dated.items():
            self._date(client, deleted, now_ns)
        for name in tuple(filter(self._peers.is_live, self._unannounced)):
            self._announce_again(name)
        for client, twin in self._early.twins(self._store):
            if (end := self._ends.get(client)) is not None and end.covers(twin):
                last = end.last and replace(end.last, client=twin.client)
                self._publish(replace(end, client=twin.client, last=last), (twin.owner,))
        self._passed_on.pop_due(now_ns)


def _may_have_new_owner(context: ClientContext) -> bool:
    """Recovery gives the first epoch to a client whose record has come from its new owner."""
    return context.installed.adopted_ns is not None and context.record.epoch.counter == 1
