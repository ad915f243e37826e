"""Brings a client to the message ID of the IKE daemon's next request, wherever the client is.

A client accepts requests only in the order of their message IDs (RFC 7296 section 2.2). Redirects, other
gateways and a dead IKE daemon leave it behind or ahead. One repair covers all causes, without knowing them:

    fill    While the client has not answered the last used ID, send it requests with the IDs that the IKE
            daemon has passed. It accepts the one that it expects, then the next, until it has caught up.
    leap    A client that keeps sending to us, but answers nothing, is ahead. Make the IKE daemon skip IDs,
            so that the client is behind.

The requests are redirects to this gateway. Empty ones would let a stale owner use up the real owner's IDs
without taking the client. So a reclaim only has to skip some IDs. A switchover skips two for its target.

gossipsa uses an ID only after the IKE daemon has confirmed or reported a higher one, because charon deletes
the IKE_SA on a response with the ID of its own request. docs/internals/failover.md has the other reasons.
"""

from collections.abc import Iterable, Sequence

from gossipsa.core.failover.state.client_context import ClientContext, MessageIds
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.contact import RECENT_NS, WAKING_NS, may_contact
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.failover.state.rekeying import Need, Rekeying
from gossipsa.core.failover.state.states import AT_TARGET, State
from gossipsa.core.model.effects import ActivateClient
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.authenticity import is_authentic
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.registry import PayloadType
from gossipsa.ipsec.security_association import MESSAGE_ID_MAX

RESERVED = 2
"""Message IDs reserved for a switchover's target: one that we may just have used, and the next."""
LEFT_OUT_MAX = 8
"""Message IDs that the first leap skips. Each further one doubles the gap."""
_REACH = 128
"""How far behind or ahead a client is searched for."""
_NEAR, _BLOCK = 3, 32
"""Each round tries the nearest IDs below the estimate, and one block of the more distant ones."""
_ROUNDS_A_SECOND = 100
"""Limits the retransmissions when many clients are unreachable."""
_SECOND_NS = 1_000_000_000
_URGENT_NS, _PATIENT_NS = 5 * _SECOND_NS, 30 * _SECOND_NS
"""The wait before a leap, which aborts the IKE daemon's request: charon retransmits once, or three times."""
_LAST_SENT_NS = 95 * _SECOND_NS
"""By default, charon has then sent a request for the last time. It gives up 70 s later."""


