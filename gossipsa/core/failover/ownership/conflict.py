"""Resolves conflicts in which two gateways both believe that they own a client.

This happens when both sides of a partition take the client over. The client follows each redirect in turn, so
the higher epoch does not show where it is now. The message IDs of the confirmed redirects do
(core/model/sent_request.py). The gateway that the client answered last raises its epoch above the rival's,
and the rival yields.

If the message IDs do not decide, traffic does. A gateway that has recently received packets from the client
does not yield to a higher epoch at once, but starts a contest. If more packets arrive, it raises its epoch.
Otherwise it yields, and the rival reclaims the client unless it receives traffic itself. A conflict costs
only time, because each gateway sends in its own lanes.

If the client has reconnected to another gateway, the two have different client IDs and unrelated IKE_SAs, and
each may believe that its connection is the newer one. So a silent client first gets a liveness check, and
answers on the IKE_SA that it still has. Silence alone decides nothing, because the client may be asleep: a
gateway yields only if the other connection is known to be newer or in use. Otherwise both stay until the
client wakes up. If both keep receiving traffic, the peer has two connections, as a site may, and both stay.
"""

from enum import Enum

import msgspec

from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.contact import RECENT_NS
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import AT_TARGET, Event, State
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.installing import Removals
from gossipsa.core.failover.virtual_ips.route_generations import route_of
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.failover_messages import AnnounceOwnership, Ownership
from gossipsa.core.model.presumption import digest_of
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import PutRecords, RecordCopy
from gossipsa.core.model.sent_request import SentRequest, confirmed_later
from gossipsa.identifiers import ClientId, Epoch, GatewayName
from gossipsa.ikev2.authenticity import is_recent_request
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.registry import ExchangeType

_MS = 1_000_000
FRESH_NS = 1_200 * _MS
"""Counters that are read this soon after a conflict began may show packets from before it."""
PATIENCE_NS = 3_000 * _MS
"""A client that is silent for this long after a conflict began is left to the rival."""


class ResolvedOwner(Enum):
    """The outcome of `resolve_owner`."""

    TARGETS = "the rival is the target of this gateway's switchover"
    OURS = "the client confirmed this gateway's redirect last"
    THEIRS = "the client confirmed the rival's redirect last"
    BOTH = "the client has two connections, and both carry traffic"
    CONTESTED = "the client's traffic arrives here, or that has yet to be checked"
    UNHEARD = "no traffic of the client arrives here"
    CONNECTED_TWICE = "the client has two connections; this one is silent, and the rival's may be too"


def resolve_owner(context: ClientContext, rival: Rival, *, now_ns: int) -> ResolvedOwner:
    """Decide who keeps an owned client that a rival owns under a higher epoch.

    The tests are, in order: this gateway's consent to a switchover, the redirect that the client confirmed
    last, recent traffic, and the epoch.
    """
    # The consent does not cover a new connection that the client has made to the target.
    if context.state in AT_TARGET and context.move.target == rival.instance and rival.connection is None:
        return ResolvedOwner.TARGETS
    expected = SentRequest(spis=context.ike_sa.spis, message_id=context.ike_sa.message_id_responder)
    if context.evidence.rekey == expected:
        # The IKE daemon has yet to report its response, and may have the only copy of a new IKE_SA.
        return ResolvedOwner.CONTESTED
    rival_is_later = confirmed_later(rival.last_confirmed, context.record.last_confirmed)
    if rival_is_later is not None:
        return ResolvedOwner.THEIRS if rival_is_later else ResolvedOwner.OURS
    is_heard = _has_recent_traffic(context, now_ns)
    other = rival.connection if not rival.is_same else None
    if is_heard and other is not None and context.evidence.heard_beside == other.client:
        return ResolvedOwner.BOTH
    # With one IKE_SA under two client IDs, each gateway is told that the other has the higher epoch. Both
    # would yield without a contest.
    if is_heard or context.is_contested or rival.is_same:
        return ResolvedOwner.CONTESTED
    return ResolvedOwner.UNHEARD if _has_one_ike_sa(context, rival) else ResolvedOwner.CONNECTED_TWICE


def note_rekey(context: ClientContext, header: Header, data: bytes) -> None:
    """Note an owned client's request if it may be a rekey."""
    if header.exchange == ExchangeType.CREATE_CHILD_SA and is_recent_request(header, data, context.ike_sa):
        context.evidence.rekey = SentRequest(spis=context.ike_sa.spis, message_id=header.message_id)


