"""Handles a takeover that does not succeed: yields to a rival, removes the SAs, retries, and gives up.

An unanswered takeover runs `_remove`, then `_hold`, then `retry_or_give_up`. The client is retried until
`hold_ns` has passed, or a plain gateway would have given it up. The copy is then dropped.
"""

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.installing import Installs
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.failover.takeover.serving import Reason, why_not_serve
from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Step
from gossipsa.core.failover.takeover.sleepers import Sleepers
from gossipsa.core.model.failover_messages import OfferOutcome
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import DropRecords, RecordVersion

_REFUSED_NS = 500_000_000
"""Delay before the first retry for a client of a service address whose installation failed, and
between the claims of a client that is waiting for this gateway."""


class TakeoverRetries(FailoverComponent):
    """The actions of the states `yielded`, `removing` and `held`."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        priority: TakeoverPriority,
        installs: Installs,
        lifetimes: Lifetimes,
    ) -> None:
        super().__init__(shared)
        self._priority = priority
        self._installs = installs
        self._sleepers = Sleepers(shared)
        self._lifetimes = lifetimes

        self._contexts.when_entered(State.YIELDED, self._yield)
        self._contexts.when_waited(State.YIELDED, self._yield_timed_out)
        self._contexts.when_entered(State.REMOVING, self._remove)
        self._contexts.when_entered(State.REMOVING, self._disown_and_remove, since=(State.ACTIVATING,))
        self._contexts.when_entered(State.HELD, self._hold)
        self._contexts.when_waited(State.HELD, self._hold_timed_out)

    def _yield(self, context: ClientContext, now_ns: int) -> None:
        """Enter `yielded`: wait for the other replica, and retry if it reports no outcome."""
        assert context.attempt.yielded_to is not None
        self._priority.claimed(context.attempt.owner, by=context.attempt.yielded_to, now_ns=now_ns)
        # A client that awaits a response from here may refuse the rival, and gives up within seconds.
        wait_ns = self._settings.hold_retry_ns if context.attempt.updated_at is None else _REFUSED_NS
        self._contexts.wait(context, until_ns=now_ns + wait_ns)

    def _yield_timed_out(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `yielded`: retry, unless the rival is still working through very many clients."""
        if self._priority.is_progressing(context.attempt.owner, now_ns=now_ns):
            self._contexts.wait(context, until_ns=now_ns + self._settings.hold_retry_ns)
        else:
            self.retry(context, now_ns)

    def _disown_and_remove(self, context: ClientContext, now_ns: int) -> None:
        """Enter `removing` from `activating`: the client answered, but another gateway owns it after all."""
        if context.is_ours:
            self._contexts.disown(context)
        self._remove(context, now_ns)

    def _remove(self, context: ClientContext, now_ns: int) -> None:
        """Enter `removing`: report why, and delete whatever the takeover has installed."""
        attempt, provisional = context.attempt, context.installed.provisional
        if context.cause in (Event.UNANSWERED, Event.FAILED) and not self._sleepers.is_asleep(context):
            self._outbox.report("client-silent", client=context.client, gateway=attempt.owner)
        elif context.cause is Event.REFUSED:
            refusal = _refusal_of(attempt)
            self._outbox.report(
                "client-refused", client=context.client, gateway=attempt.owner, detail=refusal
            )
        if provisional is None:
            self._contexts.fire(context, Event.REMOVED, now_ns=now_ns)
        else:
            self._installs.uninstall(context)

    def _hold(self, context: ClientContext, now_ns: int) -> None:
        """Enter `held`: schedule a retry, and end the claim so that the next replica can try.

        A takeover that is superseded, or a switchover whose owner is still live, is abandoned instead.
        """
        attempt, record = context.attempt, self._store.get(context.client)
        is_served = attempt.consented and self._peers.is_live(attempt.owner)
        attempt.consented = False
        if is_served or attempt.over or record is None:
            if is_served:
                self._notices.report_redirect(context, attempt.owner, OfferOutcome.GAVE_UP)
            self._contexts.fire(context, Event.ABANDONED, now_ns=now_ns)
            if record is not None and (is_served or self._peers.is_alive(record.owner)):
                # A restarted owner did not get this record if the client was installed here when it asked.
                self._notices.remind_restarted_owner(record)
            return
        if attempt.may_have_ended and context.cause is Event.REMOVED and not attempt.failure:
            for replica in record.replicas:
                self._outbox.send(replica.gateway, DropRecords(versions=(RecordVersion.of(record),)))
            self._give_up(context, now_ns)
            return
        attempt.has_failed = True
        hold_ns = self._hold_ns(context)
        held_until_ns = attempt.hold(until_ns=now_ns + hold_ns)
        if not attempt.failure and self._is_abandoned(context, now_ns):
            self._end_claim(context, record)
            self._give_up(context, now_ns)
            return
        wait_ns = self._settings.hold_retry_ns
        # mark: refused-address-client-retried
        if attempt.failure and attempt.with_address:
            # Only the address's holder can serve the client, and the failure may be brief. Retry soon, with
            # exponential backoff.
            held_ns = now_ns - (held_until_ns - hold_ns)
            wait_ns = min(wait_ns, max(held_ns, _REFUSED_NS))
        # mark: outdated-redirect-retried
        if context.cause is Event.REMOVED and self.is_outdated(context):
            wait_ns = 0
        is_unanswered = context.cause is Event.REMOVED and not attempt.failure
        if is_unanswered and attempt.with_address is None:
            # Only the next redirect finds a client that wakes up, so count from the last transmission.
            wait_ns -= min(self._settings.redirect_retransmit_ns[-1], wait_ns // 2)
        if is_unanswered and attempt.redirect and attempt.redirect.await_path():
            # The path opened while the SAs were being removed.
            wait_ns = 0
        if attempt.is_release_unused:
            attempt.is_release_unused, wait_ns = False, 0
        self._contexts.wait(context, until_ns=min(now_ns + wait_ns, held_until_ns))
        self._contexts.listen(context, record.state.ike_sa.spis)
        if context.cause is Event.UNFIT:
            # No claim was sent, and dead_gateways.py has reported all such clients in one event.
            return
        self._end_claim(context, record)
        if not self.leave_to_owner(context, now_ns) and not self._sleepers.is_asleep(context):
            detail = attempt.failure or _refusal_of(attempt)
            self._outbox.report("client-held", client=context.client, gateway=attempt.owner, detail=detail)

    def _end_claim(self, context: ClientContext, record: ClientRecord) -> None:
        """Let the next replica try. It would otherwise wait for this takeover's outcome."""
        attempt = context.attempt
        others = dict.fromkeys(replica.gateway for replica in (*record.replicas, *attempt.entrusted))
        for name in self._peers.live() if attempt.is_from_ticket else others:
            if name != self._me.gateway and self._peers.is_live(name):
                self._notices.end_claim(name, context.client, attempt.ended_claim)

    def is_outdated(self, context: ClientContext) -> bool:
        """True if the stored copy shows that the takeover uses an old IKE_SA, or the wrong encapsulation.

        An owner behind a partition replicates a rekey or an address update only when the partition ends.
        """
        return context.attempt.is_outdated_by(self._store.peek(context.client))

    def retry(self, context: ClientContext, now_ns: int) -> None:
        """Start a held or yielded client's takeover again, unless its owner is alive."""
        context.attempt.failure = ""
        if not self.leave_to_owner(context, now_ns):
            self._contexts.fire(context, Event.RETRY_DUE, now_ns=now_ns)

    def _hold_timed_out(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `held`. An unheard client only gets a path test: each retry would use up an epoch."""
        attempt, redirect = context.attempt, context.attempt.redirect
        until_ns = min(now_ns + self._settings.hold_retry_ns, attempt.held_until_ns or 0)
        is_waiting = self._why_not_retry(context, now_ns) is Reason.ASLEEP
        if is_waiting and self._is_abandoned(context, now_ns):
            self._give_up(context, now_ns)
        elif redirect and is_waiting and now_ns < until_ns and (tests := redirect.path_tests()) is not None:
            # mark: sleeper-tested
            for effect in redirect.as_effects(tests):
                self._outbox.do(effect)
            self._contexts.wait(context, until_ns=until_ns)
        else:
            self.retry_or_give_up(context, now_ns)

    def _is_abandoned(self, context: ClientContext, now_ns: int) -> bool:
        """True for a silent client whose keys are long overdue."""
        record = self._store.get(context.client)
        if record is None or (due_ns := self._lifetimes.abandoned_ns(record)) is None:
            return False
        return now_ns >= due_ns and self._why_not_retry(context, now_ns) is not Reason.OWNER_ALIVE

    def _why_not_retry(self, context: ClientContext, now_ns: int) -> Reason | None:
        return why_not_serve(ClientFacts(self._shared, context, Step.QUEUE, now_ns))

    def _hold_ns(self, context: ClientContext) -> int:
        copy = self._store.peek(context.client)
        return self._settings.hold_ns if copy is None else self._sleepers.hold_ns(copy.address)

    def retry_or_give_up(self, context: ClientContext, now_ns: int) -> None:
        """Retry a held client, or drop the copy once `hold_ns` has passed."""
        attempt = context.attempt
        if attempt.held_until_ns is None or now_ns < attempt.held_until_ns:
            self.retry(context, now_ns)
        else:
            self._give_up(context, now_ns)

    def await_address(self, context: ClientContext, now_ns: int) -> None:
        """Keep a client waiting until its service address comes here, for at most `hold_ns`."""
        until_ns = context.attempt.hold(until_ns=now_ns + self._hold_ns(context))
        # The holder needs its own attempt first, and may have to get the record from here.
        has_waited = now_ns >= until_ns - self._hold_ns(context) + self._settings.hold_retry_ns
        if now_ns >= until_ns or (has_waited and self._is_abandoned(context, now_ns)):
            self._give_up(context, now_ns)
        elif not self.leave_to_owner(context, now_ns):
            self._contexts.wait(context, until_ns=min(until_ns, now_ns + self._settings.hold_retry_ns))

    def _give_up(self, context: ClientContext, now_ns: int) -> None:
        self._outbox.report("client-given-up", client=context.client, gateway=context.attempt.owner)
        copy = self._store.peek(context.client)
        if copy is not None:
            self._store.drop(context.client, copy.epoch)
        self._contexts.fire(context, Event.ABANDONED, now_ns=now_ns)

    def leave_to_owner(self, context: ClientContext, now_ns: int) -> bool:
        """Return True if the owner is alive after all, and has not released the client.

        The takeover then ends. If the owner has restarted, it gets the record instead, and the takeover waits
        for it to adopt or release the client.
        """
        record = self._store.get(context.client)
        if record is None or self._why_not_retry(context, now_ns) is not Reason.OWNER_ALIVE:
            return False
        # mark: restarted-owner-reminded
        if self._notices.remind_restarted_owner(record):
            self._contexts.wait(context, until_ns=now_ns + self._settings.hold_retry_ns)
        else:
            self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)
        return True


def _refusal_of(attempt: TakeoverAttempt) -> str:
    """Return why the client refused the redirect, or an empty string if it did not."""
    return attempt.redirect.refusal or "" if attempt.redirect is not None else ""
