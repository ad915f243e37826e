"""Keeps gossipsa's own requests from ending the session of a client that sleeps.

The IKE daemon deletes a client that leaves one of its requests unanswered. So a presumed client is not
rekeyed until it has answered a request of gossipsa, which never times out. Any client may fall asleep just
before its rekey. That rekey is then suspended, and repeated when the client is back. A rekey that
replaces one of the IKE daemon's own timers is never suspended (lifetimes.py). Nor is any request once
such a timer is due, because a plain gateway would give the client up too.

The times here suit charon's default retransmissions. With shorter ones, `_rescue_early` acts instead.
"""

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.state.client_context import ClientContext, MessageIds
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.contact import RECENT_NS
from gossipsa.core.failover.state.isolation import REJOINING_NS
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import Rekeying
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.reinstallations import Reinstallations
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import EspSample
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.authenticity import is_recent_request
from gossipsa.ikev2.header import Header

_UNANSWERED_NS = 12_000_000_000
"""By default charon has then sent its request three times, and gives up after 165 s."""
_FIRST_WAIT_NS = 5_000_000_000
"""No pause between charon's transmissions exceeds the request's age by more than 4 s. One more is for the
response."""
_LAST_SENT_NS = 95_000_000_000
"""By default charon has then sent a request for the last time."""
_IDLE_NS = 3_000_000_000
"""The IKE daemon's adapter has by then rekeyed the unknown CHILD_SAs of a client that sends."""
_ASK_AGAIN_NS = 60_000_000_000
_UPDATED_NS = 3_000_000_000
"""A client that wakes up on another network has by then told the IKE daemon."""
_ROAMED = "the IKE daemon has missed the client's new address"