class UsedMessageIds(FailoverComponent):
    """Runs the repair. An IKE_SA that only the running IKE daemon has ever used is left alone."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._second = self._rounds = 0
        self._rekeying = Rekeying(shared)
        self._deadlines.on(Due.UNTAKEN, self._retransmit)
        self._deadlines.on(Due.WOKEN, self._rekey_woken)
        self._deadlines.on(Due.UNHEARD, self._ask_unheard)
        self._deadlines.on(Due.CORRECTED, self._rekey_corrected)
        self._missed: dict[ClientId, tuple[MessageIds, int]] = {}
        """The clients whose skip a hung IKE daemon has missed, with the ID that it has really passed."""

    # Takeovers, switchovers, reclaims and restarts

    def taken_over(self, context: ClientContext, redirect: Redirect, *, now_ns: int) -> None:
        """Fill the IDs that a takeover has tried above the one that the client confirmed."""
        context.ike_window = None
        ids = context.watch_message_ids()
        ids.position, ids.is_certain = redirect.next_message_id, True
        if not redirect.next_message_id and (first := context.record.first_untaken) is not None:
            # The client is presumed, so its former owner's estimate remains.
            ids.position, ids.is_certain = first.message_id, False
        ids.passed, ids.redirect = ids.reported, redirect
        ids.first_answered = context.ike_sa.message_id_responder
        if context.in_takeover is not None and context.attempt.final is not None:
            ids.position = ids.reported
        ids.is_put_off = context.in_takeover is not None and context.attempt.is_in_crowd
        self.begin_again(context, now_ns=now_ns)

    def confirm(self, context: ClientContext, *, now_ns: int) -> None:
        """Open a gap unless there is a repair already, so that the client gets a request from gossipsa."""
        ids = context.watch_message_ids()
        if ids.is_in_sync:
            ids.want(ids.position + (1 if ids.is_certain else _NEAR))
            self.begin_again(context, now_ns=now_ns)
        elif ids.is_put_off:
            self.take_up(context, now_ns=now_ns)

    def confirm_presumed(self, context: ClientContext, *, now_ns: int) -> None:
        """Have a presumed client confirm this gateway. Its packets alone could be replays."""
        if context.record.presumed is not None and context.state is State.OURS:
            self.confirm(context, now_ns=now_ns)

    def take_up(self, context: ClientContext, *, now_ns: int) -> None:
        """Start a repair that was put off."""
        context.watch_message_ids().is_put_off = False
        self.begin_again(context, now_ns=now_ns)

    def suspend(self, context: ClientContext, *, now_ns: int) -> None:
        """Abort the IKE daemon's request before it times out. The end of the repair repeats the rekeys."""
        ids = context.watch_message_ids()
        ids.want(ids.end + 1)
        ids.owes_rekey = ids.is_waiting = ids.has_suspended = True
        self.begin_again(context, now_ns=now_ns)

    def search(self, context: ClientContext, expected: int, *, now_ns: int) -> None:
        """Look below the IKE daemon's unanswered request, from the last ID known to be right.

        That leaves the request alone, because the client's line may merely be losing it.
        """
        ids = context.watch_message_ids()
        if not ids.is_doubted:
            ids.is_doubted = True
            ids.position = min(ids.position, expected, max(0, ids.reported - 1))
            self.take_up(context, now_ns=now_ns)

    def reserve(self, context: ClientContext) -> None:
        """Skip IDs for a switchover's target, which finds them in the record's `first_untaken`."""
        ids = context.watch_message_ids()
        if ids.end < ids.position + RESERVED:
            ids.want(ids.end + RESERVED)
        self._skip(context, ids)
        self._replicate(context)

    def reclaim(
        self, context: ClientContext, *, first: int, count: int, was_redirected: bool, now_ns: int
    ) -> Redirect | None:
        """Skip `count` IDs, from `first` if that is higher, and fill with a redirect to this gateway."""
        ids = context.watch_message_ids()
        # Repeated reclaims of a sleeping client must not widen the gap without end.
        start = ids.end if ids.end < ids.position + LEFT_OUT_MAX else ids.position
        ids.want(min(max(first, start) + count, ids.position + _REACH))
        redirect = ids.redirect = self.stay_here(context, (), ids.redirect, was_redirected=was_redirected)
        ids.is_reclaim = True
        self.begin_again(context, now_ns=now_ns)
        return redirect

    def recover(self, context: ClientContext, *, now_ns: int) -> None:
        """Watch an adopted client, and reclaim it if the previous instance died during a move or a repair."""
        ids, first = context.watch_message_ids(), context.record.first_untaken
        if first is not None and first.spis == ids.spis and first.message_id < ids.reported:
            # The record may be ahead of the IKE daemon, so skip again once that has reported.
            # mark: untaken-requests-resent
            ids.position = ids.passed = first.message_id
            ids.want(ids.reported)
            if not context.owned.is_presumed:
                ids.redirect, ids.is_reclaim = self.stay_here(context, (), was_redirected=True), True
        elif context.record.awaits_keys and ids.position == ids.reported > ids.passed:
            # The rekey that the previous instance requested may still be unanswered.
            # mark: awaited-rekey-recovered
            ids.position -= 1
        self.review(context, now_ns=now_ns)

    def stay_here(
        self,
        context: ClientContext,
        message_ids: Sequence[int],
        earlier: Redirect | None = None,
        *,
        was_redirected: bool = False,
    ) -> Redirect | None:
        """Build a redirect to the client's current gateway address; None if it has no usable keys.

        Args:
            was_redirected: another gateway may have redirected the client.
        """
        record, local, addresses = context.record, context.ike_sa.local, self._advertised_addresses
        is_liveness_check = context.state is State.RECLAIMING and not was_redirected
        try:
            return Redirect(
                record.state,
                local=local,
                settings=self._settings,
                entropy=self._entropy,
                message_ids=message_ids,
                further_addresses=addresses.besides(local.address, record),
                is_at_local=True,
                is_service_address=addresses.is_service_address(local.address),
                may_have_left=was_redirected,
                earlier=earlier,
                paths=None if is_liveness_check else addresses.paths_from(local.address),
            )
        except CallerError as error:
            self._outbox.report("record-unusable", client=record.client, detail=str(error))
            return None

    # What the IKE daemon and the client report

    def repeat_missed(self, *, resumed: bool, now_ns: int) -> None:
        """Repeat the skips that a hung IKE daemon missed. A restarted one gets its IDs from the records."""
        missed, self._missed = self._missed, {}
        for client, (ids, passed) in missed.items():
            if (context := self._contexts.ours(client)) is not None and context.window is ids:
                if resumed:
                    ids.passed = min(ids.passed, passed)
                self.begin_again(context, now_ns=now_ns)

    def skipped(self, context: ClientContext, *, is_applied: bool, now_ns: int) -> None:
        """Handle the IKE daemon's answer to a skip. The next round repeats one that has failed."""
        ids = context.window
        if ids is None or ids.skipping is None:
            return
        message_id, ids.skipping, ids.declined_ns = ids.skipping, None, None
        if is_applied and ids.ignored is None and ids.heard == context.ike_sa.message_id_responder:
            ids.crossed = ids.heard
        if self._ike_daemon.is_hung and not is_applied:
            self._missed.setdefault(context.client, (ids, ids.passed))
        # A switchover must go on without the IKE daemon, so the record takes the skip in its place.
        if is_applied or self._ike_daemon.is_stopped:
            # mark: ike-daemon-told-of-skipped-ids
            ids.passed, ids.reported = max(ids.passed, message_id), max(ids.reported, message_id)
            state = context.record.state.with_message_ids(
                initiator=ids.reported, responder=context.ike_sa.message_id_responder
            )
            self._replicator.change(context.client, state)
            self.begin_again(context, now_ns=now_ns)
        else:
            self.review(context, now_ns=now_ns)

    def skip_declined(self, context: ClientContext, *, now_ns: int) -> bool:
        """Fill what the IKE daemon has passed, so that its IKE rekey can complete. True if it is overdue."""
        ids = context.window
        if ids is None or ids.skipping is None:
            return False
        ids.skipping, ids.declined_ns = None, ids.declined_ns or now_ns
        if self.review(context, now_ns=now_ns) and may_contact(context, self._isolation, now_ns=now_ns):
            self._fill(context, ids, _candidates(ids))
        # A silent client that fails the IKE daemon's own rekey loses its session, as at any gateway.
        awake_ns = ids.declined_ns - _PATIENT_NS * ids.has_leapt
        is_needed = ids.has_suspended or context.evidence.is_heard_since(awake_ns)
        return is_needed and now_ns - ids.declined_ns >= (_URGENT_NS if ids.has_leapt else _PATIENT_NS)

    def ike_received(self, context: ClientContext, header: Header, data: bytes, *, now_ns: int) -> bool:
        """Learn the client's position from a response. True if it confirms a reclaim late."""
        ids, position = context.window, header.message_id + 1
        if ids is None or not header.is_response:
            return False
        is_late = is_confirmed = False
        if ids.redirect is not None and ids.redirect.hear(data) and (answered := ids.redirect.answered):
            # Note each confirmation: the client may have followed another gateway between two of ours.
            self._replicator.note_confirmed(context.client, answered)
            is_confirmed = True
            is_late, ids.is_reclaim = ids.is_reclaim and context.state is not State.RECLAIMING, False
        is_searched = not ids.is_certain and not ids.is_in_sync
        # A fragment cannot be authenticated here, so it counts only for the IKE daemon's own request.
        is_fragment = header.next_payload == PayloadType.SKF and ids.passed < position == ids.reported
        is_news = position > ids.position - (_REACH if is_searched else 0)
        if is_news and (is_fragment or is_authentic(data, context.ike_sa)):
            if position > ids.position:
                ids.asked_ns = None
            ids.position, ids.is_certain, ids.since_ns = position, True, now_ns
            self._deadlines.cancel(Due.UNTAKEN, context)
            if ids.is_doubted and is_confirmed and not ids.has_suspended:
                # The client was behind. The IKE daemon may have sent its ignored request for the last time.
                # mark: ignored-request-aborted
                self.suspend(context, now_ns=now_ns)
            elif self.review(context, now_ns=now_ns) and position < ids.passed:
                # The client has dropped the next request if that overtook this one.
                self._fill(context, ids, (position,))
        return is_late

    # The repair

    def review(self, context: ClientContext, *, now_ns: int) -> bool:
        """Start or end the repair after a change. Returns True while it runs."""
        ids = context.window
        self._replicate(context)
        if ids is not None and ids.is_put_off:
            if _can_wait(context, ids):
                return False
            ids.is_put_off = False
        if ids is not None and not ids.is_in_sync:
            ids.asked_ns = ids.asked_ns or now_ns
            if not self._deadlines.has(Due.UNTAKEN, context):
                ids.since_ns, ids.rounds, ids.searches = now_ns, 0, 0
                self._deadlines.set(Due.UNTAKEN, context, now_ns + _SECOND_NS)
            return True
        self._deadlines.cancel(Due.UNTAKEN, context)
        if ids is not None:
            if ids.has_leapt or ids.owes_rekey:
                state = context.record.state
                if ids.is_waiting and not (context.installed.unusable or state.is_bare or state.lacks_keys):
                    self._deadlines.set(Due.WOKEN, context, now_ns + WAKING_NS)
                elif until_ns := self.repeat_rekeys(
                    context, (key.outbound_spi for key in context.record.keys), now_ns=now_ns
                ):
                    self._deadlines.set(Due.WOKEN, context, until_ns)
            if not context.owned.is_presumed:
                # A client that echoes no cookie confirms only with its second response to one redirect.
                ids.redirect = None
            ids.is_reclaim = ids.has_leapt = ids.is_waiting = ids.owes_rekey = ids.has_suspended = False
            ids.has_unknown_spi, ids.is_doubted, ids.asked_ns = False, False, None
        return False

    def begin_again(self, context: ClientContext, *, now_ns: int) -> None:
        """Send at once and restart the retransmissions, because there are new IDs or a new address."""
        self._deadlines.cancel(Due.UNTAKEN, context)
        if self.review(context, now_ns=now_ns):
            self.send(context, now_ns)

    def send(self, context: ClientContext, now_ns: int) -> None:
        """Run one round, and schedule the next. A silent client is retried unless it is presumed."""
        ids = context.window
        if ids is None or ids.is_in_sync or ids.is_put_off:
            return
        if not may_contact(context, self._isolation, now_ns=now_ns):
            ids.since_ns = now_ns
            self._deadlines.set(Due.UNTAKEN, context, now_ns + _SECOND_NS)
            return
        self._skip(context, ids)
        if ids.skipping is None and self._fill(context, ids, _candidates(ids)) and ids.rounds:
            ids.searches += 1
        if context.owned.is_presumed and not ids.has_unknown_spi and self._has_only_path_tests(context, ids):
            # The client owes no response. A leap would have it rekeyed in the moment in which it wakes up.
            ids.since_ns = now_ns
        waits_ns = self._settings.redirect_retransmit_ns
        wait_ns = waits_ns[ids.rounds] if ids.rounds < len(waits_ns) else self._settings.hold_retry_ns
        ids.rounds += 1
        ids.is_waiting |= wait_ns > RECENT_NS
        is_needed = (
            context.is_asked
            or context.installed.unusable
            or context.evidence.is_heard_since(now_ns - wait_ns)
        )
        if context.owned.is_presumed and ids.rounds > len(waits_ns) and not is_needed:
            # The client's next packet, or the IKE daemon's next request, starts new rounds.
            self._deadlines.cancel(Due.UNTAKEN, context)
            return
        self._deadlines.set(Due.UNTAKEN, context, now_ns + wait_ns)

    def leap(self, context: ClientContext, *, now_ns: int) -> None:
        """Skip further IDs if the client, which is known to use this gateway, is overdue with a response."""
        ids = context.window
        if ids is None or ids.is_in_sync or context.is_contested or ids.passed < ids.wanted:
            return
        is_urgent = (
            context.record.awaits_keys or context.installed.unusable or context.has_question or ids.is_reclaim
        )
        is_urgent = is_urgent or context.owned.is_presumed
        most_ns = 2 * (self._rekeying.rescue_step_ns(context) or _LAST_SENT_NS)
        last_sent_ns = (ids.asked_ns or 0) + min(_LAST_SENT_NS, most_ns)
        if not is_urgent and _only_daemon_asks(ids) and now_ns < last_sent_ns:
            return
        wait_ns = _URGENT_NS if is_urgent or ids.has_leapt else _PATIENT_NS
        is_overdue = now_ns - ids.since_ns >= min(wait_ns, most_ns)
        # Waking restarts that wait, which is of no use once the only request will not be sent again.
        is_overdue |= _only_daemon_asks(ids) and not ids.is_doubted and now_ns >= last_sent_ns
        gap = max(0, ids.end - ids.position)
        if is_overdue and gap < _REACH and context.state in (State.OURS, State.RECLAIMING):
            # mark: leap
            ids.want(ids.position + min(gap + max(gap, LEFT_OUT_MAX), _REACH))
            ids.has_leapt = True
            self._skip(context, ids)

    def repeat_rekeys(
        self, context: ClientContext, outbound_spis: Iterable[int], *, now_ns: int
    ) -> int | None:
        """Wake the IKE daemon. Given a message ID, it postpones its requests until it gets another one.

        Returns when to try again, if the rekeys have to wait.
        """
        state, wait = context.record.state, None
        if state.is_bare or state.lacks_keys:
            # The client was adopted without a record, and the postponed rekeys reveal its CHILD_SAs.
            # mark: postponed-rekey-repeated
            wait = self._rekeying.unknown_children(context, now_ns=now_ns)
        if spis := tuple(outbound_spis):
            wait = self._rekeying.children(context, spis, Need.EXTRA, now_ns=now_ns)
        return None if wait is None else wait.until_ns

    def rekey_after_request(self, context: ClientContext, *, now_ns: int) -> None:
        """Repeat the rekeys that a corrected message ID has postponed, once the client has its response."""
        spis = () if context.evidence.keeps_keys else self._replicator.keys_to_replace(context.record)
        if until_ns := self.repeat_rekeys(context, spis, now_ns=now_ns):
            self._deadlines.set(Due.CORRECTED, context, until_ns)

    def _rekey_corrected(self, context: ClientContext, now_ns: int) -> None:
        if context.is_ours:
            self.rekey_after_request(context, now_ns=now_ns)

    def _ask_unheard(self, context: ClientContext, now_ns: int) -> None:
        if context.state is State.OURS:
            self.confirm(context, now_ns=now_ns)

    def _rekey_woken(self, context: ClientContext, now_ns: int) -> None:
        if context.is_ours:
            context.watch_message_ids().owes_rekey = True
            self.review(context, now_ns=now_ns)

    def _retransmit(self, context: ClientContext, now_ns: int) -> None:
        if (ids := context.window) is None:
            return
        second = now_ns // _SECOND_NS
        self._second, self._rounds = second, self._rounds + 1 if second == self._second else 1
        if self._rounds > _ROUNDS_A_SECOND and context.state is not State.RECLAIMING:
            self._deadlines.set(Due.UNTAKEN, context, now_ns + self._rounds * _SECOND_NS // _ROUNDS_A_SECOND)
            return
        # A silent client may be dead, or a rival's. A reclaim or an unknown SPI justifies one leap.
        has_cause = (ids.is_reclaim or ids.has_unknown_spi) and not ids.has_leapt
        if has_cause or context.evidence.is_heard_since(now_ns - RECENT_NS):
            self.leap(context, now_ns=now_ns)
        self.send(context, now_ns)

    def _skip(self, context: ClientContext, ids: MessageIds) -> None:
        if ids.skipping is not None or ids.wanted <= ids.passed:
            return
        # Above `reported`, which the IKE daemon may be using right now.
        ids.skipping = min(max(ids.wanted, ids.reported + 1), MESSAGE_ID_MAX)
        record, responder = context.record, context.ike_sa.message_id_responder
        self._outbox.do(
            ActivateClient(
                client=record.client,
                epoch=record.epoch,
                state=record.state.with_message_ids(initiator=ids.skipping, responder=responder),
                message_id_initiator=ids.skipping,
                stays_blocked=bool(context.installed.unusable),
                route_offset=record.route_offset,
            )
        )

    def _fill(self, context: ClientContext, ids: MessageIds, message_ids: Sequence[int]) -> bool:
        """Return True if the requests were sent, and not path probes in their place."""
        # A target or a rival may need the IDs.
        if not message_ids or context.state in AT_TARGET or (context.is_contested and not ids.is_reclaim):
            return False
        if context.client in self._missed:
            # The IKE daemon would read the responses when it resumes, before it has skipped their IDs.
            return False
        if ids.redirect is None:
            # mark: lost-requests-filled
            ids.redirect = self.stay_here(context, ())
            self._replicate(context)
        if (redirect := ids.redirect) is not None:
            # mark: reclaim-follows-client
            redirect.remote = context.remote
            # mark: reclaim-sends-path-probes
            tests = None if self._needs_no_path_test(context) else redirect.path_tests()
            for effect in redirect.as_effects(map(redirect.request, message_ids) if tests is None else tests):
                self._outbox.do(effect)
            return tests is None
        return False

    def _has_only_path_tests(self, context: ClientContext, ids: MessageIds) -> bool:
        if ids.redirect is None or ids.redirect.has_path:
            return False
        return not (ids.is_reclaim or context.is_asked or self._needs_no_path_test(context))

    def _needs_no_path_test(self, context: ClientContext) -> bool:
        """True if waiting for the client's packet would cost its session, traffic or protection.

        Another client's packet is not enough: a LAN may have a second router that has missed the move.
        """
        is_urgent = context.is_asked or bool(context.installed.unusable) or context.record.state.lacks_keys
        return is_urgent and self._advertised_addresses.may_serve_unheard(context.ike_sa.local.address)

    def _replicate(self, context: ClientContext) -> None:
        """Tell the standbys and the next instance where to start their search."""
        ids, first = context.window, None
        if ids is not None and (ids.has_gap or (ids.redirect and not ids.is_certain and not ids.is_in_sync)):
            first = SentRequest(spis=ids.spis, message_id=ids.position)
        self._replicator.note_untaken(context.client, first)


def _only_daemon_asks(ids: MessageIds) -> bool:
    """True if nothing but the IKE daemon's unanswered request suggests that the client is ahead."""
    has_signs = ids.has_unknown_spi or ids.has_leapt or ids.wanted > ids.position
    return not has_signs and (ids.is_doubted or (ids.is_certain and not ids.has_gap))


def _can_wait(context: ClientContext, ids: MessageIds) -> bool:
    """True if nothing depends on the answer of a client that has not been contacted yet."""
    if context.is_asked:
        # The client ignores the IKE daemon's request until the gap is filled.
        return False
    if ids.is_reclaim or ids.wanted > ids.passed:
        # A reclaim, a switchover or an urgent rekey is waiting for the repair.
        return False
    # A client that has rekeyed by itself is no longer presumed, so nothing would ask it later.
    return context.owned.is_presumed


def _candidates(ids: MessageIds) -> list[int]:
    """The IDs to send in this round, in the order in which the client would accept them."""
    tried = set(range(ids.position - (0 if ids.is_certain else _NEAR), ids.position + _REACH))
    blocks = range(ids.position, max(0, ids.position - _REACH), -_BLOCK)
    if blocks and ids.rounds and not ids.is_certain:
        end = blocks[ids.searches % len(blocks)]
        tried.update(range(end - _BLOCK, end))
    return sorted(each for each in tried if 0 <= each < ids.passed)
