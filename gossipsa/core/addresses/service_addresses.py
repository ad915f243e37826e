"""Runs the state machine of each service address (states.py), and connects it to the rest of the core.

Moving an address moves all its clients at once, so the conditions are stricter than for a single client. The
holder must be declared dead or have left the mesh. No IKE daemon may answer at the service address or at the
holder's own address, although our uplink works. It must be our turn among the standbys. And the other
standbys that we ask must get no answer to their probes either. Any answer is a veto. The probes must come
first, because once we have the address, our own IKE daemon would answer them.

As with clients, epochs decide between two holders after a partition. The one with the lower epoch gives up
the address and its clients, unless it serves clients and the other serves none.

A group of addresses has one state and one election, under its first address. Clients, paths and freezes
belong to the single addresses.
"""

from collections.abc import Callable, Iterable, Iterator

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.advertisements import Advertisements
from gossipsa.core.addresses.election import Election
from gossipsa.core.addresses.failed_moves import FailedMoves
from gossipsa.core.addresses.inspection import AddressInspection
from gossipsa.core.addresses.moving_clients import Moves
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.pending_releases import PendingReleases
from gossipsa.core.addresses.places import AddressPlaces
from gossipsa.core.addresses.planned import PlannedPasses
from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.reachability import Reachability
from gossipsa.core.addresses.route_ranks import RouteRanks
from gossipsa.core.addresses.served_clients import AddressClients, Copies
from gossipsa.core.addresses.standbys import Standbys
from gossipsa.core.addresses.states import OURS, TRANSITIONS, AddressEvent, AddressState
from gossipsa.core.addresses.table import AddressTable
from gossipsa.core.addresses.vacancies import Vacancies
from gossipsa.core.failover.switchover.freezes import POLL_NS, Freezes
from gossipsa.core.failover.virtual_ips.unused_routes import SETTLING_NS
from gossipsa.core.model.address_messages import (
    AddressClaim,
    AddressMessage,
    AddressVerdict,
    AnswerForAddress,
    AskForAddress,
    GiveUpAddress,
    HoldReason,
    PassAddress,
    ProbedMove,
    ReportProbes,
    TellAddresses,
)
from gossipsa.core.model.effects import (
    LeaveAddress,
    ListenForClients,
    ProveAddress,
    RememberPins,
    TakeAddress,
)
from gossipsa.core.model.ike_daemon import IkeDaemon
from gossipsa.core.model.inputs import (
    AddressAction,
    AddressesThere,
    AddressFailed,
    AddressInput,
    AddressLeft,
    AddressProbeReceived,
    AddressRequested,
    AddressTaken,
    ClientHeard,
    GroupsChecked,
    ProbesHindered,
    RoutesExported,
    RoutesTracked,
    TrapsConfigured,
)
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.timers import Timers, earliest
from gossipsa.identifiers import Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.status import AddressStatus

_MS = 1_000_000
_S = 1_000 * _MS
HEARING_NS = 1_500 * _MS
"""After our start, a holder has advertised its addresses within this time of becoming reachable."""
_HEARING_MAX_NS = 10 * _S
_REVIEW_NS = 1 * _S
_TAKING_NS = 15 * _S
"""How long another standby has to take an address before we watch it again."""
_FAILED_NS = 30 * _S
"""Delay before retrying after our own host failed to add an address, unless the next standby fails too."""
_LEAVE_AGAIN_NS = 1 * _S
_RETRY_NS = 5 * _S
_DRAIN_REVIEW_NS = 100 * _MS
_CUT_OFF_NS = 2 * _S
"""If the uplink is down this soon after a standby was declared dead, that standby is presumably alive."""


