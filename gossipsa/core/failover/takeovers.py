"""The actions of the takeover states: what happens when a client enters a state or times out in it.

`states.ACTIONS` maps the states to the methods here. A successful takeover runs `begin`, `take_turn`,
`Claims._claim`, `_enqueue`, `_install`, `_redirect`, `_commit` and `_serve`. An unanswered one continues from
`_redirect` with `_remove` and `_hold`, and is retried.

The client's authenticated response is the commit point. Until then the record remains a copy of the former
owner's, and this gateway sends the client no ESP (rule R7). The exception is in forwarding.py.

At most `installs_at_once_max` clients have a slot at a time. A client holds its slot from `installing` until
it answers, or until it has been silent for so long that it would delay the others.
"""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.core.failover.client_context import Attempt, ClientContext
from gossipsa.core.failover.forwarding import EarlyForwarding
from gossipsa.core.failover.installing import Installs
from gossipsa.core.failover.late_rekeys import LateRekeys
from gossipsa.core.failover.numbers import TakerNumbers
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.pinholes import NatPinholes
from gossipsa.core.failover.priority import FORMER_OWNER_WAIT_NS, InstallQueue, TakeoverPriority
from gossipsa.core.failover.redirect import SendRedirect
from gossipsa.core.failover.states import AWAITING_CLIENT, INSTALLED, Event, State
from gossipsa.core.model.effects import RestoreClient
from gossipsa.core.model.failover_messages import OfferOutcome
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy, RecordVersion
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import IkeSpis

_BEGUN_AT_ONCE = 16
"""Clients claimed or installed in one run, about 5 ms of work, so that other work is not delayed."""
_CLAIMS_PER_SLOT = 2
"""Clients claimed ahead for each slot. This keeps the queue filled while further claims are in flight.
Claiming all clients at once would make the first wait for the claims of the last."""
_SENDINGS_WITH_SLOT = 3
"""A client that has not answered this many transmissions of its redirect loses its slot."""
_SLOTS_PER_SCOUT = 8
"""Scouts are contacted while other clients wait to be installed, to learn whether packets arrive here."""
_REFUSED_NS = 500_000_000
"""Delay before the first retry for a client of a service address whose installation failed."""
_PROBED_NS = 1_000_000_000
"""Liveness probes have normally decided within this time whether a dead gateway's IKE daemon is running."""
_ANSWERED_WITHIN_NS = 500_000_000
"""Slower responses are not used as timing samples: the client probably missed the first transmission."""


