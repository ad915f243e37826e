"""The core of one gateway: inputs in, effects out. It has no IO, clock or randomness of its own.

A driver, such as the daemon or the simulator, passes every input to `Gateway.handle` and performs the
returned effects in order. It passes `TimerDue` when `next_deadline_ns` is reached.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from random import Random

from gossipsa.core.clients.clients import Clients
from gossipsa.core.clients.liveness_checks import is_routine_check
from gossipsa.core.clients.scheduler import Entry, Scheduler, Step
from gossipsa.core.drain import Drain
from gossipsa.core.first_contact import FirstContact, is_unsealed
from gossipsa.core.inspection.driver_facts import DriverFacts
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.membership_changes import MembershipChanges
from gossipsa.core.mesh.contacts import Contacts
from gossipsa.core.mesh.introductions import Introductions
from gossipsa.core.mesh.mesh_message import Gossip, MeshMessage, OfferTrust, PassTrust
from gossipsa.core.mesh.mesh_port import MeshPort
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.mesh.own_metadata import OwnMetadata
from gossipsa.core.mesh.renewed_identities import PassIdentities, RenewedIdentities
from gossipsa.core.mesh.trust_keeper import TrustKeeper
from gossipsa.core.model import inputs
from gossipsa.core.model.batches import batched
from gossipsa.core.model.effects import Effect, HeardFromGateway, Report, SendDatagram
from gossipsa.core.model.inputs import (
    FaultsFound,
    IdentitiesGiven,
    SayToGateway,
    StopDrainRequested,
    UplinkChecked,
)
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.questions import Question
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.replica_set import ReplicaSet
from gossipsa.core.replication.placement import Placement
from gossipsa.core.steady_time import SteadyTime
from gossipsa.core.swim.member import MemberView
from gossipsa.core.swim.swim import Swim
from gossipsa.core.tickets.given_keys import GivenKeys
from gossipsa.core.timers import earliest
from gossipsa.core.tracking import Tracker
from gossipsa.identifiers import BootId, ClientId, Endpoint, GatewayInstance, GatewayName
from gossipsa.status import ClientStatus, GatewayStatus
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.sessions import Channel, Sessions

_PLACEMENT_INTERVAL_NS = 1_000_000_000
_STALL_NS, _OVERDUE_NS = 400_000_000, 50_000_000
"""A gap between two runs that can cost a service address, and the missed deadline that makes it a stall."""
_DEPARTURES = ("client-released", "client-handed-over")
_DATAGRAMS = frozenset({SendDatagram})


class Gateway:
    """The core of one gateway.

    Args:
        boot: the instance ID: 16 random bytes, new at every start.
        random: a seeded generator for choices such as probe order and jitter.
        entropy: returns the given number of unpredictable bytes, for keys, nonces and cookies.
        unix_ms: returns the date, or 0 for none. It only labels new sessions.
        remembered: members' endpoints, as the previous instance saved them with `RememberMembers`.
        called_owners: the owners whose clients the previous instance redirected, as it saved them with
            `RememberCalledOwners`.
        driver_facts: what the status must show beyond the inputs.
        is_hybrid: add ML-KEM to mesh handshakes. Only a simulator should turn it off, to get reproducible
            mesh packets: encapsulation draws from OpenSSL's generator.

    Attributes:
        inspection: answers operators' queries, without affecting the gateway.

    Raises:
        ConfigurationError: the settings are inconsistent.
    """

    def __init__(
        self,
        *,
        settings: GatewaySettings,
        keyring: Keyring,
        boot: BootId,
        random: Random,
        entropy: Callable[[int], bytes],
        unix_ms: Callable[[], int] = int,
        remembered: tuple[Endpoint, ...] = (),
        called_owners: tuple[GatewayInstance, ...] = (),
        driver_facts: DriverFacts | None = None,
        is_hybrid: bool = True,
    ) -> None:
        self._settings = settings
        self._keyring = keyring
        me = GatewayInstance(keyring.name, boot)
        self._outbox = Outbox()
        self._counts: Counter[str] = Counter()
        self._own_metadata = OwnMetadata(settings)
        self._drain_state = Drain(absence_ns=settings.takeover.ike_daemon_absence_ns)
        self._tracker = Tracker(self._outbox)
        self._is_tracking = False
        """True once the driver has reported results of checks."""
        self._is_tracking_due = False
        sessions = Sessions(keyring=keyring, boot=boot, entropy=entropy, is_hybrid=is_hybrid)
        self._introductions = Introductions(
            keyring=keyring, own=settings.mesh_endpoint, entropy=entropy, outbox=self._outbox
        )
        self._trust = TrustKeeper(keyring=keyring, random=random, outbox=self._outbox)
        self._renewed = RenewedIdentities(keyring=keyring, random=random, outbox=self._outbox)
        self._contacts = Contacts(settings.seeds, remembered)
        self._swim = Swim(
            settings=settings.swim,
            name=keyring.name,
            boot=boot,
            endpoint=settings.mesh_endpoint,
            metadata=self._own_metadata.encoded(),
            random=random,
            credentials=keyring,
            site_of=keyring.site_of,
        )
        self._mesh = MeshView(self._swim, keyring)
        self._port = MeshPort(
            keyring=keyring,
            sessions=sessions,
            introductions=self._introductions,
            contacts=self._contacts,
            swim=self._swim,
            mesh=self._mesh,
            outbox=self._outbox,
        )
        self._left_in_drain: set[ClientId] = set()
        given_keys = GivenKeys(keyring=keyring, entropy=entropy)
        self._clients = Clients(
            me=me,
            settings=settings,
            keyring=keyring,
            peers=self._mesh,
            given_keys=given_keys,
            outbox=self._outbox,
            random=random,
            entropy=entropy,
            unix_ms=unix_ms,
            redirected_owners=called_owners,
        )
        store = self._clients.store
        replicator = self._replicator = self._clients.replicator
        self._replica_set = ReplicaSet(
            copies=settings.replication.replicas,
            placement=Placement(
                owner=keyring.name,
                site=keyring.own.site,
                zone=keyring.own.zone,
                settings=settings.replication,
            ),
            replicator=replicator,
            store=store,
            swim=self._swim,
            mesh=self._mesh,
            port=self._port,
            contacts=self._contacts,
            outbox=self._outbox,
            awaited=given_keys.owners,
        )
        self._membership = MembershipChanges(
            swim=self._swim,
            mesh=self._mesh,
            port=self._port,
            replica_set=self._replica_set,
            trust=self._trust,
            clients=self._clients,
            outbox=self._outbox,
        )
        self._first_contact = FirstContact(
            keyring=keyring,
            sessions=sessions,
            introductions=self._introductions,
            contacts=self._contacts,
            trust=self._trust,
            swim=self._swim,
            mesh=self._mesh,
            port=self._port,
            membership=self._membership,
            outbox=self._outbox,
        )
        self.inspection = Inspection(
            me=me,
            keyring=keyring,
            swim=self._swim,
            mesh=self._mesh,
            port=self._port,
            drain=self._drain_state,
            replicator=replicator,
            store=store,
            clients=self._clients,
            tracker=self._tracker,
            driver=driver_facts or DriverFacts(),
        )
        self._housekeeping = self._schedule_housekeeping()
        self._placement_due_ns: int | None = None
        self._time = SteadyTime()
        self._last_run_ns = 0
        self._clients_due_ns: int | None = None
        """The cached deadline of `Clients`. It is computed on demand, because most runs are followed at once
        by another."""
        self._finished_ns: int | None = None
        """When the last run that concerned clients ended; None once their deadline has been computed."""
        self._are_clients_due = False
        """True from the moment that the deadline of `Clients` passes until the next tick."""
        self._has_joined = False
        self._housekeeping_due_ns: int | None = None
        self._is_housekeeping_due_stale = True
        self._is_probe_only = False
        """True if the current input involved only SWIM probes, so that the end-of-run work can be skipped."""
        self._is_about_clients = True
        """True if this run may concern clients. Most runs concern only the mesh, and change nothing in it."""

    def _schedule_housekeeping(self) -> Scheduler:
        """Return the table of the parts that deal with neither SWIM nor clients.

        SWIM and `Clients` have deadlines of their own, so that a SWIM probe, by far the most frequent run,
        touches no other part.
        """
        return Scheduler(
            (
                Entry(self._membership, {Step.PREPARE: self._membership.expel_dropped}),
                Entry(self._introductions),  # Its timer is run by `FirstContact.tick`.
                Entry(
                    self._first_contact,
                    {Step.TIMER: self._first_contact.tick, Step.PREPARE: self._first_contact.finish},
                ),
                Entry(self._port, {Step.SEND: self._send_messages}),
                Entry(
                    self._trust,
                    {
                        Step.TIMER: partial(self._trust.tick, live=self._mesh.live),
                        Step.SEND: self._send_trust,
                    },
                ),
                Entry(
                    self._renewed,
                    {Step.TIMER: partial(self._renewed.tick, self._members), Step.SEND: self._send_renewed},
                ),
                Entry(self._contacts, {Step.TIMER: self._remember_contacts}),
                Entry(self._drain_state, {Step.AFTER_TIMERS: self._drain_if_due}),
                Entry(
                    self._tracker,
                    {
                        Step.TIMER: self._tick_tracker,
                        Step.EVERY_SECOND: self._tick_tracker,
                        Step.PREPARE: self._apply_tracking,
                    },
                ),
                Entry(self._own_metadata, {Step.EVERY_SECOND: self._advertise_load}),
                Entry(
                    self._replica_set,
                    {
                        Step.EVERY_SECOND: self._replica_set.choose_in_turn,
                        Step.SEND: self._replica_set.finish,
                    },
                ),
                Entry(self._keyring, {Step.SEND: lambda now_ns: self._report_refused()}),
            )
        )

    def handle(self, event: inputs.Input, *, now_ns: int) -> tuple[Effect, ...]:
        """Handle one input and return the effects, in order. Invalid network data never raises."""
        return self.handle_all((event,), now_ns=now_ns)

    def handle_all(self, events: Iterable[inputs.Input], *, now_ns: int) -> tuple[Effect, ...]:
        """Handle several waiting inputs in one run, so that the end-of-run work is done only once."""
        now_ns = self._time.read(now_ns)
        if now_ns - self._last_run_ns >= _STALL_NS:
            self._check_for_stall(now_ns)
        self._last_run_ns = now_ns
        self._keyring.calendar.advance(now_ns)
        are_clients_due = self._clients_due_ns is not None and now_ns >= self._clients_due_ns
        self._are_clients_due |= are_clients_due
        self._is_about_clients, is_probe_only = False, True
        for event in events:
            self._is_probe_only = False
            self._dispatch(event, now_ns)
            is_probe_only &= self._is_probe_only
        if (
            self._is_about_clients
            or self._membership.has_news
            or not (is_probe_only and self._sent_only_udp())
        ):
            # The answer to a mere probe does not wait for the next batch of a large takeover.
            self._is_about_clients |= are_clients_due
            self._finish(now_ns)
            self._is_housekeeping_due_stale = True
        self._replicator.lack.now_ns = now_ns
        effects, self._outbox.effects = self._outbox.effects, []
        for effect in effects:
            if isinstance(effect, Report):
                self._counts[effect.event] += effect.count
                self.inspection.note(effect, now_ns=now_ns)
                if effect.event in _DEPARTURES and effect.client and self._drain_state.reasons:
                    self._left_in_drain.add(effect.client)
        return tuple(effects)

    def can_wait(self, event: inputs.Input) -> bool:
        """True if an input may wait a moment for the next run, instead of causing one."""
        return is_routine_check(self._replicator, event)

    def _check_for_stall(self, now_ns: int) -> None:
        """Notice a stall before the first input. SWIM may notice it only after clients' waiting packets."""
        due_ns = self.next_deadline_ns()
        if due_ns is not None and self._time.on_clock(now_ns) - due_ns >= _OVERDUE_NS:
            self._clients.resume(now_ns)

    def next_deadline_ns(self) -> int | None:
        """Return when `TimerDue` must be passed next, which may be in the past. None before `Started`."""
        if not self._clients.has_started:
            return None
        if self._is_housekeeping_due_stale:
            self._housekeeping_due_ns = self._next_housekeeping_ns()
            self._is_housekeeping_due_stale = False
        due_ns = earliest(
            self._swim.next_deadline_ns(), self._next_for_clients_ns(), self._housekeeping_due_ns
        )
        return None if due_ns is None else self._time.on_clock(due_ns)

    def _next_for_clients_ns(self) -> int | None:
        if self._finished_ns is not None:
            self._clients_due_ns = self._clients.next_deadline_ns(now_ns=self._finished_ns)
            self._finished_ns = None
        return self._clients_due_ns

    def _next_housekeeping_ns(self) -> int | None:
        """Return the next deadline of housekeeping. Placement may be a whole interval late."""
        return earliest(
            self._housekeeping.next_deadline_ns(now_ns=self._last_run_ns),
            None if self._placement_due_ns is None else self._placement_due_ns + _PLACEMENT_INTERVAL_NS,
        )

    @property
    def short_of_copies(self) -> int:
        """How many own clients have fewer acknowledged copies than they should have."""
        return self._clients.short_of_copies

    @property
    def unconfirmed_moves(self) -> int:
        """How many clients have left in the current drain, and are not known to be in another IKE daemon."""
        return sum(map(self._clients.is_unconfirmed, self._left_in_drain))

    @property
    def is_goodbye_heard(self) -> bool:
        """True once other gateways have acknowledged that this gateway is leaving the mesh."""
        return self._swim.is_goodbye_heard

    def status(self, *, now_ns: int, with_clients: bool = True) -> GatewayStatus:
        """Return the gateway's status. With `with_clients`, the time taken grows with their number."""
        now_ns = self._time.read(now_ns)
        return self.inspection.status(counts=self._counts, with_clients=with_clients, now_ns=now_ns)

    def client_statuses(self) -> tuple[ClientStatus, ...]:
        """Return only the clients of `status`."""
        return self.inspection.client_statuses()

    def each_client_status(self) -> Iterator[ClientStatus]:
        """Yield the status of each client. The core may handle inputs during the iteration."""
        return self.inspection.each_client_status()

    # Inputs

    def _dispatch(self, event: inputs.Input, now_ns: int) -> None:
        match event:
            case inputs.DatagramReceived():
                self._hear(event.data, event.source, now_ns)
                return
            case inputs.TimerDue():
                self._tick(now_ns)
                return
            case inputs.FrameReceived():
                self._hear(event.data, None, now_ns)
                return
            case UplinkChecked(works=works, has_bounced=has_bounced):
                self._clients.uplink.checked(works=works, has_bounced=has_bounced, now_ns=now_ns)
                self._is_probe_only = True
                return
        self._is_about_clients = True
        match event:
            case inputs.Started():
                self._start(event, now_ns)
            case inputs.SeedsChanged(configured=configured, resolved=resolved):
                self._contacts.set_seeds(configured, now_ns=now_ns)
                self._introductions.set_seeds((*configured, *resolved), now_ns=now_ns)
            case inputs.TrustListGiven(trust_list=data):
                self._trust.take(data, whence="the operator", now_ns=now_ns)
            case IdentitiesGiven(identities=identities):
                self._renewed.take(identities, sender=None, now_ns=now_ns)
            case inputs.DrainRequested(draining=draining):
                self._drain_state.drain(draining=draining)
                if event.reconnect or not draining:
                    self._clients.reconnect_unprotected(is_wanted=draining)
                self._apply_drain_state(now_ns)
            case StopDrainRequested(is_final=True):
                self._clients.release_silent(now_ns=now_ns)
            case StopDrainRequested(draining=draining):
                self._drain_state.drain_for_stop(draining=draining)
                self._apply_drain_state(now_ns)
                self._clients.prepare_stop(is_stopping=draining, now_ns=now_ns)
            case inputs.TrackResults():
                self._is_tracking = self._is_tracking_due = True
                self._tracker.take(event, now_ns=now_ns)
            case inputs.DrillsFailed(gateways=gateways):
                self._mesh.failed_drills = gateways
                self._replicator.place_last(gateways)
            case inputs.IkeDaemonStopped():
                self._clients.handle(event, now_ns=now_ns)
                self._drain_state.ike_daemon_stopped(now_ns=now_ns)
            case inputs.IkeDaemonStarted():
                self._clients.handle(event, now_ns=now_ns)
                self._drain_state.ike_daemon_started()
                self._apply_drain_state(now_ns)
            case inputs.AddressesFound(addresses=addresses):
                if self._own_metadata.serve_at(addresses):
                    self._swim.set_metadata(self._own_metadata.encoded(), now_ns=now_ns)
                    self._clients.handle(inputs.CapabilitiesChanged(), now_ns=now_ns)
                self._clients.handle(event, now_ns=now_ns)
            case inputs.MeshAddressFound(address=address):
                self._port.move_to(Endpoint(address, self._settings.mesh_endpoint.port), now_ns=now_ns)
            case FaultsFound():
                if self._own_metadata.report(event):
                    self._swim.set_metadata(self._own_metadata.encoded(), now_ns=now_ns)
            case SayToGateway(to=to, message=message):
                self._port.seal(to, message, Channel.STREAM, now_ns=now_ns)
            case inputs.LeaveRequested():
                self._clients.leave(now_ns=now_ns)
                self._membership.take(self._swim.leave(now_ns=now_ns), now_ns=now_ns)
            case _:
                self._clients.handle(event, now_ns=now_ns)

    def _start(self, event: inputs.Started, now_ns: int) -> None:
        self._placement_due_ns = now_ns + _PLACEMENT_INTERVAL_NS
        self._drain_state.ike_daemon_stopped(now_ns=now_ns)
        self._trust.start(now_ns=now_ns)
        self._introductions.start(
            seeds=self._settings.seeds, remembered=self._contacts.remembered, now_ns=now_ns
        )
        is_alone = self._introductions.is_alone and not event.expects_seeds
        self._clients.start(event.inherited, is_alone=is_alone, now_ns=now_ns)
        self._membership.take(self._swim.join((), now_ns=now_ns), now_ns=now_ns)
        self._first_contact.tick(now_ns=now_ns)

    def _tick(self, now_ns: int) -> None:
        needs_housekeeping = (
            self._is_housekeeping_due_stale
            or self._housekeeping_due_ns is None
            or now_ns >= self._housekeeping_due_ns
        )
        if needs_housekeeping:
            self._housekeeping.run(Step.TIMER, now_ns=now_ns)
        due_ns = self._next_for_clients_ns()
        self._membership.take(self._swim.handle_tick(now_ns=now_ns), now_ns=now_ns)
        if self._membership.has_news or self._are_clients_due or (due_ns is not None and now_ns >= due_ns):
            self._is_about_clients = True
            self._are_clients_due = False
            self._clients.tick(now_ns=now_ns)
        if needs_housekeeping:
            self._housekeeping.run(Step.AFTER_TIMERS, now_ns=now_ns)
        if self._placement_due_ns is not None and now_ns >= self._placement_due_ns:
            self._is_about_clients = True
            self._placement_due_ns = now_ns + _PLACEMENT_INTERVAL_NS
            self._clients.tell_addresses(now_ns=now_ns)
            self._housekeeping.run(Step.EVERY_SECOND, now_ns=now_ns)
        self._is_probe_only = not needs_housekeeping

    def _drain_if_due(self, *, now_ns: int) -> None:
        self._drain_state.tick(now_ns=now_ns)
        self._apply_drain_state(now_ns)

    def _advertise_load(self, *, now_ns: int) -> None:
        if self._own_metadata.count(len(self._clients), live=self._swim.live_count):
            self._swim.set_metadata(self._own_metadata.encoded(), now_ns=now_ns)

    def _remember_contacts(self, *, now_ns: int) -> None:
        if self._contacts.is_due(now_ns=now_ns):
            live = (member.endpoint for member in self._swim.members.values() if member.state.live)
            self._contacts.remember(live, outbox=self._outbox)

    def _members(self) -> Iterable[MemberView]:
        return self._swim.members.values()

    def _hear(self, data: bytes, source: Endpoint | None, now_ns: int) -> None:
        """Handle data from the mesh port. `source` is None if it came over TCP."""
        if self._port.is_silent:
            # The data is meant for the host that now has this gateway's name.
            return
        if is_unsealed(data):
            self._first_contact.hear(data, source, now_ns=now_ns)
            return
        heard = self._port.hear(data, source, now_ns=now_ns)
        if heard is not None:
            sender, message = heard
            self._hear_message(sender, message, now_ns)

    def _hear_message(self, sender: GatewayInstance, message: MeshMessage, now_ns: int) -> None:
        match message:
            case Gossip():
                refuted = self._swim.refuted
                self._membership.hear(sender, message, now_ns=now_ns)
                if self._swim.refuted != refuted:
                    # A host's clock stops while it is suspended, so only the suspicion shows its stall.
                    self._clients.resume(now_ns)
                self._is_probe_only = not message.packet.updates
            case OfferTrust():
                self._trust.hear_offer(sender.gateway, message, now_ns=now_ns)
            case PassTrust(trust_list=data):
                self._trust.take(data, whence=sender.gateway, now_ns=now_ns)
            case PassIdentities(identities=identities):
                self._renewed.take(identities, sender=sender.gateway, now_ns=now_ns)
            case _ if isinstance(message, Question):
                self._outbox.do(HeardFromGateway(sender=sender.gateway, message=message))
            case _:
                self._is_about_clients = True
                self._clients.hear(sender, message, now_ns=now_ns)

    def _tick_tracker(self, *, now_ns: int) -> None:
        self._tracker.tick(now_ns=now_ns)
        self._is_tracking_due = True

    def _apply_tracking(self, *, now_ns: int) -> None:
        """Publish the state of the checks, and drain if another gateway is healthier."""
        if not (self._is_tracking and (self._is_tracking_due or self._membership.has_news)):
            return
        self._is_tracking_due = False
        tracker, was_draining = self._tracker, self._tracker.must_drain
        failed, failing = tracker.failed, tracker.failing
        others = [name for name in self._mesh.live() if name != self._swim.name]
        tracker.note_others(sum(map(self._mesh.faults, others)))
        if self._own_metadata.track(failed=failed, failing=failing):
            self._swim.set_metadata(self._own_metadata.encoded(), now_ns=now_ns)
        tracker.decide(filter(None, map(self._mesh.metadata, others)))
        self._mesh.drains_for_faults = failed if tracker.must_drain else 0
        if tracker.must_drain != was_draining:
            self._is_about_clients = True
            self._drain_state.track(has_failed=tracker.must_drain)
            self._apply_drain_state(now_ns)

    def _apply_drain_state(self, now_ns: int) -> None:
        """Start or stop draining if the reasons have changed, and announce that to the mesh."""
        reasons = self._drain_state.reasons
        if self._own_metadata.drain(draining=bool(reasons)):
            self._left_in_drain.clear()
            self._outbox.report(
                "draining" if reasons else "undrained", detail=", ".join(reason.value for reason in reasons)
            )
            self._swim.set_metadata(self._own_metadata.encoded(), now_ns=now_ns)
            self._clients.drain(draining=bool(reasons), now_ns=now_ns)
            self._is_about_clients = True
        self._clients.evacuate(is_faulty=self._drain_state.is_faulty)

    # The end of a run

    def _sent_only_udp(self) -> bool:
        """Return True if the run only sent UDP packets. A TCP frame may be a hello, which causes
        introductions."""
        return set(map(type, self._outbox.effects)) <= _DATAGRAMS

    def _finish(self, now_ns: int) -> None:
        self._housekeeping.run(Step.PREPARE, now_ns=now_ns)
        if self._is_about_clients or self._membership.has_news or self._swim.joined is not self._has_joined:
            self._membership.has_news = False
            self._has_joined = self._swim.joined
            self._clients.finish(has_joined=self._has_joined, now_ns=now_ns)
            self._clients_due_ns, self._finished_ns = None, now_ns
        self._housekeeping.run(Step.SEND, now_ns=now_ns)

    def _send_messages(self, *, now_ns: int) -> None:
        if self._outbox.messages:
            messages, self._outbox.messages = self._outbox.messages, []
            for to, message in batched(messages):
                self._port.seal(to, message, Channel.STREAM, now_ns=now_ns)

    def _send_trust(self, *, now_ns: int) -> None:
        for to, trust_message in self._trust.take_sends():
            channel = Channel.DATAGRAM if isinstance(trust_message, OfferTrust) else Channel.STREAM
            self._port.seal(to, trust_message, channel, now_ns=now_ns)

    def _send_renewed(self, *, now_ns: int) -> None:
        self._renewed.record_enrolled(now_ns=now_ns)
        if self._renewed.take_renewed():
            self._introductions.reintroduce()
            self._swim.reintroduce(now_ns=now_ns)
        for to, renewed in self._renewed.take_sends():
            self._port.seal(to, renewed, Channel.STREAM, now_ns=now_ns)

    def _report_refused(self) -> None:
        for refused in self._keyring.take_refused():
            self._outbox.report(
                "identity-refused",
                gateway=GatewayName(refused.name) if refused.name else None,
                detail=refused.reason,
            )
