"""The actions of the takeover states: what happens when a client enters a state or times out in it.

The constructor binds the states to the methods here. A successful takeover runs `begin`, `take_turn`,
`Claims._claim`, `_install`, `_redirect`, `_commit` and `_serve`. slots.py decides when a client may take the
next step, and retries.py handles a takeover that does not succeed.

The client's authenticated response is the commit point. Until then the record remains a copy of the former
owner's, and this gateway sends the client no ESP (rule R7). Armed clients get theirs earlier: groups.py.
The holder of a `lan` or `command` address also commits the clients that stay silent: serving.py.
"""

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.contact import may_contact
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import SendRedirect, with_endpoints
from gossipsa.core.failover.state.states import AWAITING_CLIENT, IN_TAKEOVER, INSTALLED, Event, State
from gossipsa.core.failover.takeover.dead_gateways import DeadGateways
from gossipsa.core.failover.takeover.installing import Installs
from gossipsa.core.failover.takeover.late_rekeys import LateRekeys, spis_in_use
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.core.failover.takeover.priority import FORMER_OWNER_WAIT_NS, TakeoverPriority
from gossipsa.core.failover.takeover.redirected_owners import RedirectedOwners
from gossipsa.core.failover.takeover.retries import TakeoverRetries
from gossipsa.core.failover.takeover.serving import Reason, why_not_serve
from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Step
from gossipsa.core.failover.takeover.slots import TakeoverSlots
from gossipsa.core.model.effects import RestoreClient
from gossipsa.core.model.failover_messages import OfferOutcome
from gossipsa.core.model.final_states import FinalState
from gossipsa.core.model.presumption import digest_of
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy, RecordVersion
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.security_association import ClientState, IkeSpis

_PROBED_NS = 1_000_000_000
"""Liveness probes have normally decided within this time whether a dead gateway's IKE daemon is running."""
_FOLLOWED_NS = 1_500_000_000
"""A service address that follows its released clients has left within this time."""