class Takeovers(FailoverComponent):
    """Takes clients from a stored copy to service, a limited number at a time."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        turns: TakeoverPriority,
        numbers: TakerNumbers,
        calls_client_of: Callable[[GatewayInstance], None],
        open_doors: NatPinholes,
        is_vetoed: Callable[[GatewayName], bool] = lambda _: False,
    ) -> None:
        super().__init__(shared)
        self._priority = turns
        self._numbers = numbers
        self._before_redirect = calls_client_of
        self._pinholes = open_doors
        self._is_vetoed = is_vetoed
        self._scouts = max(1, self._settings.installs_at_once_max // _SLOTS_PER_SCOUT)
        self._forwarding = EarlyForwarding(shared, numbers=numbers, before_sending=calls_client_of)
        self._installs = Installs(shared, numbers=numbers, forwarding=self._forwarding)
        self.late_rekeys = LateRekeys(shared, numbers=numbers)
        self._has_ike_daemon = True
        self._unclaimed = InstallQueue()
        """Clients whose turn has come, but for whose claims there is no room yet."""
        self._queue = InstallQueue()
        """Clients in the state `queued`."""
        self._ready: dict[ClientId, ClientContext] = {}
        """Clients in the state `ready`, in the order of their installation."""
        self._has_arrivals = False
        """True if, at the last `fill_slots`, further clients were waiting for their installation."""
        self._redirecting: dict[ClientId, int] = {}
        """Clients in `redirecting` that still hold a slot, and when each was redirected, oldest first."""
        self._deferred: dict[ClientId, ClientContext] = {}
        """Takeovers whose installation is deferred: see `call_quietly`."""
        self._answer_ns = 0
        """The latest client's response time. It rises when the clients or this gateway are under load."""
        self._answered_redirect_ns = -1
        """When that client's redirect was first sent."""

        self._contexts.attach(self, "takeovers")

    # Starting a takeover

    def begin(self, record: ClientRecord, *, is_our_turn: bool = False, now_ns: int) -> ClientContext:
        """Begin a takeover. It first waits for nearer replicas, unless `is_our_turn` is set."""
        context = self._contexts.begin_takeover(record.client, Attempt.of(record), now_ns=now_ns)
        turn_ns = 0 if is_our_turn else self._turn_ns(record)
        if turn_ns:
            self._contexts.wait(context, until_ns=now_ns + turn_ns)
        else:
            self.take_turn(context, now_ns)
        return context

    def begin_with_consent(self, record: ClientRecord, *, now_ns: int) -> bool:
        """Begin the target's side of a switchover, which needs no claim.

        Returns:
            False if this gateway cannot serve the client, lacks a lane for one of its keys, or already has
            its IKE_SA under another client ID.
        """
        attempt = Attempt.with_consent(record)
        # mark: move-without-lanes-declined
        if self._store.is_unfit(record.client) or not self._numbers.choose(attempt, record):
            return False
        # mark: twin-not-moved-here
        if self._is_served_here(record):
            return False
        context = self._contexts.begin_takeover(record.client, attempt, now_ns=now_ns)
        self._contexts.fire(context, Event.OWNER_CONSENTED, now_ns=now_ns)
        return True

    def stand_by(self, record: ClientRecord, *, now_ns: int) -> None:
        """Make this gateway the last standby of a client that it has released.

        The replicas may die before one of them has taken the client over, and its address may come back. The
        copy is dropped when a new owner announces itself, or if a replica is still live when this gateway's
        turn comes. The copy has no lanes, so a takeover from it rekeys the CHILD_SAs before any ESP is sent.

        A stranded client is taken over at once.
        """
        is_known = record.client in self._store or self._contexts.being_taken(record.client) is not None
        if is_known or not self._replicator.is_released(record.client) or not self._store.has_room(record):
            return
        if self._peers.is_draining(self._me.gateway):
            return
        self._store.put(RecordCopy(record=record))
        if self.is_stranded(record):
            context = self.begin(record, now_ns=now_ns)
        else:
            # A service address that is still here is about to follow the client to a replica.
            # mark: client-kept-while-its-address-leaves
            context = self._contexts.begin_takeover(record.client, Attempt.of(record), now_ns=now_ns)
            self._contexts.wait(context, until_ns=now_ns + FORMER_OWNER_WAIT_NS)
        context.attempt.owner_released()

    def replica_failed(self, *, now_ns: int) -> None:
        """Shorten the wait for released clients that have no live replica left."""
        is_service_address = self._advertised_addresses.is_service_address
        for client in self._store.clients_of(self._me.gateway):
            context, kept = self._contexts.being_taken(client), self._store.peek(client)
            if context is None or kept is None or context.state is not State.WAITING:
                continue
            # A client of a service address is taken over when the address comes back.
            if not is_service_address(kept.address) and not self._priority.is_left_to_replicas(kept):
                # mark: released-client-taken-back
                self._contexts.wait(context, until_ns=now_ns + _PROBED_NS)

    def is_stranded(self, record: ClientRecord) -> bool:
        """True if other clients keep a released client's service address here, so no replica can reach it."""
        address = record.state.ike_sa.local.address
        is_here = self._advertised_addresses.is_address_here(address)
        return bool(is_here and self._replicator.index.at(address))

    # Slots and queues

    @property
    def is_moving(self) -> bool:
        """True while any client holds a slot, or waits in a queue."""
        return bool(self._queue or self._unclaimed or self._ready or self._slots)

    @property
    def room(self) -> int:
        """How many more clients may be claimed now."""
        return max(0, _CLAIMS_PER_SLOT * self._settings.installs_at_once_max - self._contexts.claimed)

    @property
    def room_for_many(self) -> int:
        """`room`, or 0 while that is small, so that claims are sent in batches and not for each free slot."""
        room = self.room
        return room if room > self._settings.installs_at_once_max // 2 else 0

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        has_work = self._has_next or self._has_next_ready or self._forwarding.has_due
        return now_ns if has_work or (self._unclaimed and self.room) else None

    def tick(self, *, now_ns: int) -> None:
        """Claim a batch of the clients that have been waiting for room."""
        for _ in range(_BEGUN_AT_ONCE):
            if not (self._unclaimed and self.room):
                break
            self._fire_first(self._unclaimed, Event.TURN_CAME, now_ns)

    def fill_slots(self, *, has_backlog: bool = False, now_ns: int) -> None:
        """Start installing a batch of queued clients, or else contact ready ones, as far as slots are free.

        Args:
            has_backlog: the turn of further clients has come, and their takeovers have not begun.
        """
        self._forwarding.start_due()
        self._has_arrivals = has_backlog or bool(self._unclaimed or self._queue)
        for _ in range(_BEGUN_AT_ONCE):
            if self._has_next_ready:
                self._contexts.fire(next(iter(self._ready.values())), Event.SLOT_FREE, now_ns=now_ns)
            elif self._has_next:
                self._fire_first(self._queue, Event.SLOT_FREE, now_ns)
            else:
                break

    @property
    def _slots(self) -> int:
        """The number of slots in use."""
        return self._contexts.counts[State.INSTALLING] + len(self._redirecting)

    @property
    def _has_next(self) -> bool:
        """True if a client is queued and a slot is free."""
        return bool(self._queue) and self._slots < self._settings.installs_at_once_max

    @property
    def _has_next_ready(self) -> bool:
        """True if a ready client is to be contacted now. Clients without traffic come first."""
        if not self._ready or self._slots >= self._settings.installs_at_once_max:
            return False
        if not self._has_arrivals and not self._contexts.counts[State.INSTALLING]:
            return True
        forwarding = self._forwarding
        return len(self._redirecting) < self._scouts and forwarding.is_waiting and not forwarding.has_due

    def _await_slot(self, context: ClientContext, _: int) -> None:
        self._ready[context.client] = context

    def _leave_ready_queue(self, context: ClientContext) -> None:
        del self._ready[context.client]

    def _line_up(self, queue: InstallQueue, context: ClientContext) -> None:
        queue.add(context.client, activity=self._store.activity(context.client))

    def _enqueue(self, context: ClientContext, _: int) -> None:
        self._line_up(self._queue, context)

    def _dequeue(self, context: ClientContext) -> None:
        self._queue.discard(context.client)

    def _leave_claim_queue(self, context: ClientContext) -> None:
        self._unclaimed.discard(context.client)

    def _free_slot(self, context: ClientContext) -> None:
        self._redirecting.pop(context.client, None)

    def _fire_first(self, queue: InstallQueue, event: Event, now_ns: int) -> None:
        client = queue.first()
        assert client is not None
        self._contexts.fire(self._contexts.open(client), event, now_ns=now_ns)

    # The path to ownership

    def _wait(self, context: ClientContext, now_ns: int) -> None:
        """Re-enter `waiting`: set the time of the next claim, unless the owner is alive."""
        context.attempt.forget_rival()
        record = self._store.get(context.client)
        if record is None:
            self._contexts.fire(context, Event.SUPERSEDED, now_ns=now_ns)
        elif not self._leave_to_owner(context, now_ns):
            is_deferred = context.cause is Event.CLAIM_DEFERRED
            wait_ns = self._settings.claim_retry_ns if is_deferred else self._turn_ns(record)
            self._contexts.wait(context, until_ns=now_ns + wait_ns)

    def _turn_ns(self, record: ClientRecord) -> int:
        """Return how long to leave a client to nearer replicas."""
        address = record.state.ike_sa.local.address
        if record.owner == self._me.gateway and record.replicas:
            return self._priority.former_owner_wait_ns(address)
        return self._priority.wait_ns(record.replicas, address)

    def _wait_timed_out(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `waiting`: claim the client, unless it is better left to another replica.

        A client that no replica has claimed yet keeps waiting while a nearer replica works through the same
        owner's clients. A copy made by `stand_by` is dropped if a replica is live, and waits while a
        replica's IKE daemon may be serving the client.
        """
        kept, until_ns = self._store.peek(context.client), 0
        if kept is not None and self._priority.is_left_to_replicas(kept):
            self.drop_copy(context.client, kept.epoch, now_ns=now_ns)
            return
        if kept is not None and kept.owner == self._me.gateway and self._may_be_served(kept):
            until_ns = now_ns + _PROBED_NS
        elif kept is not None and context.attempt.promised == kept.epoch:
            until_ns = self._priority.nearer_at_work_until_ns(context.attempt.owner, kept.replicas)
        if now_ns < until_ns:
            self._contexts.wait(context, until_ns=until_ns)
        else:
            self.take_turn(context, now_ns)

    def _may_be_served(self, kept: PackedRecord) -> bool:
        if self._advertised_addresses.is_address_here(kept.address):
            return False
        return any(self._is_vetoed(holder.gateway) for holder in kept.replicas)

    def take_turn(self, case: ClientContext, now_ns: int) -> None:
        """Claim a client whose turn has come (claims.py), now or as soon as there is room."""
        if self.room:
            self._contexts.fire(case, Event.TURN_CAME, now_ns=now_ns)
        else:
            self._line_up(self._unclaimed, case)

    def _install(self, context: ClientContext, now_ns: int) -> None:
        """Enter `installing`: check for clashes with other clients, and install the SAs or defer that."""
        attempt, record = context.attempt, self._store.get(context.client)
        assert record is not None
        if any(other != record.client for other in self._replicator.index.of_peer(record.state)):
            self.call_quietly(context, now_ns=now_ns)
        if attempt.is_quiet and self._is_served_here(record):
            # An IKE_SA can be installed only once: see connections.py.
            # mark: twin-record-noted
            context.note_twin(record)
            self.failed(
                context,
                "the client's IKE_SA is already installed here under another client ID",
                now_ns=now_ns,
            )
            return
        # mark: second-record-already-redirected
        if self._is_duplicate_takeover(context, record):
            # mark: duplicate-takeover-refused
            self.failed(
                context,
                "the client's IKE_SA is already being taken over under another client ID",
                now_ns=now_ns,
            )
            return
        if attempt.is_quiet and not self._has_ike_daemon:
            # Do not redirect a client that could not be installed after its response.
            self.failed(context, "the IKE daemon is down", now_ns=now_ns)
            return
        known = record.state.ike_sa.remote
        remote = attempt.remote or self._pinholes.seen_at(context.client, known, now_ns=now_ns)
        attempt.plan_forwarding(is_early=self._forwarding.applies_to(context, record))
        is_ahead = attempt.forwards_early and (
            self._slots > self._scouts
            or self._advertised_addresses.is_reached(record.state.ike_sa.local.address)
        )
        if not self._installs.install(context, record, remote=remote, is_ahead=is_ahead):
            self.failed(context, "the client's record cannot be installed on this gateway", now_ns=now_ns)
            return
        self._contexts.listen(context, record.state.ike_sa.spis)
        if attempt.is_quiet:
            self._contexts.fire(context, Event.INSTALLED, now_ns=now_ns)
        else:
            self._probe_path(attempt)

    def installed(self, case: ClientContext, *, now_ns: int) -> None:
        """Continue with a client whose SAs are in the kernel."""
        if case.state is State.INSTALLING:
            self._forwarding.installed(case)
            event = Event.INSTALLED_AHEAD if case.attempt.redirect is None else Event.INSTALLED
            self._contexts.fire(case, event, now_ns=now_ns)

    def _is_served_here(self, record: ClientRecord) -> bool:
        """True if an owned client has the same IKE_SA as `record`."""
        others = map(self._replicator.get, self._replicator.index.of_peer(record.state))
        return any(owned is not None and owned.record.state.shares_ike_sa(record.state) for owned in others)

    def _is_duplicate_takeover(self, context: ClientContext, record: ClientRecord) -> bool:
        """True if another takeover has installed the same IKE_SA. The client would confirm both redirects."""
        others = self._contexts.listening_on(record.state.ike_sa.spis)
        return any(other is not context and other.state in INSTALLED for other in others)

    def _probe_path(self, attempt: Attempt) -> None:
        """Probe the path from a service address during installation, so the redirect is not delayed."""
        if attempt.redirect is not None:
            for effect in attempt.redirect.as_effects(attempt.redirect.way_tests() or ()):
                self._outbox.do(effect)

    def _redirect_ready(self, context: ClientContext, now_ns: int) -> None:
        """Enter `redirecting` from `ready`, in which the redirect has not been built yet."""
        if context.attempt.redirect is not None or self._installs.prepare_redirect(context):
            self._redirect(context, now_ns)
        else:
            self._contexts.fire(context, Event.FAILED, now_ns=now_ns)

    def _redirect(self, context: ClientContext, now_ns: int) -> None:
        """Enter `redirecting`: send the first redirect."""
        attempt = context.attempt
        attempt.redirect_began(now_ns)
        self._redirecting[context.client] = now_ns
        if not attempt.consented and attempt.owner != self._me.gateway:
            self._before_redirect(GatewayInstance(attempt.owner, attempt.base.boot))
        self._outbox.report("redirect-sent", client=context.client, gateway=attempt.owner)
        self._send_redirect(context, now_ns)

    def _send_redirect(self, context: ClientContext, now_ns: int) -> None:
        """Transmit the redirect and set the retransmission timer, or fire UNANSWERED if no tries are left."""
        attempt, redirect = context.attempt, context.attempt.redirect
        assert redirect is not None
        # If the service address has moved on, give up at once: its new holder is waiting for this claim to
        # end.
        has_lost_address = attempt.with_address and not self._advertised_addresses.is_address_here(
            attempt.with_address
        )
        sending = None if has_lost_address else redirect.next_sending()
        # A switchover gives up early, because the owner can go on serving the client.
        is_exhausted = attempt.consented and attempt.sendings > self._settings.redirect_sendings_a_message_id
        if sending is None or is_exhausted:
            self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)
            return
        requests, wait_ns = sending
        attempt.count_sending()
        is_passed_over = attempt.sendings > 1 and attempt.called_ns <= self._answered_redirect_ns
        if is_passed_over or attempt.sendings > _SENDINGS_WITH_SLOT:
            self._free_slot(context)
        remotes = [redirect.remote]
        if pinhole_endpoints := self._pinholes.of(context.client, now_ns=now_ns):
            assert attempt.record is not None
            remotes += [attempt.record.state.ike_sa.remote, *pinhole_endpoints]
        for remote in dict.fromkeys(remotes):
            for data in requests:
                self._outbox.do(
                    SendRedirect(client=context.client, source=redirect.local, destination=remote, data=data)
                )
        # Back off when responses are slow. Retransmissions would add to the load.
        self._contexts.wait(context, until_ns=now_ns + max(wait_ns, 2 * self._answer_ns))

    def _commit(self, context: ClientContext, now_ns: int) -> None:
        """Enter `activating`: the client has answered, so this gateway owns it even if activation fails."""
        if now_ns - context.attempt.called_ns <= _ANSWERED_WITHIN_NS:
            self._answer_ns = now_ns - context.attempt.called_ns
            self._answered_redirect_ns = context.attempt.called_ns
            self._free_stale_slots(sent_before_ns=now_ns - 2 * self._answer_ns)
        self._installs.commit(context, now_ns=now_ns)

    def _free_stale_slots(self, *, sent_before_ns: int) -> None:
        """Free the slots of clients that are silent although later clients have answered.

        Such a client is asleep, distant or behind a NAT, so its silence is no sign of overload here. Its
        redirect is still retransmitted.
        """
        while self._redirecting:
            client, called_ns = next(iter(self._redirecting.items()))
            if called_ns >= sent_before_ns:
                return
            del self._redirecting[client]

    def _serve(self, context: ClientContext, _: int) -> None:
        """Enter `ours` after a takeover: report the result, and notify the former owner of a switchover."""
        attempt = context.attempt
        self._deferred.pop(context.client, None)
        if context.cause is Event.FAILED:
            self._outbox.report("activation-failed", client=context.client)
        else:
            self._outbox.report("client-activated", client=context.client, gateway=attempt.owner)
        if context.installed.lost_by_ike_daemon and context.is_ours:
            record = context.record
            self._outbox.do(RestoreClient(client=record.client, epoch=record.epoch, state=record.state))
        if attempt.consented:
            # Traffic flows even if the IKE daemon refused the activation.
            self._notices.tell_owner(attempt.owner, context.client, attempt.base, OfferOutcome.SERVING)

    # Yielding, failing and retrying

    def _yield(self, context: ClientContext, now_ns: int) -> None:
        """Enter `yielded`: wait for the other replica, and retry if it reports no outcome."""
        assert context.attempt.rival is not None
        self._priority.claimed(context.attempt.owner, by=context.attempt.rival, now_ns=now_ns)
        self._contexts.wait(context, until_ns=now_ns + self._settings.hold_retry_ns)

    def _yield_timed_out(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `yielded`: retry, unless the rival is still working through very many clients."""
        if self._priority.is_progressing(context.attempt.owner, now_ns=now_ns):
            self._contexts.wait(context, until_ns=now_ns + self._settings.hold_retry_ns)
        else:
            self._retry(context, now_ns)

    def _disown_and_remove(self, context: ClientContext, now_ns: int) -> None:
        """Enter `removing` from `activating`: the client answered, but another gateway owns it after all."""
        if context.is_ours:
            self._contexts.disown(context)
        self._remove(context, now_ns)

    def _remove(self, context: ClientContext, now_ns: int) -> None:
        """Enter `removing`: report why, and delete whatever the takeover has installed."""
        attempt, provisional = context.attempt, context.installed.provisional
        if context.cause in (Event.UNANSWERED, Event.FAILED):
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
        attempt.end_consent()
        if is_served or attempt.over or record is None:
            if is_served:
                self._notices.tell_of_call(context, attempt.owner, OfferOutcome.GAVE_UP)
            self._contexts.fire(context, Event.ABANDONED, now_ns=now_ns)
            if record is not None and (is_served or self._peers.is_alive(record.owner)):
                # A restarted owner did not get this record if the client was installed here when it asked.
                self._notices.remind_restarted_owner(record)
            return
        held_until_ns = attempt.hold(until_ns=now_ns + self._settings.hold_ns)
        wait_ns = self._settings.hold_retry_ns
        # mark: refused-address-client-retried
        if attempt.failure and attempt.with_address:
            # Only the address's holder can serve the client, and the failure may be brief. Retry soon, with
            # exponential backoff.
            held_ns = now_ns - (held_until_ns - self._settings.hold_ns)
            wait_ns = min(wait_ns, max(held_ns, _REFUSED_NS))
        self._contexts.wait(context, until_ns=min(now_ns + wait_ns, held_until_ns))
        self._contexts.listen(context, record.state.ike_sa.spis)
        if context.cause is Event.UNFIT:
            # No claim was sent, and dead_gateways.py has reported all such clients in one event.
            return
        others = [holder.gateway for holder in record.replicas]
        # Naming the claim's epoch would withdraw its ceilings, up to which ESP may have been sent.
        ended = attempt.base if attempt.has_forwarded else attempt.epoch
        for name in self._peers.live() if attempt.is_brought else others:
            if name != self._me.gateway and self._peers.is_live(name):
                self._notices.end_claim(name, context.client, ended)
        if not self._leave_to_owner(context, now_ns):
            detail = attempt.failure or _refusal_of(attempt)
            self._outbox.report("client-held", client=context.client, gateway=attempt.owner, detail=detail)

    def _retry(self, context: ClientContext, now_ns: int) -> None:
        context.attempt.forget_failure()
        if not self._leave_to_owner(context, now_ns):
            self._contexts.fire(context, Event.RETRY_DUE, now_ns=now_ns)

    def _retry_or_give_up(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `held`: retry, or drop the copy once `hold_ns` has passed."""
        attempt = context.attempt
        if attempt.held_until_ns is None or now_ns < attempt.held_until_ns:
            self._retry(context, now_ns)
            return
        self._outbox.report("client-given-up", client=context.client, gateway=attempt.owner)
        kept = self._store.peek(context.client)
        if kept is not None:
            self._store.drop(context.client, kept.epoch)
        self._contexts.fire(context, Event.ABANDONED, now_ns=now_ns)

    def _leave_to_owner(self, context: ClientContext, now_ns: int) -> bool:
        """Return True if the owner is alive after all, and has not released the client.

        The takeover then ends. If the owner has restarted, it gets the record instead, and the takeover waits
        for it to adopt or release the client.
        """
        attempt = context.attempt
        record = self._store.get(context.client)
        if attempt.released or record is None or not self._peers.is_alive(attempt.owner):
            return False
        # mark: restarted-owner-reminded
        if self._notices.remind_restarted_owner(record):
            self._contexts.wait(context, until_ns=now_ns + self._settings.hold_retry_ns)
        else:
            self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)
        return True

    def _end(self, context: ClientContext, _: int) -> None:
        """Enter `kept` after a takeover: tell a live owner if its client may have been redirected."""
        attempt = context.attempt
        self._deferred.pop(context.client, None)
        if context.cause is Event.OWNER_ALIVE:
            self._notices.leave_called_to(context, attempt.owner)
            # mark: client-returned-to-restarted-owner
            if attempt.told and (record := self._store.get(context.client)) is not None:
                # A restarted owner did not get this record if it asked for it during the redirect.
                self._notices.remind_restarted_owner(record)

    # Inputs during a takeover

    def failed(self, case: ClientContext, reason: str, *, now_ns: int) -> None:
        """Fire FAILED because a step of the takeover could not be carried out."""
        if case.state is State.INSTALLING:
            case.attempt.fail(reason)
        self._contexts.fire(case, Event.FAILED, now_ns=now_ns)

    def superseded(
        self, client: ClientId, epoch: Epoch | None, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """Abort the client's takeover, if there is one, because its copy is outdated.

        Args:
            epoch: the epoch of a newly received record, or None to abort unconditionally. An epoch that is
                not above the copy's aborts nothing.
            by: the client's owner. It is asked to reclaim the client if a redirect was already sent.
        """
        context = self._contexts.being_taken(client)
        if context is None or (epoch is not None and epoch <= context.attempt.base):
            return
        context.attempt.supersede()
        if by is not None:
            self._notices.leave_called_to(context, by)
        self._contexts.fire(context, Event.SUPERSEDED, now_ns=now_ns)

    def drop_copy(
        self, client: ClientId, epoch: Epoch, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """Abort any takeover of the client, and drop its copy unless that is newer than `epoch`."""
        self.superseded(client, None, by=by, now_ns=now_ns)
        self._store.drop(client, epoch)

    def leave_to_twin(self, client: ClientId, owner: GatewayName, twin: RecordVersion) -> None:
        """Ask the gateway that owns the same IKE_SA under another ID to reclaim a redirected client."""
        context = self._contexts.being_taken(client)
        if context is not None and context.attempt.told:
            redirect = context.attempt.redirect
            next_message_id = redirect.message_ids_left().start if redirect is not None else 0
            self._notices.tell_owner(owner, twin.client, twin.epoch, OfferOutcome.GAVE_UP, next_message_id)

    def released(self, case: ClientContext, *, now_ns: int) -> None:
        """Record that the owner is alive but has released the client. Redirect or retry it again at once."""
        attempt = case.attempt
        is_new = not attempt.released
        attempt.owner_released()
        if is_new and case.state is State.REDIRECTING and attempt.redirect is not None:
            called, newest = attempt.record, self._store.get(case.client)
            # mark: released-client-roamed
            if called and newest and newest.state.ike_sa.remote != called.state.ike_sa.remote:
                # The client roamed during the redirect, and updated its address with the owner.
                attempt.redirect.remote = attempt.remote or newest.state.ike_sa.remote
            # mark: redirect-restarted
            attempt.redirect.begin_again()
            self._send_redirect(case, now_ns)
        # mark: held-client-retried
        elif is_new and case.state is State.HELD:
            self._retry(case, now_ns)

    def call_now(self, spis: IkeSpis, *, now_ns: int) -> None:
        """Redirect or retry at once, because the path to this IKE_SA's client has just become usable."""
        self.late_rekeys.path_opened(spis, now_ns=now_ns)
        for context in self._contexts.listening_on(spis):
            if context.state is State.REDIRECTING:
                self._send_redirect(context, now_ns)
            elif context.state is State.HELD:
                self._retry_or_give_up(context, now_ns)
            elif context.state is State.INSTALLING:
                self._probe_path(context.attempt)

    def door_opened(self, client: ClientId, door: Endpoint, *, now_ns: int) -> None:
        """Send the pending redirect through a newly opened NAT pinhole, or retry a held client."""
        context = self._contexts.being_taken(client)
        if (
            context is not None
            and context.state is State.REDIRECTING
            and (redirect := context.attempt.redirect)
        ):
            for data in redirect.for_further_address():
                self._outbox.do(
                    SendRedirect(client=client, source=redirect.local, destination=door, data=data)
                )
        else:
            self.try_again(client, now_ns=now_ns)

    def try_again(self, client: ClientId, *, now_ns: int) -> None:
        """Retry a held client now, because the cause of its failure may be gone."""
        context = self._contexts.being_taken(client)
        if context is not None and context.state is State.HELD:
            self._retry(context, now_ns)

    def ike_daemon_is(self, *, there: bool, now_ns: int) -> None:
        """Record whether the IKE daemon is running. When it returns, retry the failed installations."""
        is_back, self._has_ike_daemon = there and not self._has_ike_daemon, there
        for context in self._contexts.takeovers() if is_back else ():
            if context.attempt.failure:
                self.try_again(context.client, now_ns=now_ns)

    def call_quietly(self, case: ClientContext, *, now_ns: int) -> None:
        """Defer the installation until the client answers, and remove any SAs that are already installed.

        This gateway serves another connection of the same peer, whose traffic the takeover's outbound block
        would interrupt (connections.py).
        """
        attempt, installed = case.attempt, case.installed
        if case.state is State.ACTIVATING:
            return
        if installed.provisional is not None and case.state in (State.INSTALLING, *AWAITING_CLIENT):
            if attempt.redirect is None and not self._installs.prepare_redirect(case):
                self._contexts.fire(case, Event.SUPERSEDED, now_ns=now_ns)
                return
            self._installs.uninstall(case)
            installed.uninstall()
            if case.state is State.READY:
                self._contexts.fire(case, Event.SLOT_FREE, now_ns=now_ns)
        if not attempt.is_quiet:
            attempt.defer_install(now_ns)
            self._deferred[case.client] = case

    def called_quietly(self) -> list[tuple[ClientId, int]]:
        """Return the clients whose installation is deferred, held ones included, and since when."""
        return [(client, context.attempt.quiet_ns) for client, context in self._deferred.items()]


def _refusal_of(attempt: Attempt) -> str:
    """Return why the client refused the redirect, or an empty string if it did not."""
    return attempt.redirect.refusal or "" if attempt.redirect is not None else ""
