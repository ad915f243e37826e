"""The takeovers under way: what is done when a client enters a state of `states.py`, or has waited in it.

The client is the witness that decides: until it answers under its own keys, nothing of ours serves it, and
the record stays a copy of the dead owner's.
"""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.core.failover.client_context import Attempt, ClientContext
from gossipsa.core.failover.installing import Installs
from gossipsa.core.failover.late_rekeys import LateRekeys
from gossipsa.core.failover.numbers import TakerNumbers
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.pinholes import NatPinholes
from gossipsa.core.failover.priority import InstallQueue, TakeoverPriority
from gossipsa.core.failover.redirect import SendRedirect
from gossipsa.core.failover.states import INSTALLED, Event, State
from gossipsa.core.model.effects import RemoveClient, RestoreClient
from gossipsa.core.model.failover_messages import OfferOutcome
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy, RecordVersion
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import IkeSpis

_BEGUN_AT_ONCE = 16
"""Clients that get a slot, or whose turn came: some 5 ms of work, and then others have theirs."""
_CLAIMED_A_SLOT = 2
"""Clients that are claimed ahead, for each one that may be moved at a time: so many never run out while the
next claims are answered. With all claimed at once, the first would wait for the claims to the last."""
_SENDINGS_WITH_SLOT = 3
"""A client that keeps silent for longer does not count against those that are moved at once."""
_REFUSED_NS = 500_000_000
"""Until a client of a service address that the kernel refused is first tried again."""
_ANSWERED_WITHIN_NS = 500_000_000
"""A client that took longer did not hear us at first, which says nothing of others."""