class QuietClients(FailoverComponent):
    """Acts when an owned client falls silent or wakes up."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        repair: UsedMessageIds,
        rekeys: PacedRekeys,
        reinstallations: Reinstallations,
        lifetimes: Lifetimes,
    ) -> None:
        super().__init__(shared)
        self._repair = repair
        self._rekeys = rekeys
        self._reinstallations = reinstallations
        self._lifetimes = lifetimes
        self._rekeying = Rekeying(shared)
        self._alone_ns: int | None = None
        self._deadlines.on(Due.ROAMED, self._follow)
        self._deadlines.on(Due.OWN_REKEY, self._suspend_rekey)
        self._deadlines.on(Due.UNKNOWN_KEYS, self._ask_for_keys)

    def heard(self, context: ClientContext, now_ns: int) -> None:
        """Continue what has waited for a client's authentic packet."""
        ids, before_ns = context.window, context.evidence.heard_before_ns
        if ids is not None and now_ns - before_ns > RECENT_NS:
            if (
                asked_ns := self._shared.exchanges.asked_ns(ids.spis)
            ) is not None and before_ns < asked_ns + RECENT_NS:
                pause_ns = _FIRST_WAIT_NS + now_ns - asked_ns
                ids.repeated_ns = min(now_ns + pause_ns, asked_ns + _LAST_SENT_NS)
            if ids.is_waiting:
                self._repair.begin_again(context, now_ns=now_ns)
        self._repair.confirm_presumed(context, now_ns=now_ns)

    def hear_request(self, context: ClientContext, header: Header, data: bytes) -> None:
        """Let a new request confirm a presumed client that has no message ID to catch up on.

        Asking that client would take a skip, which erases the response that it may still need.
        """
        ids = context.window
        if not context.owned.is_presumed or ids is None or not ids.is_in_sync or context.is_contested:
            return
        if header.message_id >= ids.first_answered and is_recent_request(header, data, context.ike_sa):
            ids.is_put_off = False
            self._replicator.presume(context.client, is_presumed=False)

    def unknown_spi_seen(self, context: ClientContext, now_ns: int) -> None:
        """Act once on a sign that a presumed client has rekeyed with its former owner, and so is ahead."""
        ids = context.watch_message_ids()
        if not ids.has_unknown_spi and context.state is State.OURS:
            self._repair.confirm_presumed(context, now_ns=now_ns)
            ids.has_unknown_spi = True
            self._repair.begin_again(context, now_ns=now_ns)

    def ask_at(self, context: ClientContext, sample: EspSample, now_ns: int) -> None:
        """Have a presumed client confirm this gateway from where its dropped packets come."""
        source = (
            sample.source if sample.is_in_udp else Endpoint(sample.source.address, context.ike_sa.local.port)
        )
        if source != context.remote or not self._deadlines.has(Due.UNTAKEN, context):
            context.note_heard_at(source)
            self._repair.confirm_presumed(context, now_ns=now_ns)
            self._repair.begin_again(context, now_ns=now_ns)

    def confirmed(self, context: ClientContext, now_ns: int) -> None:
        """Rekey a client that has ended its presumption. It goes first, because it may soon sleep again."""
        self._outbox.report("client-confirmed", client=context.client)
        if _is_elsewhere(context):
            self._deadlines.set(Due.ROAMED, context, now_ns + _UPDATED_NS)
        else:
            self._follow(context, now_ns)

    def answered(self, context: ClientContext, now_ns: int) -> None:
        """Handle a confirmed redirect. strongSwan omits its update if one overtakes its path probe."""
        if _is_elsewhere(context):
            self._deadlines.set(Due.ROAMED, context, now_ns + _UPDATED_NS)

    def found_ahead(self, context: ClientContext, now_ns: int) -> None:
        """Handle a request whose predecessor another gateway has answered. That may have been an update."""
        taken, address = context.evidence.taken, context.ike_sa.local.address
        # A missing former owner may still send its record, which has the encapsulation too (late_rekeys.py).
        may_hear = taken is not None and not self._peers.is_alive(taken.owner)
        if _is_elsewhere(context) and self._advertised_addresses.is_address_here(address) and not may_hear:
            self._deadlines.set(Due.ROAMED, context, now_ns + _UPDATED_NS)

    def _follow(self, context: ClientContext, now_ns: int) -> None:
        """Rekey a confirmed client, or reinstall it if the IKE daemon has got no address update."""
        if not context.is_ours:
            return
        is_here = self._advertised_addresses.is_ours(context.ike_sa.local.address)
        if not _is_elsewhere(context) or not is_here:
            self._rekeys.replace_keys(context, now_ns=now_ns)
            self._rekeys.hurry(context.client, now_ns=now_ns)
        elif self._awaits_answer(context) or not self._reinstall(context, _ROAMED, now_ns):
            self._deadlines.set(Due.ROAMED, context, now_ns + _UPDATED_NS)

    def _awaits_answer(self, context: ClientContext) -> bool:
        """The IKE daemon follows a roaming client by itself, once it can answer it."""
        is_kept = context.evidence.asked_ns is not None and self._contexts.is_lacking(context.client)
        return context.has_question or is_kept

    def abort_ike_rekey(self, context: ClientContext, now_ns: int) -> None:
        """Save a session whose IKE rekey gets no answer. Only an import takes an IKE_SA out of that state.

        A client that has slept through the rekey first gets its retransmission, if one is still to come.
        """
        ids, installed = context.watch_message_ids(), context.installed
        is_urgent = ids.has_suspended or ids.has_unknown_spi or context.has_question
        if now_ns < ids.repeated_ns and not is_urgent and installed.unusable <= installed.expired:
            return
        self._reinstall(context, "the client has not answered a rekey of its IKE_SA", now_ns)

    def _reinstall(self, context: ClientContext, why: str, now_ns: int) -> bool:
        """Return False if the client cannot be reinstalled now."""
        cause = Report("client-ahead", client=context.client, detail=f"{why}, and is being reinstalled")
        return self._reinstallations.reinstall(context, context.record.state, now_ns, cause=cause)

    def rekey_requested(self, context: ClientContext, now_ns: int) -> None:
        """Watch a rekey that gossipsa is requesting now."""
        context.watch_message_ids().rekey_asked_ns = now_ns
        self._watch_rekey(context, now_ns)

    def watch_retries(self, context: ClientContext, now_ns: int) -> None:
        """Watch a request while a key outlives its rekey, because the IKE daemon repeats a refused one.

        The request may also be DPD, which must not be put off more than once.
        """
        asked = context.installed.rekeys_asked
        if asked and any(key.outbound_spi in asked for key in context.record.keys):
            ids = context.watch_message_ids()
            if context.is_asked and not ids.has_suspended:
                self._watch_rekey(context, now_ns)

    def _watch_rekey(self, context: ClientContext, now_ns: int) -> None:
        if not self._deadlines.has(Due.OWN_REKEY, context):
            wait_ns = self._rekeying.rescue_step_ns(context) or _UNANSWERED_NS
            self._deadlines.set(Due.OWN_REKEY, context, now_ns + wait_ns)

    def lacks_keys(self, context: ClientContext, now_ns: int, before: ClientRecord | None = None) -> None:
        """Handle the IKE daemon's report of a client that has a CHILD_SA with unknown keys."""
        ids = context.watch_message_ids()
        if not self._deadlines.has(Due.UNKNOWN_KEYS, context):
            self._deadlines.set(Due.UNKNOWN_KEYS, context, now_ns + _IDLE_NS)
        if context.is_asked:
            # The request is the adapter's rekey, or else DPD, which must not be put off more than once.
            if not ids.has_suspended:
                self._watch_rekey(context, now_ns)
            # Starting again at each of the client's own requests would put a leap off for good.
            is_new = before is None or before.state.ike_sa.message_id_initiator != ids.reported
            if context.is_asleep and is_new:
                self._repair.begin_again(context, now_ns=now_ns)

    def _ask_for_keys(self, context: ClientContext, now_ns: int) -> None:
        """Send an idle client a request that never times out. Its answer starts the rekey."""
        if not context.is_ours or not context.record.state.lacks_keys:
            return
        if not self._peers.live():
            # The keys are of no use yet, and the request could take the client from another gateway.
            # mark: keys-not-asked-alone
            self._alone_ns = now_ns
        was_alone = self._alone_ns is not None and now_ns - self._alone_ns < REJOINING_NS
        # An unanswered request is suspended, which leads to the same repair.
        is_busy = context.state is not State.OURS or context.is_asked or was_alone
        self._deadlines.set(Due.UNKNOWN_KEYS, context, now_ns + (_IDLE_NS if is_busy else _ASK_AGAIN_NS))
        if not is_busy:
            context.watch_message_ids().owes_rekey = True
            self._repair.confirm(context, now_ns=now_ns)

    def _suspend_rekey(self, context: ClientContext, now_ns: int) -> None:
        if not context.is_ours or (ids := context.window) is None or self._lifetimes.is_waiting_for(context):
            return
        if step_ns := self._rekeying.rescue_step_ns(context):
            self._rescue_early(context, ids, step_ns, now_ns)
            return
        is_overdue = now_ns - ids.since_ns >= _UNANSWERED_NS // 2
        is_silent = is_overdue and not context.evidence.is_heard_since(now_ns - RECENT_NS)
        if context.is_asked and is_silent and not self._lifetimes.is_due(context, now_ns):
            # mark: rekey-suspended
            self._repair.suspend(context, now_ns=now_ns)
        elif context.is_asked:
            self._watch_rekey(context, now_ns)

    def _rescue_early(self, context: ClientContext, ids: MessageIds, step_ns: int, now_ns: int) -> None:
        """Suspend a rekey after one step, even if the client was heard. Abort an IKE_SA's after another."""
        if context.is_asked and not self._lifetimes.is_due(context, now_ns):
            if ids.has_suspended and ids.declined_ns is not None:
                self.abort_ike_rekey(context, now_ns)
            elif ids.asked_ns is not None and now_ns - ids.asked_ns >= step_ns // 2:
                self._repair.suspend(context, now_ns=now_ns)
        # A busy IKE daemon may not have sent the request yet.
        if context.is_ours and (context.is_asked or now_ns < ids.rekey_asked_ns + _UNANSWERED_NS):
            self._watch_rekey(context, now_ns)


def _is_elsewhere(context: ClientContext) -> bool:
    return context.remote.address != context.ike_sa.remote.address