class Conflicts(FailoverComponent):
    """Acts on `resolve_owner`, and runs the contests that the client's traffic has to decide."""

    def __init__(
        self, shared: FailoverDependencies, *, announcer: Announcer, rekeys: PacedRekeys, removals: Removals
    ) -> None:
        super().__init__(shared)
        self._announcer = announcer
        self._rekeys = rekeys
        self._removals = removals
        self._deadlines.on(Due.CONTEST, self._yield_silent)

    def meet(self, context: ClientContext, rival: Rival, *, now_ns: int) -> bool:
        """Handle a rival that owns one of this gateway's clients under a higher epoch.

        Returns:
            True if this gateway yielded. False if it keeps the client, or the outcome is still open.
        """
        match self._resolve_presumed(context, rival) or resolve_owner(context, rival, now_ns=now_ns):
            case ResolvedOwner.TARGETS:
                context.move.switchover.left = (context.record, rival)
                # Until the target serves the client, it can be reclaimed if the target dies. An owner that
                # stays in service does not wait, because it must accept the target's copy.
                if context.move.switchover.serves or not self._peers.is_draining(self._me.gateway):
                    self._contexts.fire(context, Event.TAKEN, now_ns=now_ns)
            case ResolvedOwner.OURS:
                self.overtake(context, rival, now_ns=now_ns)
            case ResolvedOwner.THEIRS:
                self.give_up(context, rival, now_ns=now_ns, is_certain=True)
            case ResolvedOwner.UNHEARD:
                self.give_up(context, rival, now_ns=now_ns)
            case ResolvedOwner.CONNECTED_TWICE:
                context.evidence.heard_beside = None
                if not _is_undecided(context, rival):
                    self._queue_liveness_check(context, rival)
            case ResolvedOwner.CONTESTED:
                self._contest(context, rival, now_ns)
        return not context.is_ours

    def _resolve_presumed(self, context: ClientContext, rival: Rival) -> ResolvedOwner | None:
        """Apply rule R14 to a rival that has copied this gateway's record, or an older one."""
        ours, source = context.record, rival.presumed
        if source is None or confirmed_later(rival.last_confirmed, ours.last_confirmed):
            return None
        if ours.presumed is not None:
            return ResolvedOwner.OURS if rival.connection is None and ours.has_newer_keys(source) else None
        if rival.connection is not None and not rival.is_same:
            return ResolvedOwner.OURS
        # A restart without replicas begins again at epoch 1, but the IKE daemon has kept the client.
        if source.owner != self._me.gateway and ours.epoch < source.epoch:
            return None
        is_here = self._advertised_addresses.is_address_here(context.ike_sa.local.address)
        if is_here or (digest_of(ours.state) != source.digest and not ours.state.is_bare):
            # If the address has left, rule J7 then releases the newer record to its holder.
            # mark: presumption-overruled
            return ResolvedOwner.OURS
        return ResolvedOwner.THEIRS

    def hear(self, context: ClientContext, *, now_ns: int) -> None:
        """Record authentic ESP or IKE from an owned client. Traffic sent during a contest wins it."""
        context.evidence.hear(now_ns)
        self._isolation.client_heard(now_ns=now_ns)
        self._notifications.client_heard(context, now_ns)
        contest = context.evidence.contest
        if contest is not None and now_ns - contest.since_ns >= FRESH_NS:
            self.overtake(context, contest.rival, now_ns=now_ns)
        self.end_undecided(context, now_ns=now_ns)

    def leave_undecided(self, context: ClientContext, rival: Rival) -> None:
        """Keep a silent client in spite of an unproven rival, and have that rival check its connection."""
        context.evidence.undecided = rival
        self._announce_under_rival_id(context, rival, is_unproven=True)

    def end_undecided(self, context: ClientContext, *, now_ns: int) -> None:
        """Keep a client that has woken up here, if a rival still has its other connection."""
        rival, context.evidence.undecided = context.evidence.undecided, None
        if rival is not None:
            # mark: woken-client-decides
            self.overtake(context, rival, now_ns=now_ns)

    def prove(self, context: ClientContext, rival: Rival, *, now_ns: int) -> None:
        """Answer an unproven rival, if the connection here is known to be newer or in use."""
        evidence, adopted_ns = context.evidence, context.installed.adopted_ns
        # The first counters after an adoption show packets of any age.
        since_ns = (
            now_ns - RECENT_NS if adopted_ns is None else max(now_ns - RECENT_NS, adopted_ns + FRESH_NS)
        )
        is_newer = rival.connection is not None and rival.connection.client in evidence.older
        if is_newer or evidence.is_heard_since(since_ns):
            self._announce_under_rival_id(context, rival)

    def hear_claim(self, context: ClientContext, rival: Rival, *, now_ns: int) -> None:
        """Answer a claim for an owned client with an ownership announcement.

        If the client has sent traffic recently, first raise the epoch above the claim's. That is not done
        during a contest: the client may have moved since to the other owner, which may have died.
        """
        # mark: owner-keeps-heard-client
        if (
            rival.epoch > context.record.epoch
            and _has_recent_traffic(context, now_ns)
            and not context.is_contested
        ):
            self.overtake(context, rival, now_ns=now_ns)
        self._announcer.tell(rival.gateway, context.client)

    def rival_yielded(self, client: ClientId, gateway: GatewayName, *, now_ns: int) -> None:
        """End a contest because the rival has given the client up, and resume the postponed rekey."""
        context = self._contexts.ours(client)
        contest = context.evidence.contest if context is not None else None
        # mark: rekey-after-rival-yields
        if context is not None and contest is not None and contest.rival.gateway == gateway:
            # mark: rival-yields
            self._end_contest(context)
            self._rekeys.replace_keys(context, now_ns=now_ns)

    def overtake(
        self, context: ClientContext, rival: Rival, *, last_redirect: SentRequest | None = None, now_ns: int
    ) -> None:
        """Keep the client: raise the epoch above the rival's, announce that, and schedule a rekey.

        The rekey ends the conflict for good. The rival has no lanes of the new key, and the client's replay
        window starts again.

        Args:
            last_redirect: the redirect that the client has just confirmed, if that decided the conflict.
        """
        record, context.evidence.moved_exactly_ns = context.record, None
        if last_redirect is not None:
            record = msgspec.structs.replace(record, last_redirect=last_redirect)
        contest = context.evidence.contest
        self._end_contest(context)
        counter = max(record.epoch.counter, rival.epoch.counter)
        former = (rival.gateway, *context.owned.former, *(replica.gateway for replica in record.replicas))
        # Record the rival as a former owner. It may have taken the client over and die before it learns the
        # outcome, and then its next instance must be told what to clean up.
        lost = record.succeeded_by(rival.gateway, rival.epoch)
        self._contexts.own(
            lost.succeeded_by(self._me.gateway, Epoch.above(counter, self._me.boot)), former=former
        )
        # Update the route's generation, because the rival's route may outlive the rival.
        self._outbox.do(route_of(context.record))
        self._outbox.report("owner-asserted", client=record.client, gateway=rival.gateway)
        if contest is not None and contest.rival.gateway != rival.gateway:
            # This also ended a contest with a third gateway. If that one uses the same client ID, it loses to
            # the new epoch or conflicts again. Under another ID it would never learn the outcome.
            # mark: rival-told-under-its-id
            self._announce_under_rival_id(context, contest.rival)
        if rival.connection is not None:
            self._announce_under_rival_id(context, rival)
        elif all(replica.gateway != rival.gateway for replica in context.owned.copies):
            # The rival may be sending to the client, so announce now, without waiting for new copies.
            self._announcer.tell(rival.gateway, record.client)
        self._rekeys.schedule(record.client, now_ns=now_ns)

    def _announce_under_rival_id(
        self, context: ClientContext, rival: Rival, *, is_unproven: bool = False
    ) -> None:
        """Announce the ownership to a rival that knows the client under another ID. Otherwise do nothing."""
        if rival.connection is None:
            return
        if not rival.is_same:
            context.evidence.heard_beside = rival.connection.client
        ownership = Ownership.under_another_id(rival.connection, context.record, is_unproven=is_unproven)
        self._outbox.send(rival.gateway, AnnounceOwnership(ownerships=(ownership,)))

    def give_up(
        self, context: ClientContext, successor: Rival, *, is_certain: bool = False, now_ns: int
    ) -> None:
        """Yield the client to `successor`: remove its SAs, and send the client no DELETE (rule R5).

        Args:
            is_certain: True if the client is known to be at the successor. Otherwise the successor is asked
                to reclaim it, because an idle client may still point to this gateway.
        """
        # A request from this gateway that is still in flight could also bring the client back here.
        if not is_certain or context.record.first_untaken is not None:
            self._notices.leave_to(context.record, successor.gateway, successor.connection)
        self._pass_last_record(context, successor)
        if successor.connection is not None and not successor.is_same:
            self._outbox.report_gone(context.record, EndReason.REPLACED)
        if context.state is State.ACTIVATING:
            # The takeover is still running, and removes its own SAs.
            self._report_yielded(context)
            context.attempt.over = True
            self._contexts.fire(context, Event.SUPERSEDED, now_ns=now_ns)
        else:
            self._removals.take_out(context, self.disown(context, successor, now_ns=now_ns), successor)

    def _pass_last_record(self, context: ClientContext, successor: Rival) -> None:
        """Send a last record, without lanes, if the successor may lack its ESP SAs (late_rekeys.py)."""
        owned, record = context.owned, context.record
        if successor.connection is not None or successor.epoch <= record.epoch:
            return
        copy = owned.copies.get(successor.instance)
        is_missed = owned.esp_changed > (copy.acknowledged if copy is not None else 0)
        if is_missed and self._advertised_addresses.is_service_address(context.ike_sa.local.address):
            last = msgspec.structs.replace(record, replicas=(successor.instance,))
            self._outbox.send(successor.gateway, PutRecords(copies=(RecordCopy(record=last),)))

    def disown(self, context: ClientContext, successor: Rival, *, now_ns: int) -> ClientRecord:
        """Cede ownership to `successor`, and return the last record. The caller removes the SAs."""
        self._report_yielded(context)
        return self._contexts.disown(context, successor=successor.gateway, now_ns=now_ns)

    def _report_yielded(self, context: ClientContext) -> None:
        self._outbox.report("client-yielded", client=context.client)
        self._end_contest(context)

    def _contest(self, context: ClientContext, rival: Rival, now_ns: int) -> None:
        """Start a contest, or update a running one with a rival of a higher epoch."""
        contest = context.evidence.contest
        if contest is None:
            self._outbox.report("owner-contested", client=context.client, gateway=rival.gateway)
            # Postpone the rekey. The client would answer it whichever gateway it uses, and the response would
            # be mistaken for evidence that the client is here.
            self._rekeys.cancel(context.client)
            context.evidence.contest_with(rival, now_ns)
            # mark: only-one-gateway-yields
            yields_second = rival.is_same and self._me.gateway > rival.gateway
            self._deadlines.set(
                Due.CONTEST, context, now_ns + PATIENCE_NS + (FRESH_NS if yields_second else 0)
            )
        elif rival.outranks(contest.rival):
            context.evidence.contest_with(rival, contest.since_ns)

    def _yield_silent(self, context: ClientContext, now_ns: int) -> None:
        """End a contest that timed out: yield, or check the client first if the rival has another IKE_SA."""
        contest = context.evidence.contest
        if contest is None:
            return
        context.evidence.end_contest_in_silence()
        if _has_one_ike_sa(context, contest.rival):
            self.give_up(context, contest.rival, now_ns=now_ns)
        else:
            self._queue_liveness_check(context, contest.rival)

    def _queue_liveness_check(self, context: ClientContext, rival: Rival) -> None:
        """Queue a liveness check of the client, sent once no takeover is running (rule J3)."""
        if rival.outranks(context.evidence.to_ask):
            context.evidence.to_ask = rival
        self._contexts.note_changed(context)

    def _end_contest(self, context: ClientContext) -> None:
        """End the contest, if there is one, and cancel its timeout."""
        context.evidence.contest = None
        self._deadlines.cancel(Due.CONTEST, context)