class Takeovers(FailoverComponent):
    """Leads each client from its copy to service, some at a time."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        turns: TakeoverPriority,
        numbers: TakerNumbers,
        calls_client_of: Callable[[GatewayInstance], None],
        open_doors: NatPinholes,
    ) -> None:
        super().__init__(shared)
        self._priority = turns
        self._numbers = numbers
        self._calls_client_of = calls_client_of
        self._pinholes = open_doors
        self._installs = Installs(shared, numbers=numbers)
        self.late_rekeys = LateRekeys(shared, numbers=numbers)
        self._has_ike_daemon = True
        self._unclaimed = InstallQueue()
        """Clients whose turn has come, and that wait for others to be installed first."""
        self._queue = InstallQueue()
        self._calling: dict[ClientId, int] = {}
        """Those that are being called, and have a slot still, and since when."""
        self._quiet: dict[ClientId, ClientContext] = {}
        self._answer_ns = 0
        """How long the last client took to answer: with many at once, they or we are slow."""
        self._answered_call_ns = -1
        """When that one was called."""

        self._contexts.attach(self, "takeovers")

    # Beginnings

    def begin(self, record: ClientRecord, *, is_our_turn: bool = False, now_ns: int) -> ClientContext:
        """Begins with a client, which nearer replicas may take unless it is known to be our turn."""
        case = self._contexts.begin_takeover(record.client, Attempt.of(record), now_ns=now_ns)
        turn_ns = 0 if is_our_turn else self._turn_ns(record)
        if turn_ns:
            self._contexts.wait(case, until_ns=now_ns + turn_ns)
        else:
            self.take_turn(case, now_ns)
        return case

    def begin_with_consent(self, record: ClientRecord, *, now_ns: int) -> bool:
        """Begins with a client whose living owner wants it moved.

        Returns:
            False if we have no numbers for it, or have it under another id: an IKE_SA can be here only once.
        """
        attempt = Attempt.with_consent(record)
        # mark: move-without-lanes-declined
        if self._store.is_unfit(record.client) or not self._numbers.choose(attempt, record):
            return False
        # mark: twin-not-moved-here
        if self._is_served_here(record):
            return False
        case = self._contexts.begin_takeover(record.client, attempt, now_ns=now_ns)
        self._contexts.fire(case, Event.OWNER_CONSENTED, now_ns=now_ns)
        return True

    def stand_by(self, record: ClientRecord, *, now_ns: int) -> None:
        """Makes us the last standby of a client that we released because its service address has left.

        The replicas may die before one of them has taken the client over, and the address may come back. The
        copy is dropped when a new owner announces itself, or if a replica still lives when our turn comes. It
        has no lanes, so a takeover from it rekeys the CHILD_SAs before any ESP is sent.
        """
        is_known = record.client in self._store or self._contexts.being_taken(record.client) is not None
        if is_known or not self._replicator.is_released(record.client) or not self._store.has_room(record):
            return
        address, told = record.state.ike_sa.local.address, self._advertised_addresses
        has_left = told.is_service_address(address) and not told.is_address_here(address)
        if has_left and not self._peers.is_draining(self._me.gateway):
            self._store.put(RecordCopy(record=record))
            self.begin(record, now_ns=now_ns).attempt.owner_released()

    # How many at a time

    @property
    def is_moving(self) -> bool:
        """True while clients are being moved, or are next."""
        return bool(self._queue or self._unclaimed or self._slots)

    @property
    def room(self) -> int:
        """How many more clients may be claimed now."""
        return max(0, _CLAIMED_A_SLOT * self._settings.installs_at_once_max - self._contexts.claimed)

    @property
    def room_for_many(self) -> int:
        """The same, once it is worth a message to the other holders: none is sent for each free slot."""
        room = self.room
        return room if room > self._settings.installs_at_once_max // 2 else 0

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return now_ns if self._has_next or (self._unclaimed and self.room) else None

    def tick(self, *, now_ns: int) -> None:
        """Claims clients that have waited for room, some at a time."""
        for _ in range(_BEGUN_AT_ONCE):
            if not (self._unclaimed and self.room):
                break
            self._fire_first(self._unclaimed, Event.TURN_CAME, now_ns)

    def fill_slots(self, *, now_ns: int) -> None:
        """Begins to install clients of the queue, as many as may be moved at once, some at a time."""
        for _ in range(_BEGUN_AT_ONCE):
            if not self._has_next:
                break
            self._fire_first(self._queue, Event.SLOT_FREE, now_ns)

    @property
    def _slots(self) -> int:
        """How many clients are being moved."""
        return self._contexts.counts[State.INSTALLING] + len(self._calling)

    @property
    def _has_next(self) -> bool:
        """True if there is a slot, and somebody for it."""
        return bool(self._queue) and self._slots < self._settings.installs_at_once_max

    def _line_up(self, queue: InstallQueue, case: ClientContext) -> None:
        queue.add(case.client, activity=self._store.activity(case.client))

    def _enqueue(self, case: ClientContext, _: int) -> None:
        self._line_up(self._queue, case)

    def _dequeue(self, case: ClientContext) -> None:
        self._queue.discard(case.client)

    def _stop_awaiting_room(self, case: ClientContext) -> None:
        self._unclaimed.discard(case.client)

    def _free_slot(self, case: ClientContext) -> None:
        self._calling.pop(case.client, None)

    def _fire_first(self, queue: InstallQueue, event: Event, now_ns: int) -> None:
        client = queue.first()
        assert client is not None
        self._contexts.fire(self._contexts.open(client), event, now_ns=now_ns)

    # The way to a client that is ours

    def _wait(self, case: ClientContext, now_ns: int) -> None:
        case.attempt.forget_rival()
        record = self._store.get(case.client)
        if record is None:
            self._contexts.fire(case, Event.SUPERSEDED, now_ns=now_ns)
        elif not self._leave_to_owner(case, now_ns):
            is_deferred = case.cause is Event.CLAIM_DEFERRED
            wait_ns = self._settings.claim_retry_ns if is_deferred else self._turn_ns(record)
            self._contexts.wait(case, until_ns=now_ns + wait_ns)

    def _turn_ns(self, record: ClientRecord) -> int:
        """How long a client is left to nearer replicas."""
        address = record.state.ike_sa.local.address
        if record.owner == self._me.gateway and record.replicas:
            return self._priority.former_owner_wait_ns(address)
        return self._priority.wait_ns(record.replicas, address)

    def _take_turn_unless_others_do(self, case: ClientContext, now_ns: int) -> None:
        """A client that no other replica has tried yet is left to a nearer one that is busy."""
        kept, until_ns = self._store.peek(case.client), 0
        if kept is not None and self._priority.is_left_to_replicas(kept):
            self.drop_copy(case.client, kept.epoch, now_ns=now_ns)
            return
        if kept is not None and case.attempt.promised == kept.epoch:
            until_ns = self._priority.nearer_at_work_until_ns(case.attempt.owner, kept.replicas)
        if now_ns < until_ns:
            self._contexts.wait(case, until_ns=until_ns)
        else:
            self.take_turn(case, now_ns)

    def take_turn(self, case: ClientContext, now_ns: int) -> None:
        """Claims a client whose turn has come (claims.py), now or when there is room."""
        if self.room:
            self._contexts.fire(case, Event.TURN_CAME, now_ns=now_ns)
        else:
            self._line_up(self._unclaimed, case)

    def _install(self, case: ClientContext, now_ns: int) -> None:
        attempt, record = case.attempt, self._store.get(case.client)
        assert record is not None
        if any(other != record.client for other in self._replicator.index.of_peer(record.state)):
            self.call_quietly(case, now_ns=now_ns)
        if attempt.is_quiet and self._is_served_here(record):
            # An IKE_SA can be here only once: see connections.py.
            # mark: twin-record-noted
            case.note_twin(record)
            self.failed(
                case, "the client's IKE_SA is already installed here under another client ID", now_ns=now_ns
            )
            return
        # mark: second-record-already-redirected
        if self._is_called_already(case, record):
            # mark: duplicate-takeover-refused
            self.failed(
                case, "the client's IKE_SA is already being taken over under another client ID", now_ns=now_ns
            )
            return
        if attempt.is_quiet and not self._has_ike_daemon:
            # Nothing is installed before it answers, and nothing could be afterwards.
            self.failed(case, "the IKE daemon is down", now_ns=now_ns)
            return
        known = record.state.ike_sa.remote
        remote = attempt.remote or self._pinholes.seen_at(case.client, known, now_ns=now_ns)
        if not self._installs.install(case, record, remote=remote):
            self.failed(case, "the client's record cannot be installed on this gateway", now_ns=now_ns)
            return
        self._contexts.listen(case, record.state.ike_sa.spis)
        if attempt.is_quiet:
            self._contexts.fire(case, Event.INSTALLED, now_ns=now_ns)
        else:
            self._try_way(attempt)

    def _is_served_here(self, record: ClientRecord) -> bool:
        """True if an owned client has the same IKE_SA: the client has yet to say whose it is."""
        others = map(self._replicator.get, self._replicator.index.of_peer(record.state))
        return any(owned is not None and owned.record.state.shares_ike_sa(record.state) for owned in others)

    def _is_called_already(self, case: ClientContext, record: ClientRecord) -> bool:
        """True if another takeover has the same IKE_SA: the client would obey both."""
        others = self._contexts.listening_on(record.state.ike_sa.spis)
        return any(other is not case and other.state in INSTALLED for other in others)

    def _try_way(self, attempt: Attempt) -> None:
        """While a client of a service address is installed: it can be called as soon as any other."""
        if attempt.redirect is not None:
            for effect in attempt.redirect.as_effects(attempt.redirect.way_tests() or ()):
                self._outbox.do(effect)

    def _redirect(self, case: ClientContext, now_ns: int) -> None:
        attempt = case.attempt
        attempt.redirect_began(now_ns)
        self._calling[case.client] = now_ns
        if not attempt.consented and attempt.owner != self._me.gateway:
            self._calls_client_of(GatewayInstance(attempt.owner, attempt.base.boot))
        self._outbox.report("redirect-sent", client=case.client, gateway=attempt.owner)
        self._send_redirect(case, now_ns)

    def _send_redirect(self, case: ClientContext, now_ns: int) -> None:
        attempt, redirect = case.attempt, case.attempt.redirect
        assert redirect is not None
        # The gateway that has got its address in our place waits for us.
        is_astray = attempt.with_address and not self._advertised_addresses.is_address_here(
            attempt.with_address
        )
        sending = None if is_astray else redirect.next_sending()
        # A client that has a living owner is not kept in doubt for long.
        is_enough = attempt.consented and attempt.sendings > self._settings.redirect_sendings_a_message_id
        if sending is None or is_enough:
            self._contexts.fire(case, Event.UNANSWERED, now_ns=now_ns)
            return
        requests, wait_ns = sending
        attempt.count_sending()
        is_passed_over = attempt.sendings > 1 and attempt.called_ns <= self._answered_call_ns
        if is_passed_over or attempt.sendings > _SENDINGS_WITH_SLOT:
            self._free_slot(case)
        remotes = [redirect.remote]
        if doors := self._pinholes.of(case.client, now_ns=now_ns):
            assert attempt.record is not None
            remotes += [attempt.record.state.ike_sa.remote, *doors]
        for remote in dict.fromkeys(remotes):
            for data in requests:
                self._outbox.do(
                    SendRedirect(client=case.client, source=redirect.local, destination=remote, data=data)
                )
        # To say it twice to those that are slow makes them slower.
        self._contexts.wait(case, until_ns=now_ns + max(wait_ns, 2 * self._answer_ns))

    def _commit(self, case: ClientContext, now_ns: int) -> None:
        """The client answered: it is ours from here on, whatever comes."""
        if now_ns - case.attempt.called_ns <= _ANSWERED_WITHIN_NS:
            self._answer_ns = now_ns - case.attempt.called_ns
            self._answered_call_ns = case.attempt.called_ns
            self._pass_over(called_before_ns=now_ns - 2 * self._answer_ns)
        self._installs.commit(case, now_ns=now_ns)

    def _pass_over(self, *, called_before_ns: int) -> None:
        """Who is silent while later ones answer is asleep, far away or behind a NAT. It is called on, but
        keeps nobody waiting: it is not we who are slow."""
        while self._calling:
            client, called_ns = next(iter(self._calling.items()))
            if called_ns >= called_before_ns:
                return
            del self._calling[client]

    def _serve(self, case: ClientContext, _: int) -> None:
        attempt = case.attempt
        self._quiet.pop(case.client, None)
        if case.cause is Event.FAILED:
            self._outbox.report("activation-failed", client=case.client)
        else:
            self._outbox.report("client-activated", client=case.client, gateway=attempt.owner)
        if case.installed.lost_by_ike_daemon and case.is_ours:
            record = case.record
            self._outbox.do(RestoreClient(client=record.client, epoch=record.epoch, state=record.state))
        if attempt.consented:
            # Refused by the IKE daemon or not: traffic passes.
            self._notices.tell_owner(attempt.owner, case.client, attempt.base, OfferOutcome.SERVING)

    # The ways that lead elsewhere

    def _yield(self, case: ClientContext, now_ns: int) -> None:
        assert case.attempt.rival is not None
        self._priority.claimed(case.attempt.owner, by=case.attempt.rival, now_ns=now_ns)
        self._contexts.wait(case, until_ns=now_ns + self._settings.hold_retry_ns)

    def _give_back(self, case: ClientContext, now_ns: int) -> None:
        """It had answered us, and is another gateway's all the same."""
        if case.is_ours:
            self._contexts.disown(case)
        self._remove(case, now_ns)

    def _remove(self, case: ClientContext, now_ns: int) -> None:
        attempt, provisional = case.attempt, case.installed.provisional
        if case.cause in (Event.UNANSWERED, Event.FAILED):
            self._outbox.report("client-silent", client=case.client, gateway=attempt.owner)
        elif case.cause is Event.REFUSED:
            refusal = _refusal_of(attempt)
            self._outbox.report("client-refused", client=case.client, gateway=attempt.owner, detail=refusal)
        if provisional is None:
            self._contexts.fire(case, Event.REMOVED, now_ns=now_ns)
        else:
            self._outbox.do(RemoveClient(client=case.client, epoch=attempt.epoch, state=provisional))

    def _hold(self, case: ClientContext, now_ns: int) -> None:
        attempt, record = case.attempt, self._store.get(case.client)
        is_served = attempt.consented and self._peers.is_live(attempt.owner)
        attempt.end_consent()
        if is_served or attempt.over or record is None:
            if is_served:
                self._notices.tell_of_call(case, attempt.owner, OfferOutcome.GAVE_UP)
            self._contexts.fire(case, Event.ABANDONED, now_ns=now_ns)
            if record is not None and (is_served or self._peers.is_alive(record.owner)):
                # If it began anew, it was not returned a client that was installed here when it asked.
                self._notices.remind_restarted_owner(record)
            return
        held_until_ns = attempt.hold(until_ns=now_ns + self._settings.hold_ns)
        wait_ns = self._settings.hold_retry_ns
        # mark: refused-address-client-retried
        if attempt.failure and attempt.with_address:
            # Nobody else can step in, and what the kernel refused it may take in a moment.
            held_ns = now_ns - (held_until_ns - self._settings.hold_ns)
            wait_ns = min(wait_ns, max(held_ns, _REFUSED_NS))
        self._contexts.wait(case, until_ns=min(now_ns + wait_ns, held_until_ns))
        self._contexts.listen(case, record.state.ike_sa.spis)
        if case.cause is Event.UNFIT:
            # Nobody was asked for it, and all that there are were told of in one go (dead_gateways.py).
            return
        others = [holder.gateway for holder in record.replicas]
        for name in self._peers.live() if attempt.is_brought else others:
            if name != self._me.gateway and self._peers.is_live(name):
                self._notices.end_claim(name, case.client, attempt.epoch)
        if not self._leave_to_owner(case, now_ns):
            detail = attempt.failure or _refusal_of(attempt)
            self._outbox.report("client-held", client=case.client, gateway=attempt.owner, detail=detail)

    def _retry(self, case: ClientContext, now_ns: int) -> None:
        case.attempt.forget_failure()
        if not self._leave_to_owner(case, now_ns):
            self._contexts.fire(case, Event.RETRY_DUE, now_ns=now_ns)

    def _retry_or_give_up(self, case: ClientContext, now_ns: int) -> None:
        attempt = case.attempt
        if attempt.held_until_ns is None or now_ns < attempt.held_until_ns:
            self._retry(case, now_ns)
            return
        self._outbox.report("client-given-up", client=case.client, gateway=attempt.owner)
        kept = self._store.peek(case.client)
        if kept is not None:
            self._store.drop(case.client, kept.epoch)
        self._contexts.fire(case, Event.ABANDONED, now_ns=now_ns)

    def _leave_to_owner(self, case: ClientContext, now_ns: int) -> bool:
        """True if the owner is alive after all, and has not given the client up."""
        attempt = case.attempt
        record = self._store.get(case.client)
        if attempt.released or record is None or not self._peers.is_alive(attempt.owner):
            return False
        # mark: restarted-owner-reminded
        if self._notices.remind_restarted_owner(record):
            self._contexts.wait(case, until_ns=now_ns + self._settings.hold_retry_ns)
        else:
            self._contexts.fire(case, Event.OWNER_ALIVE, now_ns=now_ns)
        return True

    def _end(self, case: ClientContext, _: int) -> None:
        attempt = case.attempt
        self._quiet.pop(case.client, None)
        if case.cause is Event.OWNER_ALIVE:
            self._notices.leave_called_to(case, attempt.owner)
            # mark: client-returned-to-restarted-owner
            if attempt.told and (record := self._store.get(case.client)) is not None:
                # It may have asked for its clients while we called this one, and was not returned it.
                self._notices.remind_restarted_owner(record)

    # What happens meanwhile

    def failed(self, case: ClientContext, reason: str, *, now_ns: int) -> None:
        """IKE daemon or kernel refuse what a takeover needs."""
        if case.state is State.INSTALLING:
            case.attempt.fail(reason)
        self._contexts.fire(case, Event.FAILED, now_ns=now_ns)

    def superseded(
        self, client: ClientId, epoch: Epoch | None, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """The gateway `by` owns the client under `epoch`, or (None) it is gone: a takeover under way ends."""
        case = self._contexts.being_taken(client)
        if case is None or (epoch is not None and epoch <= case.attempt.base):
            return
        case.attempt.supersede()
        if by is not None:
            self._notices.leave_called_to(case, by)
        self._contexts.fire(case, Event.SUPERSEDED, now_ns=now_ns)

    def drop_copy(
        self, client: ClientId, epoch: Epoch, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """A copy of that epoch, or an earlier one, is of no use any more: no takeover goes on without one."""
        self.superseded(client, None, by=by, now_ns=now_ns)
        self._store.drop(client, epoch)

    def leave_to_twin(self, client: ClientId, owner: GatewayName, twin: RecordVersion) -> None:
        """A client may have obeyed our call: the owner of its IKE_SA, under another id, calls it back."""
        case = self._contexts.being_taken(client)
        if case is not None and case.attempt.told and case.attempt.redirect is not None:
            next_message_id = case.attempt.redirect.message_ids_left().start
            self._notices.tell_owner(owner, twin.client, twin.epoch, OfferOutcome.GAVE_UP, next_message_id)

    def released(self, case: ClientContext, *, now_ns: int) -> None:
        """Its owner lives, and has nothing of the client: nobody else serves it from now on."""
        attempt = case.attempt
        is_new = not attempt.released
        attempt.owner_released()
        if is_new and case.state is State.REDIRECTING and attempt.redirect is not None:
            called, newest = attempt.record, self._store.get(case.client)
            # mark: released-client-roamed
            if called and newest and newest.state.ike_sa.remote != called.state.ike_sa.remote:
                # It has roamed while we called it, and told its owner.
                attempt.redirect.remote = attempt.remote or newest.state.ike_sa.remote
            # mark: redirect-restarted
            attempt.redirect.begin_again()
            self._send_redirect(case, now_ns)
        # mark: held-client-retried
        elif is_new and case.state is State.HELD:
            self._retry(case, now_ns)

    def call_now(self, spis: IkeSpis, *, now_ns: int) -> None:
        """What is sent to a client reaches it, and its answer us, since a moment."""
        self.late_rekeys.path_opened(spis, now_ns=now_ns)
        for case in self._contexts.listening_on(spis):
            if case.state is State.REDIRECTING:
                self._send_redirect(case, now_ns)
            elif case.state is State.HELD:
                self._retry_or_give_up(case, now_ns)
            elif case.state is State.INSTALLING:
                self._try_way(case.attempt)

    def door_opened(self, client: ClientId, door: Endpoint, *, now_ns: int) -> None:
        """A client that has yet to answer hears at once what it could not hear before."""
        case = self._contexts.being_taken(client)
        if case is not None and case.state is State.REDIRECTING and (redirect := case.attempt.redirect):
            for data in redirect.for_further_address():
                self._outbox.do(
                    SendRedirect(client=client, source=redirect.local, destination=door, data=data)
                )
        else:
            self.try_again(client, now_ns=now_ns)

    def try_again(self, client: ClientId, *, now_ns: int) -> None:
        """What stood in the way of a client that is held may be gone."""
        case = self._contexts.being_taken(client)
        if case is not None and case.state is State.HELD:
            self._retry(case, now_ns)

    def ike_daemon_is(self, *, there: bool, now_ns: int) -> None:
        """Without one nobody can be served. What failed for that is tried again when it is back."""
        is_back, self._has_ike_daemon = there and not self._has_ike_daemon, there
        for case in self._contexts.takeovers() if is_back else ():
            if case.attempt.failure:
                self.try_again(case.client, now_ns=now_ns)

    def call_quietly(self, case: ClientContext, *, now_ns: int) -> None:
        """Another connection of the same peer is served here (connections.py): lets go of what was installed
        for a client that has yet to answer, and installs nothing before."""
        attempt, installed = case.attempt, case.installed
        if case.state is State.ACTIVATING:
            return
        if installed.provisional is not None and case.state in (State.INSTALLING, State.REDIRECTING):
            self._outbox.do(
                RemoveClient(client=case.client, epoch=attempt.epoch, state=installed.provisional)
            )
            installed.uninstall()
        if not attempt.is_quiet:
            attempt.defer_install(now_ns)
            self._quiet[case.client] = case

    def called_quietly(self) -> list[tuple[ClientId, int]]:
        """Clients that are, or were and are held, and since when."""
        return [(client, case.attempt.quiet_ns) for client, case in self._quiet.items()]


def _refusal_of(attempt: Attempt) -> str:
    """Why the client does not come, if it said so."""
    return attempt.redirect.refusal or "" if attempt.redirect is not None else ""