class ServiceAddresses(AddressComponent):
    """The entry point of this package: handles all inputs, messages and timers for service addresses.

    Args:
        entropy: returns that many unpredictable bytes.
    """

    def __init__(
        self,
        *,
        me: GatewayInstance,
        settings: GatewaySettings,
        peers: Members,
        copies: Copies,
        moves: Moves,
        outbox: Outbox,
        entropy: Callable[[int], bytes],
        uplink: Uplink,
        freezes: Freezes | None = None,
        ike_daemon: IkeDaemon,
    ) -> None:
        shared = AddressDependencies(
            me=me,
            settings=settings,
            known=AddressTable(settings.addresses),
            peers=peers,
            standbys=Standbys(peers=peers, settings=settings.replication, addresses=settings.addresses),
            clients=AddressClients(copies, moves=moves, peers=peers, settings=settings.addresses),
            moves=moves,
            outbox=outbox,
            uplink=uplink,
        )
        super().__init__(shared)
        self._priority = AddressPriority(shared)
        self._planned = PlannedPasses(shared)
        self.failed_moves = FailedMoves(shared)
        self.reachability = Reachability(shared)
        self._inspection = AddressInspection(shared, self.reachability)
        self.places = AddressPlaces(shared, priority=self._priority, can_take=self._can_take, entropy=entropy)
        self.paths = self.places.paths
        self._ranks = RouteRanks(shared, places=self.places)
        self._news = Advertisements(shared, copies=copies, paths=self.paths, reachability=self.reachability)
        self._timers: Timers[IpAddress] = Timers()
        """Timeouts and retries in the states ASKED, HELD, LEAVING and YIELDED."""
        self._election = Election(
            shared,
            news=self._news,
            priority=self._priority,
            timers=self._timers,
            can_take=self._can_take,
            fire=self._fire,
        )
        self._vacancies = Vacancies(shared, election=self._election, priority=self._priority, fire=self._fire)
        self._pending_releases = PendingReleases(shared)
        self._freezes = freezes
        self._passing: Timers[IpAddress] = Timers()
        """The frozen addresses, which go to their `passed_to` after stop-and-copy."""
        self._acquired: list[IpAddress] = []
        self._unproven: dict[IpAddress, ServiceAddress] = {}
        self._regained: dict[IpAddress, GatewayInstance] = {}
        self.has_host_addresses = False
        """True once the driver has reported which addresses the host has."""
        self._ike_daemon = ike_daemon
        self._settled_ns = 0
        """Until then, the IKE daemon may have clients that we do not know of."""
        self._is_draining = False
        self._is_faulty = False
        self._drain_review_ns: int | None = None
        self._failed_ns: dict[GatewayName, int] = {}
        """When each recently failed gateway was declared dead."""
        self._first_ns: int | None = None
        self._came_ns = 0
        """When a gateway last became reachable."""
        self._review_ns = 0
        self._now_ns = 0

    # Queries from the rest of the core

    def __iter__(self) -> Iterator[ServiceAddress]:
        return iter(self._known)

    def members(self, address: IpAddress, *, named_by: GatewayName | None = None) -> tuple[IpAddress, ...]:
        """All addresses of the group that we, or another gateway, know by an address."""
        return self._settings.members(self._standbys.groups.first(named_by, address) if named_by else address)

    def _all_members(self, addresses: Iterable[IpAddress]) -> tuple[IpAddress, ...]:
        return tuple(each for address in addresses for each in self.members(address))

    def without_live_holder(self) -> list[IpAddress]:
        """The addresses that should be served, and that no live gateway holds."""
        return self._inspection.without_live_holder()

    def statuses(self, *, now_ns: int) -> tuple[AddressStatus, ...]:
        """The status of every known address, sorted by address."""
        return self._inspection.statuses(now_ns=now_ns)

    def take_left(self) -> tuple[IpAddress, ...]:
        """Addresses that have moved to another gateway, and whose clients are to be released now."""
        return self._all_members(self._pending_releases.take_due(now_ns=self._now_ns))

    def let_go(self, owned: OwnedRecord, *, now_ns: int) -> None:
        """Schedule reminders to the replicas of a client that is about to be released with its address."""
        self._pending_releases.let_go(owned, now_ns=now_ns)

    def take_came(self) -> tuple[IpAddress, ...]:
        """Addresses acquired since the last call, whose clients are to be taken over immediately."""
        acquired, self._acquired = self._all_members(self._acquired), []
        return acquired

    def take_regained(self) -> dict[IpAddress, GatewayInstance]:
        """Addresses won from another gateway since the last call, each with that gateway.

        Our clients at such an address may have accepted higher sequence numbers from it or from an earlier
        holder, and would then drop our packets.
        """
        regained, self._regained = self._regained, {}
        return {each: rival for address, rival in regained.items() for each in self.members(address)}

    def next_deadline_ns(self) -> int | None:
        if not self._settings.has_any or self._first_ns is None:
            return None
        return earliest(
            self._review_ns,
            self._drain_review_ns,
            self._timers.next_deadline_ns(),
            self._passing.next_deadline_ns(),
            self.paths.next_deadline_ns(),
            self._pending_releases.next_deadline_ns(),
            self._news.next_deadline_ns(),
            self._election.next_deadline_ns(now_ns=self._now_ns),
        )

    # Inputs

    def advance(self, now_ns: int) -> None:
        """Set the current time at the start of a run of the core."""
        self._now_ns = now_ns
        self.places.advance(now_ns)

    def resume(self, now_ns: int) -> None:
        """Begin the first run after a stall, during which other gateways may have taken the addresses."""
        self.advance(now_ns)
        self.places.stalled()

    def ike_daemon_changed(self, *, has_clients: bool = False) -> None:
        """Handle a start or stop of the IKE daemon.

        Args:
            has_clients: the IKE daemon may have clients for which there is no record yet.
        """
        self.places.has_predecessor |= has_clients
        self._settled_ns = self._now_ns + SETTLING_NS if has_clients else 0

    def clients_released(
        self, address: IpAddress, replicas: tuple[GatewayInstance, ...], *, now_ns: int
    ) -> None:
        """Note that clients were released to their replicas, which need the address to take them over."""
        address = self._known.first(address)
        known = self._known.meet(address) if address in self._settings.own else self._known.get(address)
        if known is not None and now_ns >= self._settled_ns:
            known.lost_ns, known.keepers = now_ns, tuple(replica.gateway for replica in replicas)
            self._review_ns = now_ns

    def drain(self, *, draining: bool) -> None:
        """Start or stop draining. A draining gateway takes no address, and passes its own to standbys."""
        self._is_draining = draining
        self.failed_moves.forget_failures()
        self._drain_review_ns = self._now_ns if draining else None

    def evacuate(self, *, is_faulty: bool) -> None:
        """Note whether the gateway is unable to serve. Its drain then waits for no pin and no copy."""
        self._is_faulty = is_faulty

    def review_now(self, *, now_ns: int) -> None:
        """Bring the periodic review forward."""
        self._review_ns = now_ns

    def handle(self, event: AddressInput, *, now_ns: int) -> None:
        """Handle a report from the driver, or an operator's request."""
        match event:
            case AddressesThere(addresses=addresses, counters=counters):
                self.has_host_addresses = True
                self.places.is_in_one_place = event.is_in_one_place
                self.places.route_generations = event.route_generations
                self.reachability.is_enabled = event.can_probe
                for address, counter in zip(addresses, counters, strict=True):
                    self._found(self._known.meet(address), counter, now_ns)
                for address in event.pinned:
                    # A pin survives a restart only if the address stayed on this host throughout.
                    known = self._known.get(address)
                    if known is not None:
                        known.is_pinned = known.was_left_here
                if event.pinned:
                    self._remember_pins()
            case AddressProbeReceived():
                if self.reachability.receive(event, now_ns):
                    self._news.changed()
            case ProbesHindered():
                self.reachability.hindered(now_ns)
            case AddressTaken(address=address):
                self._fire(self._known.meet(address), AddressEvent.TAKEN, now_ns)
            case AddressLeft(address=address):
                self._fire(self._known.meet(address), AddressEvent.LEFT, now_ns)
            case AddressFailed(address=address, reason=reason):
                self._failed(self._known.meet(address), reason, now_ns)
            case AddressRequested():
                self._carry_out(event, now_ns)
            case RoutesExported(are_exported=are_exported):
                self.places.are_routes_exported = are_exported
            case RoutesTracked():
                self._ranks.track(event)
            case GroupsChecked(obstacles=obstacles):
                self._standbys.groups.own = obstacles
                self._news.changed()
            case TrapsConfigured(addresses=trapped):
                self.places.trapped = trapped
            case ClientHeard(source=source, destination=destination):
                self.paths.hear_packet(source=source, destination=destination)

    def prove(self, address: IpAddress) -> None:
        """Note that clients' packets for an address arrive here, as an authentic one shows."""
        address = self._known.first(address)
        self._ranks.prove(address)
        if self._unproven and address in self._unproven and self.places.is_held_alone(address):
            self._unproven.pop(address).is_proven = True
            self._outbox.do(ProveAddress(address=address))
            if self.places.are_routes_exported:
                # The silent clients have waited for this.
                self._acquired.append(address)

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> None:
        """Handle an IKE daemon's answer to a liveness probe."""
        self._election.ike_answered(name, address, now_ns=now_ns)

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        self._came_ns = now_ns
        self._failed_ns.pop(name, None)
        self.places.gateway_returned(name, now_ns=now_ns)
        self._planned.gateway_alive(name, now_ns=now_ns)
        if self._settings.has_any:
            self._news.tell(name)
        self.stop_watching(name, now_ns=now_ns)

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """Advertise our addresses to the new instance, even if its predecessor was never declared dead."""
        self.gateway_alive(name, now_ns=now_ns)

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        """Start probing a suspected gateway's addresses that we might take, before it is declared dead."""
        for known in self._known.held_by(name):
            if self._priority.has_one(known):
                self._election.doubt(known, name, now_ns)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        if self._settings.has_any:
            self._failed_ns[name] = now_ns
        self._elect_successor(name, now_ns)

    def _elect_successor(self, name: GatewayName, now_ns: int) -> None:
        self._gateway_lost(name, now_ns)
        for known in self._known.held_by(name):
            if self._priority.has_one(known):
                self._election.doubt(known, name, now_ns)
                if known.doubted == name and not known.is_dead:
                    known.is_dead = True
                    known.turn_ns = now_ns + self._priority.wait_ns(known)

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        """Handle a graceful departure. The gateway keeps its addresses while its IKE daemon answers."""
        self.stop_watching(name, now_ns=now_ns)
        self._elect_successor(name, now_ns)
        for known in self._known.held_by(name):
            # The host was running a moment ago, which vetoes a takeover as an answered probe does.
            self._election.ike_answered(name, known.address, now_ns=now_ns)

    def stop_watching(self, name: GatewayName, *, now_ns: int) -> None:
        """End the elections for a gateway's addresses."""
        for known in [each for each in self._known if each.doubted == name]:
            self._fire(known, AddressEvent.WELL, now_ns)

    def hear(self, sender: GatewayInstance, message: AddressMessage, *, now_ns: int) -> None:
        """Handle an address message from another gateway."""
        groups = self._standbys.groups
        obstacles, message = groups.own_obstacles(), groups.hear(sender.gateway, message)
        if obstacles != groups.own_obstacles():
            self._news.changed()
        match message:
            case TellAddresses():
                self._handle_advertisement(sender, message, now_ns)
            case ReportProbes():
                if self.reachability.hear_report(sender.gateway, message, now_ns):
                    self._news.changed()
            case AskForAddress():
                self._election.hear_question(sender, message, now_ns)
            case AnswerForAddress():
                self._election.hear_answer(sender, message, now_ns)
            case GiveUpAddress(address=address):
                self._handle_give_up(sender, self._known.meet(address), now_ns)
            case PassAddress(address=address, epoch=epoch):
                self._handle_pass(sender, address, epoch, now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Run the due timers, the elections and the periodic review."""
        if not self._settings.has_any or self._first_ns is None:
            return
        for address in self._timers.pop_due(now_ns):
            self._deadline(self._known[address], now_ns)
        for address in self._passing.pop_due(now_ns):
            self._pass_when_idle(self._known[address], now_ns)
        self._election.tick(now_ns=now_ns)
        if now_ns >= self._review_ns:
            self._review_ns = now_ns + _REVIEW_NS
            self._review(now_ns)
        elif self._drain_review_ns is not None and now_ns >= self._drain_review_ns:
            self._pass_due(now_ns)

    def start(self, *, now_ns: int) -> None:
        """Start the timers, and the wait for other gateways' advertisements."""
        self._first_ns = self._came_ns = now_ns
        self._review_ns = now_ns

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run of the core, update the packet listeners and send advertisements."""
        for address in tuple(filter(self.places.has_proof, self._unproven)):
            self.prove(address)
        self._ranks.finish()
        for address, sources in self.paths.take_awaited().items():
            self._outbox.do(
                ListenForClients(address=address, sources=sources, spis=self.paths.sought_at(address))
            )
        self._news.send(now_ns=now_ns)

    def _found(self, known: ServiceAddress, counter: int, now_ns: int) -> None:
        """Hold an address found on the host, with its old epoch counter so that a former loser cannot win."""
        known.reason = HoldReason.FOUND
        known.epoch = Epoch(max(counter, 1), self._me.boot)
        known.was_left_here = counter > 0
        self._fire(known, AddressEvent.FOUND, now_ns)

    def _carry_out(self, request: AddressRequested, now_ns: int) -> None:
        """Move, pin or unpin an address that we hold, or take one by force, on an operator's request."""
        if request.action is AddressAction.TAKE:
            self._force(request.address, now_ns)
            return
        known = self._known.get(request.address)
        if known is None or known.state is not AddressState.HELD:
            return
        if request.action is AddressAction.MOVE:
            standbys = (request.to,) if request.to else self._standbys.order(known.address)
            if standbys:
                self.pass_on(known.address, standbys[0], now_ns=now_ns, can_wait=True)
        else:
            known.is_pinned = request.action is AddressAction.PIN
            self._remember_pins()
            self._news.changed()

    def _force(self, address: IpAddress, now_ns: int) -> None:
        if self._ike_daemon.is_running and self._settings.can_hold(address):
            known = self._known.meet(address)
            if not any(map(self._peers.is_live, known.claims)):
                self._fire(known, AddressEvent.FORCED, now_ns)

    def _unpin(self, known: ServiceAddress) -> None:
        if known.is_pinned:
            known.is_pinned = False
            self._remember_pins()

    def _remember_pins(self) -> None:
        self._outbox.do(RememberPins(addresses=tuple(each.address for each in self._known if each.is_pinned)))

    def pass_on(
        self,
        address: IpAddress,
        to: GatewayName,
        *,
        now_ns: int,
        can_wait: bool = False,
        move: ProbedMove = ProbedMove.NONE,
    ) -> None:
        """Pass an address that we hold, and its clients, to another gateway.

        Args:
            can_wait: False if the IKE daemon here has lost the clients.
        """
        known = self._known.get(address)
        if known is not None and known.state is AddressState.HELD:
            can_wait = can_wait and not self.reachability.is_lost(known, now_ns)
            known.passed_to, known.planned_ns = to, now_ns if can_wait else None
            if self.reachability.is_enabled:
                self.reachability.leaving(known, move)
                self._news.tell(to)
            self._pass_when_idle(known, now_ns)

    def give_away(self, address: IpAddress, now_ns: int) -> None:
        """Pass on an address none of whose clients can be served here, if another gateway may do better."""
        known = self._known[address]
        address = known.address
        if known.state is AddressState.HELD and not known.is_pinned and address not in self._passing:
            to = self.failed_moves.choose_target(address, self._planned.heir(known, now_ns), now_ns)
            if to is not None:
                self.pass_on(address, to, now_ns=now_ns)

    def pass_to_heir(self, address: IpAddress, now_ns: int) -> None:
        """Pass on an address because the IKE daemon has restarted without its clients."""
        known = self._known[address]
        may_move = not known.is_pinned and known.address not in self._passing
        if may_move and (to := self._planned.heir(known, now_ns)) is not None:
            self.pass_on(known.address, to, now_ns=now_ns)

    def _pass_when_idle(self, known: ServiceAddress, now_ns: int) -> None:
        address = known.address
        if known.passed_to is None or not self._peers.is_live(known.passed_to):
            known.passed_to = None
            self._thaw(address)
        elif self._clients.has_any(address) and not self._freeze(known, known.passed_to, now_ns):
            self._passing.set(address, now_ns + POLL_NS)
        else:
            self._fire(known, AddressEvent.PASSED, now_ns)

    def _freeze(self, known: ServiceAddress, to: GatewayName, now_ns: int) -> bool:
        """Stop the clients of all addresses of a group. Return True once they can move."""
        if self._freezes is None or (target := self._peers.instance(to)) is None:
            return True
        members, planned_ns = self.members(known.address), known.planned_ns
        if planned_ns is not None and self._freezes.awaits_retransmission(members, planned_ns, now_ns):
            return False
        are_ready = [self._freezes.address(each, target, now_ns=now_ns) for each in members]
        return all(are_ready)

    def _thaw(self, address: IpAddress) -> None:
        if self._freezes is not None:
            for each in self.members(address):
                self._freezes.stops.end(each)

    def _can_take(self, known: ServiceAddress) -> bool:
        # A drained gateway still takes back an address until a standby serves it and its clients.
        is_willing = not self._is_draining or known.is_cut_off or known.passed_to is not None
        # A holder that died before it heard of the drain had counted its clients as protected.
        is_willing |= not self._is_faulty and self._me.gateway in self._priority.standbys_of(known)
        return (is_willing or self.failed_moves.has_group_departures(known.address)) and self._can_serve(
            known
        )

    def _can_serve(self, known: ServiceAddress) -> bool:
        return (
            self._ike_daemon.is_running
            and not self._uplink.is_down
            and self._settings.can_hold(known.address)
        )

    # The state machine

    def _fire(self, known: ServiceAddress, event: AddressEvent, now_ns: int) -> None:
        """Apply an event to an address, and run the new state's entry action. Ignore unlisted events."""
        if event is AddressEvent.DUE and known.doubted is None:
            # Our host refused an address that was passed to us. The sender retries first, then any standby.
            event = AddressEvent.WELL
        elif event is AddressEvent.DUE and known.holder is None and known.doubted != self._me.gateway:
            # The address had no holder, and the gateway that wanted it failed. No death is awaited.
            event = AddressEvent.WELL
            known.left_ns = now_ns - self._vacancies.passing_ns
        before = known.state
        after = TRANSITIONS[before].get(event)
        if after is None:
            return
        known.state = after
        self._unproven.pop(known.address, None)
        if after not in OURS:
            self._ranks.left(known.address)
        self._timers.cancel(known.address)
        if event is not AddressEvent.PASSED:
            if after in OURS or before is AddressState.HELD:
                self._thaw(known.address)
            if known.address in self._passing:
                known.passed_to = None
        self._passing.cancel(known.address)
        self._election.entered(known)
        match after:
            case AddressState.ELSEWHERE:
                self._election.forget(known)
                self._unpin(known)
                known.is_cut_off = False
            case AddressState.WATCHED:
                if event is AddressEvent.VETOED:
                    known.turn_ns = now_ns + self._takeover.claim_retry_ns
            case AddressState.ASKED:
                self._election.ask(known, now_ns)
            case AddressState.TAKING:
                if event is not AddressEvent.GRANTED:
                    known.epoch = Epoch.above(known.highest.counter, self._me.boot)
                    known.reason = HoldReason.PASSED if event is AddressEvent.GIVEN else HoldReason.TAKEN
                was_held = known.claims or known.since_ns or known.heirs
                is_unclaimed = event is AddressEvent.GRANTED and not was_held
                self._ranks.taking(known)
                epoch = self._ranks.announced_epoch(known)
                self._outbox.do(TakeAddress(address=known.address, epoch=epoch, is_unclaimed=is_unclaimed))
            case AddressState.HELD:
                self._hold(known, event, now_ns)
            case AddressState.LEAVING:
                known.is_cut_off = event is AddressEvent.CUT_OFF
                if not known.is_cut_off:
                    self._unpin(known)
                self._news.changed()
                is_passed = event is AddressEvent.PASSED
                target = self._peers.instance(known.passed_to) if is_passed and known.passed_to else None
                for each in self.members(known.address):
                    self.paths.address_left(each)
                    if self._freezes is not None:
                        self._freezes.stops.left(each, target, now_ns=now_ns)
                self._outbox.do(LeaveAddress(address=known.address))
            case AddressState.YIELDED:
                self._yield(known, event, now_ns)

    def _deadline(self, known: ServiceAddress, now_ns: int) -> None:
        match known.state:
            case AddressState.ASKED:
                # Stop waiting for witnesses that do not answer: they may have died too.
                self._fire(known, AddressEvent.GRANTED, now_ns)
            case AddressState.HELD:
                self._announce_again(known)
            case AddressState.LEAVING:
                self._outbox.do(LeaveAddress(address=known.address))
            case AddressState.YIELDED:
                self._fire(known, AddressEvent.DUE, now_ns)

    def _hold(self, known: ServiceAddress, event: AddressEvent, now_ns: int) -> None:
        known.since_ns, known.is_proven = now_ns, False
        self.reachability.came(known, now_ns)
        self._ranks.came(known)
        if self.places.is_in_one_place:
            self._unproven[known.address] = known
        known.left_ns = None
        if known.reason in (HoldReason.TAKEN, HoldReason.PASSED):
            # The clients arrive with the address, so it need not follow any that were lost.
            known.keepers = ()
        former = known.doubted if known.doubted != self._me.gateway else None
        self._outbox.report("address-held", gateway=former, detail=f"{known.address}: {_WHY[known.reason]}")
        loser = self._peers.instance(name) if (name := former or known.passed_to) is not None else None
        if loser is not None:
            # mark: address-regained-after-conflict
            self._regained[known.address] = loser
        self._election.forget(known)
        self._news.changed()
        for each in self.members(known.address):
            self.paths.address_came(each)
        self._acquired.append(known.address)

    def _yield(self, known: ServiceAddress, event: AddressEvent, now_ns: int) -> None:
        wait_ns = _TAKING_NS
        if event is AddressEvent.FAILED:
            known.retry_ns = now_ns + _RETRY_NS
            is_anothers_turn = known.holder is not None and self._election.other_standbys(known)
            # mark: unheld-address-retried
            wait_ns = _FAILED_NS if is_anothers_turn else _RETRY_NS
        elif (
            event is AddressEvent.LEFT
            and known.is_cut_off
            and not any(map(self._peers.is_live, known.claims))
        ):
            # The clients stay. When the uplink is back, we take the address unless it answers elsewhere.
            self._outbox.report("address-left", detail=f"{known.address}: the uplink is down")
            wait_ns, known.heirs = 0, ()
            self._want_back(known, now_ns)
        elif event is AddressEvent.LEFT:
            self._pending_releases.begin(known.address, now_ns=now_ns)
            self._outbox.report("address-left", gateway=known.passed_to, detail=str(known.address))
            if known.passed_to is None:
                # The new holder has advertised the address, and may not know that we had it too.
                if known.holder is not None:
                    self._outbox.send(known.holder, GiveUpAddress(address=known.address, epoch=known.epoch))
                self._fire(known, AddressEvent.CLAIMED, now_ns)
                return
            # A target that fails or dies ends this wait at once.
            wait_ns = self._vacancies.passing_ns
            self._outbox.send(known.passed_to, PassAddress(address=known.address, epoch=known.epoch))
            # If the target does not take the address, we take it back.
            self._want_back(known, now_ns)
        self._timers.set(known.address, now_ns + wait_ns)

    def _want_back(self, known: ServiceAddress, now_ns: int) -> None:
        known.doubted, known.is_dead = self._me.gateway, True
        known.liveness = self._election.liveness_of(known, self._me.gateway)
        known.turn_ns = now_ns

    def _failed(self, known: ServiceAddress, reason: str, now_ns: int) -> None:
        self._outbox.report("address-failed", detail=f"{known.address}: {reason}")
        if known.state is AddressState.LEAVING:
            # The clients may still be arriving here.
            self._thaw(known.address)
            self._timers.set(known.address, now_ns + _LEAVE_AGAIN_NS)
        elif known.state is AddressState.HELD:
            # The announcement failed, so the address may still be routed to its former holder.
            self._timers.set(known.address, now_ns + _RETRY_NS)
        elif known.state is AddressState.TAKING:
            for name in self._election.other_standbys(known):
                self._outbox.send(name, GiveUpAddress(address=known.address, epoch=known.epoch))
            self._pending_releases.begin(known.address, now_ns=now_ns)
            self._fire(known, AddressEvent.FAILED, now_ns)

    # Claims of other gateways

    def _handle_advertisement(self, sender: GatewayInstance, message: TellAddresses, now_ns: int) -> None:
        name = sender.gateway
        self._standbys.hear(name, message)
        told = {claim.address: claim for claim in message.held}
        for known in [each for each in self._known if name in each.claims]:
            if known.address not in told:
                self._withdraw_claim(known, name, now_ns)
        for address in message.homes:
            self._known.meet(address)
        for claim in told.values():
            self._handle_claim(sender, claim, now_ns)
        if self._settings.has_any:
            self._news.place_copies()

    def _withdraw_claim(self, known: ServiceAddress, name: GatewayName, now_ns: int) -> None:
        left = known.claims.pop(name)
        del known.heard_ns[name]
        if known.state is AddressState.HELD:
            self._announce_again(known)
            for each in self.members(known.address):
                self.paths.address_came(each)
        elif not any(map(self._peers.is_live, known.claims)):
            known.left_ns, known.heirs = now_ns, left.standbys

    def _handle_give_up(self, sender: GatewayInstance, known: ServiceAddress, now_ns: int) -> None:
        if known.state is AddressState.HELD:
            self._announce_again(known)
        elif sender.gateway in (known.rival, known.passed_to):
            if known.state is AddressState.YIELDED and now_ns < known.retry_ns:
                # Standbys whose cloud API is down would otherwise take turns without a pause.
                self._timers.set(known.address, known.retry_ns)
            else:
                self._fire(known, AddressEvent.DUE, now_ns)

    def _announce_again(self, known: ServiceAddress) -> None:
        """Announce the address again. The network may last have learned it from a former holder."""
        self._outbox.do(TakeAddress(address=known.address, epoch=self._ranks.announced_epoch(known)))

    def _handle_claim(self, sender: GatewayInstance, claim: AddressClaim, now_ns: int) -> None:
        name, known = sender.gateway, self._known.meet(claim.address)
        before = known.claims.get(name)
        known.claims[name] = claim
        known.heard_ns[name] = now_ns
        self.reachability.hear_claim(sender, claim, now_ns)
        known.left_ns = None
        is_new = before is None or before.epoch.boot != claim.epoch.boot
        if known.state not in OURS and (is_new or self._clients.has_any(known.address)):
            # Clients that we kept or adopted until this advertisement now send to the other gateway.
            self._pending_releases.begin(known.address, now_ns=now_ns)
        if before is not None and before.epoch > claim.epoch and not self._is_held_besides(known, name):
            # The sender's previous instance had a higher epoch, which other gateways still use.
            self._outbox.send(
                name,
                AnswerForAddress(
                    address=claim.address,
                    epoch=claim.epoch,
                    verdict=AddressVerdict.OUTBID,
                    known=before.epoch,
                ),
            )
        if known.state in OURS and claim.epoch < known.epoch:
            self._outbox.report("address-contested", gateway=name, detail=str(claim.address))
            self._news.tell(name)
        elif known.state is AddressState.HELD and self._clients.is_used(known.address) and not claim.used:
            # The address was taken from us, but our clients have stayed here.
            self._outbox.report("address-kept", gateway=name, detail=str(claim.address))
            # mark: address-regained
            self._regained[known.address] = sender
            known.epoch = Epoch.above(claim.epoch.counter, self._me.boot)
            self._news.changed()
            self._outbox.do(TakeAddress(address=known.address, epoch=known.epoch))
        elif known.state in OURS or known.doubted != name or before is None or before.epoch != claim.epoch:
            self._fire(known, AddressEvent.CLAIMED, now_ns)

    def _is_held_besides(self, known: ServiceAddress, name: GatewayName) -> bool:
        """True if we, or any gateway other than `name`, have taken the address meanwhile."""
        return known.state in OURS or any(other != name for other in known.claims)

    def _handle_pass(self, sender: GatewayInstance, address: IpAddress, epoch: Epoch, now_ns: int) -> None:
        known = self._known.meet(address)
        if sender.gateway in known.claims:
            self._withdraw_claim(known, sender.gateway, now_ns)
        known.promised = max(known.promised, epoch)
        # The sender has already released the clients. If our drain has crossed its message, we pass them on.
        if not self._can_serve(known):
            self._outbox.send(sender.gateway, GiveUpAddress(address=address, epoch=epoch))
            return
        known.passed_to = sender.gateway
        self.failed_moves.passed(address, sender, now_ns=now_ns)
        self._fire(known, AddressEvent.GIVEN, now_ns)

    def _gateway_lost(self, name: GatewayName, now_ns: int) -> None:
        """Stop waiting for a lost gateway to answer or to take an address."""
        self._planned.gateway_lost(name)
        self._review_ns = now_ns
        for known in self._known:
            self._election.stop_waiting_for(known, name, now_ns)
            known.questions.pop(name, None)
            if known.state is AddressState.YIELDED and name in (known.rival, known.passed_to):
                self._fire(known, AddressEvent.DUE, now_ns)

    # Periodic review

    def _review(self, now_ns: int) -> None:
        self.paths.review()
        # mark: pending-releases-reviewed
        self._pending_releases.review(now_ns=now_ns)
        if self.reachability.review(now_ns):
            self._news.changed()
        self._news.review()
        self._withdraw_if_cut_off(now_ns)
        self._ranks.review(has_heard_all=self._has_heard_all(now_ns), now_ns=now_ns)
        self._pass_due(now_ns)
        if self.has_host_addresses and self._has_heard_all(now_ns):
            self._vacancies.review(now_ns=now_ns)

    def _withdraw_if_cut_off(self, now_ns: int) -> None:
        """Remove the addresses that a standby may be taking, to stop answering ARP for linked ones."""
        self._failed_ns = {
            name: at_ns for name, at_ns in self._failed_ns.items() if now_ns - at_ns < _CUT_OFF_NS
        }
        for known in self._known.held() if self._uplink.is_down else ():
            if any(name in self._failed_ns for name in self._standbys.able(known.address)):
                self._fire(known, AddressEvent.CUT_OFF, now_ns)

    def _pass_due(self, now_ns: int) -> None:
        for known in self._known.held():
            self._pass_if_due(known, now_ns)
        is_waiting = self._is_draining and self._known.held()
        self._drain_review_ns = now_ns + _DRAIN_REVIEW_NS if is_waiting else None

    def _pass_if_due(self, known: ServiceAddress, now_ns: int) -> None:
        """Pass an address on to follow lost clients, for a drain or a failback, or to complete its group."""
        if known.address in self._passing or (known.is_pinned and not self._is_faulty):
            return
        to = self._planned.keeper(known, now_ns)
        can_wait, move = to is None, ProbedMove.NONE
        if to is None and self._is_draining:
            to = self._planned.heir(known, now_ns, but=self.failed_moves.avoided(known.address, now_ns))
            if to is None and self._is_faulty:
                to = self._planned.refuge(known)
                if to is None and self._ike_daemon.is_stopped:
                    to = self.failed_moves.waiting_sender(known.address)
        elif to is None and self.reachability.is_lost(known, now_ns):
            reached = self.reachability.reached(known) if self._settings.move_when_unreachable else ()
            to = self._planned.farthest(known, now_ns, among=reached)
            to, move = to or self._planned.refuge(known, among=reached), ProbedMove.TRIAL
        elif to is None and (former := self.reachability.has_failed_trial(known, now_ns)) is not None:
            to, move = self._planned.refuge(known, among=(former,)), ProbedMove.RETURN
            can_wait = False
        elif to is None:
            to = self._planned.home(known, now_ns)
            to = None if to is None or self.reachability.may_fail_at(known, to) else to
            known.failbacks += to is not None
            to = to or self._planned.better_holder(known, now_ns)
        if to is not None:
            if move is not ProbedMove.NONE:
                what = (
                    "passing it on"
                    if move is ProbedMove.TRIAL
                    else "the move has not helped; passing it back"
                )
                self._outbox.report("address-unreachable", gateway=to, detail=f"{known.address}: {what}")
            self.pass_on(known.address, to, now_ns=now_ns, can_wait=can_wait, move=move)

    def _has_heard_all(self, now_ns: int) -> bool:
        """True once all holders have had time to advertise their addresses."""
        assert self._first_ns is not None
        return now_ns >= min(self._came_ns + HEARING_NS, self._first_ns + _HEARING_MAX_NS)


_WHY = {
    HoldReason.HOME: "this gateway is its home",
    HoldReason.TAKEN: "its previous gateway failed",
    HoldReason.PASSED: "handed over by its previous gateway",
    HoldReason.FOUND: "already on this host at startup",
}