def _has_one_ike_sa(context: ClientContext, rival: Rival) -> bool:
    """True if the rival uses the same IKE_SA as this gateway, as far as is known.

    False if the rival has another connection, or if this gateway has since rekeyed the IKE_SA on which the
    client confirmed the rival's redirect. A stalled gateway can answer a rekey late, and a client that
    accepts that response can then exchange IKE messages with no other gateway. That also holds if
    the rival has answered the same rekey, and so has an IKE_SA with the same initiator SPI.
    """
    if rival.connection is not None and not rival.is_same:
        return False
    theirs = rival.last_confirmed.spis if rival.last_confirmed is not None else context.ike_sa.spis
    initiators = {each.spis.initiator for each in context.record.state.ike_sas}
    # mark: confirmed-updates-compared
    return theirs == context.ike_sa.spis or theirs.initiator not in initiators


def _is_undecided(context: ClientContext, rival: Rival) -> bool:
    """True if the client has already left a liveness check for this unproven rival unanswered."""
    known = context.evidence.undecided
    if known is None or known.connection is None or rival.connection is None or not rival.is_unproven:
        return False
    return (known.instance, known.connection.client) == (rival.instance, rival.connection.client)


def _has_recent_traffic(context: ClientContext, now_ns: int) -> bool:
    heard_ns = context.evidence.heard_ns
    return heard_ns is not None and now_ns - heard_ns <= RECENT_NS