class Takeovers(FailoverComponent):
    """Takes clients from a stored copy to service, a limited number at a time."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        priority: TakeoverPriority,
        numbers: TakeoverNumbers,
        lifetimes: Lifetimes,
        redirected_owners: RedirectedOwners,
        pinholes: NatPinholes,
        dead_gateways: DeadGateways,
    ) -> None:
        super().__init__(shared)
        self._priority = priority
        self._numbers = numbers
        self._redirected_owners = redirected_owners
        self._pinholes = pinholes
        self._dead_gateways = dead_gateways
        self.installs = self._installs = Installs(shared, numbers=numbers, lifetimes=lifetimes)
        self._slots = TakeoverSlots(shared)
        self.retries = TakeoverRetries(
            shared, priority=priority, installs=self._installs, lifetimes=lifetimes
        )
        self.late_rekeys = LateRekeys(shared, numbers=numbers)
        self.reinstallations = self.late_rekeys.reinstallations
        self._deferred: dict[ClientId, ClientContext] = {}
        """Takeovers whose installation is deferred: see `redirect_quietly`."""

        self._contexts.when_entered(State.REPLICA, self._end, since=IN_TAKEOVER)
        self._contexts.when_entered(State.WAITING, self._wait, since=IN_TAKEOVER)
        self._contexts.when_waited(State.WAITING, self._wait_timed_out)
        self._contexts.when_entered(State.INSTALLING, self._install)
        self._contexts.when_entered(State.INSTALLING, self._begin_forwarding, since=(State.WAITING,))
        self._contexts.when_entered(State.REDIRECTING, self._redirect)
        self._contexts.when_entered(State.REDIRECTING, self._redirect_ready, since=(State.READY,))
        self._contexts.when_entered(State.REDIRECTING, self._note_burst, since=(State.WAITING,))
        self._contexts.when_waited(State.REDIRECTING, self._send_redirect)
        self._contexts.when_entered(State.ACTIVATING, self._commit)
        self._contexts.when_entered(State.OURS, self._serve, since=IN_TAKEOVER)

    # Starting a takeover

    def begin(self, record: ClientRecord, *, is_our_turn: bool = False, now_ns: int) -> ClientContext:
        """Begin a takeover. It first waits for nearer replicas, unless `is_our_turn` is set."""
        context = self._contexts.begin_takeover(record.client, TakeoverAttempt.of(record), now_ns=now_ns)
        turn_ns = 0 if is_our_turn else self._turn_ns(record)
        if turn_ns:
            self._contexts.wait(context, until_ns=now_ns + turn_ns)
        else:
            self.take_turn(context, now_ns)
        return context

    def join(self, record: ClientRecord, *, is_released: bool, until_ns: int, now_ns: int) -> None:
        """Begin the takeover of a client for which other standbys are already waiting (custody.py)."""
        attempt = TakeoverAttempt.of(record)
        attempt.released, attempt.held_until_ns = is_released, until_ns
        context = self._contexts.begin_takeover(record.client, attempt, now_ns=now_ns)
        # The client may wake up and send here while another gateway has the turn.
        self._contexts.listen(context, record.state.ike_sa.spis)
        self._wait(context, now_ns)

    def begin_with_consent(self, record: ClientRecord, *, now_ns: int) -> bool:
        """Begin the target's side of a switchover, which needs no claim.

        Returns:
            False if this gateway cannot serve the client, lacks a lane for one of its keys, or already has
            its IKE_SA under another client ID.
        """
        attempt = TakeoverAttempt.with_consent(record)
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
        copy is dropped when a new owner announces itself, or when its departure has ended (departures.py).
        A takeover from it uses the lanes that were set aside, or else rekeys before any ESP.

        A client that is stranded or has no replica is taken over at once.
        """
        is_known = record.client in self._store or self._contexts.is_being_taken(record.client)
        if is_known or not self._replicator.is_released(record.client) or not self._store.has_room(record):
            return
        self._store.put(RecordCopy(record=record))
        self._notifications.client_released(record, now_ns)
        if self.is_stranded(record) or not record.replicas:
            context = self.begin(record, now_ns=now_ns)
        else:
            # A service address that is still here may be about to follow the client to a replica.
            # mark: client-kept-while-its-address-leaves
            context = self._contexts.begin_takeover(record.client, TakeoverAttempt.of(record), now_ns=now_ns)
            is_here = self._advertised_addresses.is_address_here(record.state.ike_sa.local.address)
            self._contexts.wait(
                context, until_ns=now_ns + (_FOLLOWED_NS if is_here else FORMER_OWNER_WAIT_NS)
            )
        context.attempt.released = True

    def replica_failed(self, *, now_ns: int) -> None:
        """Shorten the wait for released clients that have no live replica left."""
        for client in self._store.clients_of(self._me.gateway):
            self.hurry_if_last(client, now_ns=now_ns)

    def hurry_if_last(self, client: ClientId, *, now_ns: int) -> None:
        """Shorten the wait for one released client, if it has no live replica left."""
        context, copy = self._contexts.detach(client), self._store.peek(client)
        if context is None or copy is None or context.state is not State.WAITING:
            return
        # A client of a service address is taken over when the address comes back.
        has_address = self._advertised_addresses.is_service_address(copy.address)
        if not has_address and not self._priority.is_left_to_replicas(copy):
            # mark: released-client-taken-back
            self._contexts.wait(context, until_ns=now_ns + _PROBED_NS)

    def is_stranded(self, record: ClientRecord) -> bool:
        """True if other clients keep a released client's service address here, so no replica can reach it."""
        address = record.state.ike_sa.local.address
        is_here = self._advertised_addresses.is_address_here(address)
        return bool(is_here and self._replicator.index.at(address))

    # Clients that come from a group: see groups.py

    def continue_armed(
        self, context: ClientContext, record: ClientRecord, armed: ClientState, *, now_ns: int
    ) -> None:
        """Continue with a client whose prepared SAs the driver was told to send."""
        state = with_endpoints(record.state, local=armed.ike_sa.local, remote=armed.ike_sa.remote)
        self._installs.note_installed(context, record, state, now_ns)
        self._contexts.fire(context, Event.FORWARDED, now_ns=now_ns)

    def continue_redirected(
        self, context: ClientContext, record: ClientRecord, *, due_ns: int, now_ns: int
    ) -> None:
        """Retransmit a burst's redirect from `due_ns` on. The client is installed after its response."""
        if (copy := self._store.peek(context.client)) is not None:
            record = record.with_ceilings({key.outbound_spi: key.ceiling for key in copy.keys})
            record = record.with_counters(copy.read_counters())
        context.attempt.record, context.attempt.ranges = record, self._numbers.free_ranges(record)
        self._contexts.note_inbound_spis(context, *(child.inbound_spi for child in record.state.children))
        self._contexts.fire(context, Event.REDIRECTED, now_ns=now_ns)
        self._contexts.wait(context, until_ns=due_ns)

    def _note_burst(self, context: ClientContext, now_ns: int) -> None:
        context.attempt.redirect_began(now_ns)
        self._report_burst(context)

    def _report_burst(self, context: ClientContext) -> None:
        owner = context.attempt.owner
        self._outbox.report("redirect-sent", client=context.client, gateway=owner, detail="in a burst")

    def _begin_forwarding(self, context: ClientContext, _: int) -> None:
        context.attempt.begin_forwarding()

    def forwarded(self, client: ClientId, *, has_traffic: bool, now_ns: int) -> None:
        """Handle the driver's result for such a client. Without traffic, it is installed like any other."""
        context = self._contexts.detach(client)
        if context is None or context.state is not State.INSTALLING or context.cause is not Event.FORWARDED:
            return
        if has_traffic:
            if context.attempt.redirect is None:
                self._outbox.report("client-forwarding", client=client, gateway=context.attempt.owner)
            self._contexts.fire(context, Event.INSTALLED_AHEAD, now_ns=now_ns)
            if context.installed.unheard is not None and context.attempt.remote is not None:
                self._contexts.fire(context, Event.CLIENT_SPOKE, now_ns=now_ns)
        else:
            self._installs.end_forwarding(context.attempt)
            self.failed(context, "the prepared SAs could not be installed", now_ns=now_ns)
            self.try_again(client, now_ns=now_ns)

    def await_turn(self, context: ClientContext, now_ns: int) -> None:
        """Let a waiting client's other replicas go first, as far as they come before this gateway."""
        self._wait(context, now_ns)

    # Scheduling: see slots.py

    @property
    def is_moving(self) -> bool:
        return self._slots.is_busy

    @property
    def room(self) -> int:
        return self._slots.room

    @property
    def room_for_many(self) -> int:
        return self._slots.room_for_many

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return now_ns if self._slots.has_work else None

    def tick(self, *, now_ns: int) -> None:
        self._slots.claim_waiting(now_ns=now_ns)

    def fill_slots(self, *, has_backlog: bool = False, now_ns: int) -> None:
        self._slots.fill(has_backlog=has_backlog, now_ns=now_ns)

    def take_turn(self, context: ClientContext, now_ns: int) -> None:
        if self._why_not_install(context, now_ns):
            # mark: standby-waits-for-address
            self.retries.await_address(context, now_ns)
        else:
            self._slots.claim(context, now_ns)

    def _why_not_install(self, context: ClientContext, now_ns: int) -> Reason | None:
        return why_not_serve(ClientFacts(self._shared, context, Step.INSTALL, now_ns))

    # The path to ownership

    def _wait(self, context: ClientContext, now_ns: int) -> None:
        """Re-enter `waiting`: set the time of the next claim, unless the owner is alive."""
        context.attempt.phase = None
        record = self._store.get(context.client)
        if record is None:
            self._contexts.fire(context, Event.SUPERSEDED, now_ns=now_ns)
        elif not self.retries.leave_to_owner(context, now_ns):
            is_deferred = context.cause is Event.CLAIM_DEFERRED
            wait_ns = self._settings.claim_retry_ns if is_deferred else self._turn_ns(record)
            self._contexts.wait(context, until_ns=now_ns + wait_ns)

    def _turn_ns(self, record: ClientRecord) -> int:
        """Return how long to leave a client to nearer replicas."""
        address = record.state.ike_sa.local.address
        if record.owner == self._me.gateway and record.replicas:
            if self._priority.is_back_at(record.epoch, address):
                return self._settings.claim_retry_ns
            return self._priority.former_owner_wait_ns(address)
        return self._priority.wait_ns(record.replicas, address)

    def _wait_timed_out(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `waiting`: claim the client, unless it is better left to another replica.

        A client that no replica has claimed yet keeps waiting while a nearer replica works through the same
        owner's clients. A copy made by `stand_by` is not used while a replica is live, or while a
        replica's IKE daemon may be serving the client.
        """
        copy, until_ns = self._store.peek(context.client), 0
        if copy is not None and self._priority.is_left_to_replicas(copy):
            if context.client not in self._shared.departures and context.client not in self._shared.entrusted:
                self.drop_copy(context.client, copy.epoch, now_ns=now_ns)
                return
            until_ns = now_ns + FORMER_OWNER_WAIT_NS
        elif copy is not None and copy.owner == self._me.gateway and self._may_be_served(copy):
            until_ns = now_ns + _PROBED_NS
        elif copy is not None and context.attempt.promised == copy.epoch:
            until_ns = self._priority.nearer_at_work_until_ns(context.attempt.owner, copy.replicas)
        if now_ns < until_ns:
            self._contexts.wait(context, until_ns=until_ns)
        else:
            self.take_turn(context, now_ns)

    def _may_be_served(self, copy: PackedRecord) -> bool:
        if self._advertised_addresses.is_address_here(copy.address):
            return False
        return any(self._dead_gateways.is_vetoed(replica.gateway) for replica in copy.replicas)

    def _install(self, context: ClientContext, now_ns: int) -> None:
        """Enter `installing`: check for clashes with other clients, and install the SAs or defer that."""
        attempt, record = context.attempt, self._store.get(context.client)
        assert record is not None
        if self._why_not_install(context, now_ns):
            self.failed(context, "its service address has left this gateway", now_ns=now_ns)
            return
        if any(other != record.client for other in self._replicator.index.of_peer(record.state)):
            self.redirect_quietly(context, now_ns=now_ns)
        if attempt.is_deferred and self._is_served_here(record):
            # An IKE_SA can be installed only once: see connections.py.
            # mark: twin-record-noted
            context.twin = record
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
        if attempt.is_deferred and self._ike_daemon.is_stopped:
            # Do not redirect a client that could not be installed after its response.
            self.failed(context, "the IKE daemon is down", now_ns=now_ns)
            return
        known = record.state.ike_sa.remote
        remote = attempt.remote or self._pinholes.seen_at(context.client, known, now_ns=now_ns)
        if not self._installs.install(context, record, remote=remote, now_ns=now_ns):
            self.failed(context, "the client's record cannot be installed on this gateway", now_ns=now_ns)
            return
        self._contexts.listen(context, *spis_in_use(record.state))
        if attempt.is_deferred:
            self._contexts.fire(context, Event.INSTALLED, now_ns=now_ns)
        elif self._final_state(context) is None:
            self._probe_path(attempt)

    def installed(self, context: ClientContext, *, now_ns: int) -> None:
        """Continue with a client whose SAs are in the kernel."""
        self._contexts.fire(context, Event.INSTALLED, now_ns=now_ns)

    def _is_served_here(self, record: ClientRecord) -> bool:
        """True if an owned client has the same IKE_SA as `record`."""
        others = map(self._replicator.get, self._replicator.index.of_peer(record.state))
        return any(owned is not None and owned.record.state.shares_ike_sa(record.state) for owned in others)

    def _is_duplicate_takeover(self, context: ClientContext, record: ClientRecord) -> bool:
        """True if another takeover has installed the same IKE_SA. The client would confirm both redirects."""
        others = self._contexts.listening_on(record.state.ike_sa.spis)
        return any(other is not context and other.state in INSTALLED for other in others)

    def _probe_path(self, attempt: TakeoverAttempt) -> None:
        """Probe the path from a service address during installation, so the redirect is not delayed."""
        if attempt.redirect is not None:
            for effect in attempt.redirect.as_effects(attempt.redirect.path_tests() or ()):
                self._outbox.do(effect)

    def _redirect_ready(self, context: ClientContext, now_ns: int) -> None:
        """Enter `redirecting` from `ready`: build the redirect, unless the client has answered a burst."""
        attempt = context.attempt
        if attempt.redirect is not None and attempt.redirect.answered is not None:
            self._report_burst(context)
            self._contexts.fire(context, Event.ANSWERED, now_ns=now_ns)
            self._notifications.client_committed(context, now_ns)
        elif attempt.redirect is None and not self._installs.prepare_redirect(context):
            self._contexts.fire(context, Event.FAILED, now_ns=now_ns)
        else:
            self._redirect(context, now_ns)

    def _presume_at_once(self, context: ClientContext, now_ns: int) -> bool:
        """Commit a client of a crowd or of an exact move. Return False if it has to be contacted first."""
        attempt, final = context.attempt, self._final_state(context)
        attempt.is_in_crowd = final is not None or (
            attempt.is_in_crowd and context.cause is not Event.INSTALLED
        )
        if not attempt.is_in_crowd:
            return False
        attempt.redirect_began(now_ns)
        if self._why_not_presume(context, now_ns):
            return False
        attempt.final = final
        if attempt.remote and attempt.redirect and (newest := self._store.get(context.client)):
            # The IKE daemon gets the request of a client that roams, and moves its SAs by itself.
            attempt.redirect.remote = newest.state.ike_sa.remote
        self._contexts.fire(context, Event.PRESUMED, now_ns=now_ns)
        self._notifications.client_committed(context, now_ns)
        return True

    def _final_state(self, context: ClientContext) -> FinalState | None:
        """Return the former owner's statement, if it is exact, and describes what this takeover has."""
        state, _ = self._shared.final_states.get(context.client, (None, 0))
        attempt, copy = context.attempt, self._store.peek(context.client)
        if state is None or state.doubt or copy is None or attempt.record is None or not attempt.released:
            return None
        is_contacted = attempt.redirect is not None and attempt.redirect.end_message_id > 0
        if (
            is_contacted
            or attempt.has_lost_rival
            or copy.epoch != state.epoch
            or copy.sequence < state.sequence
        ):
            return None
        return state if digest_of(attempt.record.state) == state.digest else None

    def _why_not_presume(self, context: ClientContext, now_ns: int) -> Reason | None:
        """Ask whether to commit a client without its answer, and time its silence meanwhile."""
        facts = ClientFacts(self._shared, context, Step.COMMIT, now_ns)
        if facts.may_contact:
            context.attempt.note_address(is_held_alone=facts.is_sole_holder, now_ns=now_ns)
        return why_not_serve(facts)

    def _redirect(self, context: ClientContext, now_ns: int) -> None:
        """Enter `redirecting`: send the first redirect, unless the client needs none."""
        if self._presume_at_once(context, now_ns):
            return
        attempt = context.attempt
        attempt.is_in_crowd = False
        attempt.redirect_began(now_ns)
        self._slots.redirected(context, now_ns)
        if not attempt.is_owner_aware and attempt.owner != self._me.gateway:
            self._redirected_owners.add(GatewayInstance(attempt.owner, attempt.base.boot))
        self._outbox.report("redirect-sent", client=context.client, gateway=attempt.owner)
        self._send_redirect(context, now_ns)

    def _send_redirect(self, context: ClientContext, now_ns: int) -> None:
        """Transmit the redirect and set the retransmission timer, or fire UNANSWERED if no tries are left."""
        attempt, redirect = context.attempt, context.attempt.redirect
        assert redirect is not None
        reason = self._why_not_presume(context, now_ns)
        if reason is Reason.OWNER_ANSWERS:
            self._contexts.wait(context, until_ns=now_ns + self._settings.claim_retry_ns)
            return
        if reason is None:
            self._contexts.fire(context, Event.PRESUMED, now_ns=now_ns)
            self._notifications.client_committed(context, now_ns)
            return
        sending = redirect.next_sending() if reason.awaits_client else None
        if reason is Reason.RECORD_OUTDATED:
            # Nothing more is sent on this IKE_SA, but the retry needs to know whether the path tests ran out.
            redirect.next_sending()
        # A switchover gives up early, because the owner can go on serving the client.
        is_exhausted = (
            attempt.consented and attempt.redirecting.sendings > self._settings.redirect_sendings_a_message_id
        )
        if sending is None or is_exhausted:
            self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)
            return
        requests, wait_ns = sending
        attempt.redirecting.sendings += 1
        self._slots.transmitted(context)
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
        self._contexts.wait(context, until_ns=now_ns + max(wait_ns, self._slots.overdue_ns))

    def _commit(self, context: ClientContext, now_ns: int) -> None:
        """Enter `activating`: from now on this gateway owns the client, even if activation fails."""
        if context.cause is Event.ANSWERED:
            self._slots.answered(context, now_ns)
        self._installs.commit(context, now_ns=now_ns)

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

    def _end(self, context: ClientContext, _: int) -> None:
        """Enter `copy` after a takeover: tell a live owner if its client may have been redirected."""
        attempt = context.attempt
        self._deferred.pop(context.client, None)
        if context.cause is Event.OWNER_ALIVE:
            self._notices.ask_to_reclaim(context, attempt.owner)
            # mark: client-returned-to-restarted-owner
            if attempt.epoch != attempt.base and (record := self._store.get(context.client)) is not None:
                # A restarted owner did not get this record if it asked for it after the claim.
                self._notices.remind_restarted_owner(record)

    # Inputs during a takeover

    def failed(self, context: ClientContext, reason: str, *, now_ns: int) -> None:
        """Fire FAILED because a step of the takeover could not be carried out."""
        if context.state is State.INSTALLING:
            context.attempt.failure = reason
        self._contexts.fire(context, Event.FAILED, now_ns=now_ns)

    def superseded(
        self, client: ClientId, epoch: Epoch | None, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """Abort the client's takeover, if there is one, because its copy is outdated.

        Args:
            epoch: the epoch of a newly received record, or None to abort unconditionally. An epoch that is
                not above the copy's aborts nothing.
            by: the client's owner. It is asked to reclaim the client if a redirect was already sent.
        """
        context = self._contexts.detach(client)
        if context is None or (epoch is not None and epoch <= context.attempt.base):
            return
        context.attempt.over = True
        if by is not None:
            self._notices.ask_to_reclaim(context, by)
        self._contexts.fire(context, Event.SUPERSEDED, now_ns=now_ns)

    def drop_copy(
        self, client: ClientId, epoch: Epoch, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """Abort any takeover of the client, and drop its copy unless that is newer than `epoch`."""
        self.superseded(client, None, by=by, now_ns=now_ns)
        self._store.drop(client, epoch)

    def leave_to_twin(self, client: ClientId, owner: GatewayName, twin: RecordVersion) -> None:
        """Ask the gateway that owns the same IKE_SA under another ID to reclaim a redirected client."""
        context = self._contexts.detach(client)
        if context is not None and context.attempt.has_sent:
            redirect = context.attempt.redirect
            next_message_id = redirect.message_ids_left().start if redirect is not None else 0
            self._notices.tell_owner(owner, twin.client, twin.epoch, OfferOutcome.GAVE_UP, next_message_id)

    def released(self, context: ClientContext, *, now_ns: int) -> None:
        """Record that the owner is alive but has released the client. Redirect or retry it again at once."""
        attempt = context.attempt
        is_new = not attempt.released
        attempt.released = True
        if is_new and context.state is State.REDIRECTING and attempt.redirect is not None:
            redirected, newest = attempt.record, self._store.get(context.client)
            if redirected and newest and newest.state.ike_sa.remote != redirected.state.ike_sa.remote:
                # The client roamed during the redirect, and updated its address with the owner.
                attempt.redirect.remote = attempt.remote or newest.state.ike_sa.remote
            # mark: redirect-restarted
            attempt.redirect.begin_again()
            self._send_redirect(context, now_ns)
        # mark: held-client-retried
        elif is_new and context.state is State.HELD:
            self.retries.retry(context, now_ns)
        elif is_new and context.state is State.REMOVING:
            attempt.is_release_unused = True

    def redirect_now(self, spis: IkeSpis, *, now_ns: int) -> None:
        """Redirect or retry at once, because the path to this IKE_SA's client has just become usable."""
        self.late_rekeys.path_opened(spis, now_ns=now_ns)
        for context in self._contexts.listening_on(spis):
            if context.state is State.REDIRECTING:
                self._send_redirect(context, now_ns)
            elif context.state is State.HELD:
                self.retries.retry_or_give_up(context, now_ns)
            elif context.state is State.INSTALLING:
                self._probe_path(context.attempt)

    def redirect_again(self, context: ClientContext, *, now_ns: int) -> None:
        """Redirect a client at once that has just been heard. Its earlier silence ends no switchover."""
        context.attempt.redirecting.sendings = 0
        self._send_redirect(context, now_ns)

    def esp_seen(self, spi: int, source: Endpoint, address: IpAddress, *, now_ns: int) -> None:
        """Look for a silent client at the new NAT port from which its SPI has come to a service address.

        The packet is not authenticated, but the client's response will be. An owner's kernel does this.
        """
        for context in self._contexts.takeovers_with_inbound_spi(spi):
            attempt, redirect = context.attempt, context.attempt.redirect
            if redirect is None or attempt.record is None or redirect.local.address != address:
                continue
            is_new_port = redirect.remote.address == source.address and redirect.remote != source
            is_waiting = attempt.has_failed or not self._advertised_addresses.may_serve_unheard(address)
            if is_new_port and is_waiting and is_encapsulated(attempt.record.state.ike_sa):
                # mark: new-nat-port-tried
                attempt.heard_at(source)
                redirect.begin_again()
                self.redirect_now(redirect.spis, now_ns=now_ns)

    def pinhole_opened(self, client: ClientId, pinhole: Endpoint, *, now_ns: int) -> None:
        """Send the pending redirect through a newly opened NAT pinhole, or retry a held client."""
        context = self._contexts.detach(client)
        if (
            context is not None
            and context.state is State.REDIRECTING
            and (redirect := context.attempt.redirect)
            and may_contact(context, self._isolation, now_ns=now_ns)
        ):
            for data in redirect.for_further_address():
                self._outbox.do(
                    SendRedirect(client=client, source=redirect.local, destination=pinhole, data=data)
                )
        else:
            self.try_again(client, now_ns=now_ns)

    def try_again(self, client: ClientId, *, now_ns: int) -> None:
        """Retry a held client now, because the cause of its failure may be gone."""
        context = self._contexts.detach(client)
        if context is not None and context.state is State.HELD:
            self.retries.retry(context, now_ns)

    def ike_daemon_started(self, *, now_ns: int) -> None:
        """Retry the failed installations."""
        for context in self._contexts.takeovers():
            if context.attempt.failure:
                self.try_again(context.client, now_ns=now_ns)

    def redirect_quietly(self, context: ClientContext, *, now_ns: int) -> None:
        """Defer the installation until the client answers, and remove any SAs that are already installed.

        This gateway serves another connection of the same peer, whose traffic the takeover's outbound block
        would interrupt (connections.py).
        """
        attempt, installed = context.attempt, context.installed
        if context.state is State.ACTIVATING:
            return
        if installed.provisional is not None and context.state in (State.INSTALLING, *AWAITING_CLIENT):
            if attempt.redirect is None and not self._installs.prepare_redirect(context):
                self._contexts.fire(context, Event.SUPERSEDED, now_ns=now_ns)
                return
            self._installs.uninstall(context)
            installed.provisional = None
            if context.state is State.READY and attempt.redirect and attempt.redirect.answered is None:
                self._contexts.fire(context, Event.SLOT_FREE, now_ns=now_ns)
        if not attempt.is_deferred:
            attempt.defer_install(now_ns)
            self._deferred[context.client] = context

    def redirected_quietly(self) -> list[tuple[ClientId, int]]:
        """Return the clients whose installation is deferred, held ones included, and since when."""
        return [(client, context.attempt.deferred_ns or 0) for client, context in self._deferred.items()]
