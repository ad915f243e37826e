"""Decides whether a deleted IKE_SA ends its session everywhere, and keeps an ended session from returning.

Every copy that is stored, and every takeover or ownership that begins, is checked against the known ends
before the same run installs anything. So tickets, recovery and custody need no check of their own.
"""

from collections.abc import Collection, Iterable
from itertools import islice

from msgspec.structs import replace

from gossipsa.core.failover.ends.delete_requests import DeleteRequests
from gossipsa.core.failover.ends.early_ends import EarlyEnd, EarlyEnds
from gossipsa.core.failover.ends.last_messages import LastMessages
from gossipsa.core.failover.ends.terminations import Termination, Terminations, was_stale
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
from gossipsa.core.model.inputs import Deletion
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.core.timers import BACKLOG_AT_ONCE, Timers
from gossipsa.identifiers import ClientId, Epoch, GatewayName
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis

_S = 1_000_000_000
_TERMINATION_NS = 1 * _S
"""How long the IKE daemon gets to end a session itself, with its scripts and its RADIUS accounting."""
_REMOVAL_NS = 60 * _S
"""The IKE daemon has let a former client go within this time."""
_SHUTDOWN_NS = 10 * _S
"""The IKE daemon exits within this time of deleting its clients."""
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
        self._departed: dict[ClientId, Ownership | None] = {}
        """The last ownership of each client that has just left; None after a switchover."""
        self._forced: dict[ClientId, None] = {}
        """The last forced deletions, which may turn out to be a shutdown."""
        self._departed_ns = self._forced_ns = 0
        self._left_behind: dict[IkeSpis, ClientId] = {}
        """The IKE_SAs that ended sessions may have left at former owners that were out of touch."""
        self._early = EarlyEnds()
        self._early_forced: list[EarlyEnd] = []
        """Those of the early ends that may turn out to be a shutdown."""
        self._terminations, self._last_messages = Terminations(), LastMessages()
        self._unannounced: dict[GatewayName, dict[Ownership, int]] = {}
        """By former owner: the last ownerships that it has not acknowledged, and how often each was sent."""

    @property
    def has_any(self) -> bool:
        return bool(self._ends or self._terminations.dated)

    # The local IKE daemon and the operator

    def restore(self, stored: tuple[SessionEnd, ...]) -> None:
        self._ends.restore(stored)
        for client in (*self._store.clients(), *self._replicator.clients()):
            self.check(client)

    def order(self, clients: Iterable[ClientId], reason: EndReason = EndReason.TERMINATED) -> None:
        for client in clients:
            self._publish(SessionEnd(client, EndKind.ORDERED, reason=reason), self._peers.live())

    def abandoned(self, copy: ClientRecord, reason: EndReason) -> None:
        """End a session without an owner. Any gateway may have been entrusted with its record."""
        end = SessionEnd(client=copy.client, kind=EndKind.CLOSED, last=Ownership.of(copy), reason=reason)
        self._publish(end, self._peers.live())

    def reason_of(self, client: ClientId, how: Deletion, *, is_stopping: bool) -> EndReason:
        """Return why the IKE daemon has deleted an owned client."""
        context = self._contexts.ours(client)
        if context is not None and context.installed.ending is not None:
            return context.installed.ending
        if is_stopping:
            return EndReason.SHUTDOWN
        return EndReason.TERMINATED if how is Deletion.PENDING else EndReason.UNKNOWN

    def departed(self, record: ClientRecord, now_ns: int, *, is_switchover: bool = False) -> None:
        """Note a former client. Its removal from the IKE daemon can still bring a DELETE to light.

        Args:
            is_switchover: this gateway has passed the client or its address on, so its IKE_SA is not stale.
        """
        self._departed[record.client] = None if is_switchover else Ownership.of(record)
        self._departed_ns = now_ns

    def heard(self, client: ClientId, now_ns: int) -> None:
        self._terminations.heard(client, now_ns)

    def ike_received(self, header: Header, data: bytes, *, now_ns: int) -> None:
        client = self._replicator.index.with_ike_sa(IkeSpis(header.spi_i, header.spi_r))
        context = self._contexts.ours(client)
        self._last_messages.hear(header, data, context.ike_sa if context else None, now_ns)

    def delete_was_begun(self, spis: IkeSpis) -> None:
        self._last_messages.delete_was_begun(spis)

    def deleted(
        self,
        client: ClientId,
        how: Deletion,
        *,
        is_stopping: bool,
        age_ns: int = 0,
        is_premature: bool = False,
        now_ns: int,
    ) -> None:
        """Handle the IKE daemon's deletion of a client, before its record is dropped."""
        self._terminating.cancel(client)
        if (how is Deletion.PENDING or not is_stopping) and (how is not Deletion.TIMEOUT or is_premature):
            self._watch(client, how, age_ns, now_ns)
        if (context := self._contexts.ours(client)) is None:
            # No freeze or other gateway is involved in a reinstallation, so a timeout is genuine too.
            is_final = how is Deletion.PENDING or (how is Deletion.TIMEOUT and not is_stopping)
            if is_final and self._is_reinstalling(client):
                self.order((client,))
            elif how is Deletion.PENDING and client in self._departed and not self._is_cut_off(now_ns):
                last = self._departed.pop(client)
                kind = EndKind.TERMINATED if last else EndKind.ORDERED
                self._publish(SessionEnd(client=client, kind=kind, last=last), self._peers.live())
            return
        record = context.record
        kind = self._kind_of(context, how, is_stopping=is_stopping, now_ns=now_ns)
        reason = self.reason_of(client, how, is_stopping=is_stopping)
        end = SessionEnd(client, kind, None if kind is EndKind.ORDERED else Ownership.of(record), reason)
        self._announce_last(context)
        if context.installed.adopted_ns is not None or record.adopted_ike_sa is not None:
            is_forced = not is_stopping and (how is Deletion.FORCED or is_premature)
            self._note_early(context, how, EarlyEnd(kind, now_ns - age_ns, is_forced), now_ns)
        if how is Deletion.FORCED and self._misses_gateways():
            self._forced[client], self._forced_ns = None, now_ns
        if kind is EndKind.DOUBTFUL:
            if how is Deletion.TIMEOUT or is_stopping:
                self._leave_copies(client, now_ns)
            if record.former_owners and record.presumed is None:
                self._ends.add(end)
            return
        if (taken := context.evidence.taken) is not None and not self._peers.is_alive(taken.owner):
            self._left_behind[taken.state.ike_sa.spis] = client
            if len(self._left_behind) > _REPEATED_MAX:
                del self._left_behind[next(iter(self._left_behind))]
        replicas = [each.gateway for each in record.replicas]
        self._publish(end, (*(replicas or self._peers.live()[:_WITNESSES]), *context.owned.former))
        if kind is not EndKind.CLOSED:
            self._delete_requests.begin(
                record, may_be_ahead=False, is_sent=how is Deletion.FORCED, now_ns=now_ns
            )

    def _note_early(self, context: ClientContext, how: Deletion, end: EarlyEnd, now_ns: int) -> None:
        """A deliberate end is never doubtful here, because its date lets the next owner judge it."""
        message = self._last_messages.before_deletion(context.ike_sa, now_ns)
        end.is_forced &= how is Deletion.FORCED or message.is_unprovoked()
        if end.is_forced:
            self._early_forced.append(end)
            self._forced_ns = now_ns
        if end.is_forced or how is Deletion.PENDING:
            end.kind = EndKind.TERMINATED
        elif how is Deletion.CLOSED and (end.at_ns < now_ns or message.ends()):
            end.kind = EndKind.CLOSED
        if end.kind is not EndKind.DOUBTFUL and context.record.adopted_ike_sa == context.ike_sa.spis:
            # A former owner that is unaware of this one may yet release the client to this gateway.
            self._ike_daemon.found_terminations((context.ike_sa.spis,))
        self._early.add(context.record.state, end)

    def end_returned(self, record: ClientRecord, now_ns: int) -> bool:
        """Apply the end of a session to an earlier instance's record, whose client is no longer here.

        Returns:
            False if the session is not known to have ended.
        """
        early = self._early.find(record.state)
        if early is None or early.kind is EndKind.DOUBTFUL:
            return False
        if (record.presumed or record).epoch.boot == self._me.boot:
            # This instance has served that session since. It may be the peer's next connection.
            return False
        last, is_closed = Ownership.of(record), early.kind is EndKind.CLOSED
        termination = Termination(
            early.is_forced, True, None, last=last, at_ns=early.at_ns, may_be_stale=True, is_closed=is_closed
        )
        self._terminations.add(record.client, termination)
        if record.epoch.counter:
            self._publish(SessionEnd(client=record.client, kind=early.kind, last=last), self._peers.live())
            if not is_closed:
                self._delete_requests.begin(record, may_be_ahead=False, now_ns=now_ns)
        return True

    def _watch(self, client: ClientId, how: Deletion, age_ns: int, now_ns: int) -> None:
        """Have the session ordered to end if this deletion turns out to have crossed a move or a repair."""
        context, end = self._contexts.ours(client), self._ends.get(client)
        if end is not None and end.kind is EndKind.ORDERED:
            return
        # Behind an unanswered request, a forced termination sends no DELETE.
        if is_forced := how in (Deletion.FORCED, Deletion.TIMEOUT):
            self._terminations.suspect_shutdown()
        if context is None:
            is_passed_on = client in self._departed and self._departed[client] is None
            is_own_move = is_passed_on or self._is_reinstalling(client)
            last = self._departed.get(client) or Ownership(client, self._me.gateway, Epoch(0, self._me.boot))
        else:
            is_own_move, last = context.state in AT_TARGET, Ownership.of(context.record)
        may_be_stale = (
            age_ns > 0
            or (context is not None and _may_have_new_owner(context))
            or (not is_own_move and self._terminations.may_be_stale(client, now_ns))
        )
        is_crossed = context is None or is_own_move or context.is_contested
        termination = Termination(is_forced, is_crossed, None, may_be_stale=may_be_stale)
        if how is not Deletion.CLOSED or age_ns:
            termination.last, termination.at_ns = last, now_ns - age_ns
            termination.is_closed = how is Deletion.CLOSED
        elif may_be_stale:
            # A client answers no DELETE of a stale IKE_SA.
            if context is not None:
                confirms = self._last_messages.before_deletion(context.ike_sa, now_ns).confirms_delete
                self._terminations.add(client, Termination(False, True, confirms))
            return
        if how in (Deletion.CLOSED, Deletion.TIMEOUT) and not termination.is_closed:
            if (record := context.record if context else self._store.get(client)) is None:
                return
            message = self._last_messages.before_deletion(record.state.ike_sa, now_ns)
            termination.is_deliberate = message.is_unprovoked if is_forced else message.ends
        self._terminations.add(client, termination)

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

    def _leave_copies(self, client: ClientId, now_ns: int) -> None:
        """An isolated gateway has no copies dropped, because a standby may be waiting for the client."""
        if self._misses_gateways() and (
            self._is_cut_off(now_ns) or self._isolation.is_presumed(now_ns=now_ns)
        ):
            self._replicator.release(client)

    def _kind_of(self, context: ClientContext, how: Deletion, *, is_stopping: bool, now_ns: int) -> EndKind:
        if _may_have_new_owner(context):
            return EndKind.DOUBTFUL
        if self._is_cut_off(now_ns):
            # The client has probably failed over, and only its stale IKE_SA has ended here.
            return EndKind.DOUBTFUL
        if how is Deletion.PENDING:
            # The freeze of a switchover drops the DELETE, so the client confirms the target regardless.
            return EndKind.ORDERED if context.state in AT_TARGET else EndKind.TERMINATED
        if is_stopping:
            # A shutdown deletes every IKE_SA, also those whose clients a standby will serve.
            return EndKind.DOUBTFUL
        if context.is_contested:
            # The session may live on at the rival.
            return EndKind.DOUBTFUL
        if how is Deletion.TIMEOUT and self._misses_gateways():
            # The client may be silent because a gateway behind a partition has taken it over.
            return EndKind.DOUBTFUL
        if how is Deletion.FORCED:
            return EndKind.TERMINATED
        if self._advertised_addresses.is_proven(context.ike_sa.local.address):
            # The survivor of a pair looks isolated too, but clients have reached its address.
            return EndKind.CLOSED
        return EndKind.DOUBTFUL if self._isolation.is_presumed(now_ns=now_ns) else EndKind.CLOSED

    def _is_cut_off(self, now_ns: int) -> bool:
        return self._isolation.was_cut_off(now_ns=now_ns)

    def _misses_gateways(self) -> bool:
        """True if an unreachable gateway may be serving this one's clients."""
        return not all(map(self._peers.is_alive, self._isolation.last_failed))

    def ike_daemon_exited(self, *, now_ns: int) -> None:
        """Take back the ends that were part of a shutdown. This gateway may be only a former owner."""
        self._terminations.ike_daemon_exited()
        if self._early_forced:
            self._ike_daemon.forget_terminations()
        for early in self._early_forced:
            early.kind = EndKind.DOUBTFUL
        for client in self._forced:
            self._leave_copies(client, now_ns)
            if (end := self._ends.get(client)) is not None and end.kind is EndKind.TERMINATED:
                self._ends.retract(end)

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
        end = SessionEnd(client, EndKind.CLOSED if dated.is_closed else EndKind.TERMINATED, last)
        if not end.covers(source):
            # The client has been at a third gateway, for an unknown time.
            return
        since_ns = (context.evidence.first_heard_ns or context.evidence.heard_ns) if context else None
        if since_ns is None:
            # Not an order, because this gateway may be unaware of another one that serves the client.
            self._publish(end, ())
        elif not dated.is_closed and not was_stale(dated, served_since_ns=since_ns, now_ns=now_ns):
            # mark: dated-end-ordered
            self.order((client,))

    def hear_delegated_delete(self, message: DelegateDelete, *, now_ns: int) -> None:
        """Continue a former holder's DELETEs. A record that this gateway has itself takes precedence."""
        record = message.record
        self.hear(EndSessions(ends=(message.end,)), now_ns=now_ns)
        end = self._ends.get(record.client)
        if end is not None and end.kind >= EndKind.TERMINATED and record.is_sound and end.covers(record):
            self._delete_requests.begin(record, may_be_ahead=end.kind is EndKind.ORDERED, now_ns=now_ns)

    def mentioned(self, sender: GatewayName, clients: Collection[ClientId]) -> None:
        """Tell a gateway which of the clients in its message have ended, ahead of any other answer."""
        ends = list(filter(None, map(self._ends.get, clients)))
        for end in ends:
            # A short partition can begin and end between two reviews.
            self._terminations.crossed(end.client)
        self._send(sender, [end for end in ends if end.kind is not EndKind.DOUBTFUL])
        self._owe_dated(sender, filter(self._terminations.dated.__contains__, clients))

    def gateway_returned(self, name: GatewayName) -> None:
        """Repeat the ends whose clients may still be using their sessions."""
        for kind in (EndKind.ORDERED, EndKind.TERMINATED):
            self._send(name, list(islice(self._ends.newest(kind), _REPEATED_MAX))[::-1])
        self._owe_dated(name, islice(reversed(self._terminations.dated), _REPEATED_MAX))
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
        if client in self._terminations.dated and self._contexts.ours(client) is not None:
            # The session has outlived the deletion, which must not be held against its next move.
            del self._terminations.dated[client]

    def finish(self, *, now_ns: int) -> None:
        while self._unchecked:
            self._apply(self._unchecked.popitem()[0], now_ns)
        while self._untold:
            name, ends = self._untold.popitem()
            if self._peers.is_live(name):
                self._send(name, ends)
        while self._dated_untold:
            name, clients = self._dated_untold.popitem()
            for some in in_parts(self._terminations.dated_ends(clients, now_ns)):
                self._outbox.send(name, EndSessions(ends=(), dated=some))
        if (unsaved := self._ends.take_unsaved()) is not None:
            self._outbox.do(unsaved)

    def _end_twins(self) -> None:
        """A former owner that restarts without the record can give its stale IKE_SA another client ID."""
        for spis, client in self._left_behind.items():
            twin, end = self._store.of_ike_sa(spis), self._ends.get(client)
            if twin is not None and twin.client != client and end is not None and end.covers(twin):
                last = end.last and replace(end.last, client=twin.client)
                self._publish(SessionEnd(twin.client, end.kind, last), (twin.owner,))

    def _apply(self, client: ClientId, now_ns: int, *, is_overdue: bool = False) -> None:
        end, context = self._ends.get(client), self._contexts.ours(client)
        record = context.record if context else self._store.get(client)
        if end is not None and end.kind is not EndKind.DOUBTFUL and (record is None or end.covers(record)):
            self._replicator.ended(client)
        if end is None or record is None or client in self._terminating:
            return
        if not end.covers(record):
            self._terminations.crossed(client)
            if end.last is not None and (record.presumed or record).epoch > end.last.epoch:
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
            self._ike_daemon.age_terminations()
        crossed = self._terminations.review(
            is_in_touch=is_in_touch,
            is_old_loss=not (is_cut_off or self._isolation.has_just_lost(now_ns=now_ns)),
            has_ike_daemon=self._ike_daemon.is_running,
            now_ns=now_ns,
        )
        self.order(crossed)
        dated = self._terminations.take_newly_dated()
        for each in self._terminations.dated_ends(dated, now_ns):
            self._judge(each, now_ns)
            self.check(each.last.client)
        for name in self._peers.live() if dated else ():
            self._owe_dated(name, dated)
        for name in tuple(filter(self._peers.is_live, self._unannounced)):
            self._announce_again(name)
        self._end_twins()
        self._last_messages.every_second(now_ns)
        if now_ns > self._departed_ns + _REMOVAL_NS:
            self._departed.clear()
        if now_ns > self._forced_ns + _SHUTDOWN_NS:
            self._forced.clear()
            self._early_forced.clear()


def _may_have_new_owner(context: ClientContext) -> bool:
    """Recovery gives the first epoch to a client whose record has come from its new owner."""
    return context.installed.adopted_ns is not None and context.record.epoch.counter == 1
