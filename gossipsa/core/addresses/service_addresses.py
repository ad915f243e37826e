"""Service addresses: clients connect to them, and they go on answering at another gateway when theirs dies.

An address moves everybody who speaks to it at once, so it takes more than a client: the mesh says that its
holder is dead; the IKE daemon is silent at the address and at the holder's own one; it is our turn among
those who can take it; and another one of them, which asked too, hears nobody either. Any answer is a veto.
Asked after it is taken, the taker's own IKE daemon would answer for the dead.

Who holds it is said by epochs, as of clients: of two holders, after a partition, the one with the lower epoch
gives it up, and its clients with it; but not one that serves clients to one that nobody came to. States and
events are in states.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.advertisements import Advertisements
from gossipsa.core.addresses.election import Election
from gossipsa.core.addresses.inspection import AddressInspection
from gossipsa.core.addresses.listening import ClientHeard, ListenForClients
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.pending_releases import PendingReleases
from gossipsa.core.addresses.places import AddressPlaces
from gossipsa.core.addresses.planned import PlannedPasses
from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.served_clients import AddressClients, Awaited, Copies
from gossipsa.core.addresses.standbys import Standbys
from gossipsa.core.addresses.states import OURS, TRANSITIONS, AddressEvent, AddressState
from gossipsa.core.addresses.table import AddressTable
from gossipsa.core.failover.unused_routes import SETTLING_NS
from gossipsa.core.model.address_messages import (
    AddressClaim,
    AddressMessage,
    AddressVerdict,
    AnswerForAddress,
    AskForAddress,
    GiveUpAddress,
    HoldReason,
    PassAddress,
    TellAddresses,
)
from gossipsa.core.model.effects import LeaveAddress, RememberPins, TakeAddress
from gossipsa.core.model.inputs import (
    AddressAction,
    AddressesThere,
    AddressFailed,
    AddressInput,
    AddressLeft,
    AddressRequested,
    AddressTaken,
)
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.timers import Timers, earliest
from gossipsa.identifiers import Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.status import AddressStatus

_MS = 1_000_000
_S = 1_000 * _MS
HEARING_NS = 1_500 * _MS
"""After a start, those that hold addresses have told us in that time after they came into sight."""
_HEARING_MAX_NS = 10 * _S
_REVIEW_NS = 1 * _S
_TAKING_NS = 15 * _S
"""Another taker has so long before we look again."""
_PASSING_NS = 5 * _S
_FAILED_NS = 30 * _S
"""After a refusal of our own host."""
_LEAVE_AGAIN_NS = 1 * _S
_TELL_AGAIN_NS = 5 * _S


class ServiceAddresses(AddressComponent):
    """All service addresses, and what is being done about them here.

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
        awaited: Awaited,
        outbox: Outbox,
        entropy: Callable[[int], bytes],
    ) -> None:
        shared = AddressDependencies(
            me=me,
            settings=settings,
            known=AddressTable(),
            peers=peers,
            takers=Standbys(peers=peers, settings=settings.replication),
            clients=AddressClients(copies, awaited=awaited, peers=peers),
            outbox=outbox,
        )
        super().__init__(shared)
        self._priority = AddressPriority(shared)
        self._planned = PlannedPasses(shared)
        self._inspection = AddressInspection(shared)
        self.places = AddressPlaces(shared, turns=self._priority, can_take=self._can_take, entropy=entropy)
        self.paths = self.places.paths
        self._news = Advertisements(shared, copies=copies, paths=self.paths)
        self._timers: Timers[IpAddress] = Timers()
        """Of those that are asked, taken, left or yielded."""
        self._succession = Election(
            shared,
            news=self._news,
            turns=self._priority,
            timers=self._timers,
            can_take=self._can_take,
            fire=self._fire,
        )
        self._pending_releases = PendingReleases(shared)
        self._came: list[IpAddress] = []
        self._regained: dict[IpAddress, GatewayInstance] = {}
        self._has_looked = False
        """True once the driver said what the host has."""
        self._has_ike_daemon = False
        self._settled_ns = 0
        """Until then it may have clients of which we do not know."""
        self._is_draining = False
        self._first_ns: int | None = None
        self._came_ns = 0
        """When a gateway came into sight last."""
        self._review_ns = 0
        self._now_ns = 0

    # What the composition asks

    def __iter__(self) -> Iterator[ServiceAddress]:
        return iter(self._known)

    def statuses(self, *, now_ns: int) -> tuple[AddressStatus, ...]:
        """All that are known, in their order."""
        return self._inspection.statuses(now_ns=now_ns)

    def take_left(self) -> tuple[IpAddress, ...]:
        """Addresses that we have given up since the last call: their clients speak to another gateway."""
        return self._pending_releases.take_due(now_ns=self._now_ns)

    def let_go(self, owned: OwnedRecord, *, now_ns: int) -> None:
        """One of those clients is about to be released: its replicas are reminded until somebody has it."""
        self._pending_releases.let_go(owned, now_ns=now_ns)

    def take_came(self) -> tuple[IpAddress, ...]:
        """Addresses that we have got since the last call: their clients are ours to take, at once."""
        came, self._came = tuple(self._came), []
        return came

    def take_regained(self) -> dict[IpAddress, GatewayInstance]:
        """Addresses that another gateway had, and that are ours since the last call. Clients that we own
        there may have obeyed it, or one before it that died, and drop what we send."""
        regained, self._regained = self._regained, {}
        return regained

    def next_deadline_ns(self) -> int | None:
        if not self._settings.has_any or self._first_ns is None:
            return None
        return earliest(
            self._review_ns,
            self._timers.next_deadline_ns(),
            self.paths.next_deadline_ns(),
            self._pending_releases.next_deadline_ns(),
            self._news.next_deadline_ns(),
            self._succession.next_deadline_ns(now_ns=self._now_ns),
        )

    # What happens

    def advance(self, now_ns: int) -> None:
        """Begins a run of the core."""
        self._now_ns = now_ns
        self.places.advance(now_ns)

    def ike_daemon_is(self, *, there: bool, has_clients: bool = False) -> None:
        """Without one we take no address. Those that are here stay: the kernel forwards.

        Args:
            has_clients: perhaps some of which there is no record yet.
        """
        self._has_ike_daemon = there
        self._settled_ns = self._now_ns + SETTLING_NS if has_clients else 0

    def clients_released(
        self, address: IpAddress, replicas: tuple[GatewayInstance, ...], *, now_ns: int
    ) -> None:
        """Nothing here serves them, and replicas are to take them: that takes their address."""
        known = self._known.meet(address) if address in self._settings.own else self._known.get(address)
        if known is not None and now_ns >= self._settled_ns:
            known.lost_ns, known.keepers = now_ns, tuple(holder.gateway for holder in replicas)
            self._review_ns = now_ns

    def drain(self, *, draining: bool) -> None:
        """Takes no address while that lasts. Those that are here go to their first takers (`_review`)."""
        self._is_draining = draining

    def handle(self, event: AddressInput, *, now_ns: int) -> None:
        """What the driver did."""
        match event:
            case AddressesThere(addresses=addresses, counters=counters):
                self._has_looked = True
                for address, counter in zip(addresses, counters, strict=True):
                    self._found(self._known.meet(address), counter, now_ns)
                for address in event.pinned:
                    # A pin ends with its gateway: the address has to have stayed here all the time.
                    known = self._known.get(address)
                    if known is not None:
                        known.is_pinned = known.was_left_here
                if event.pinned:
                    self._remember_pins()
            case AddressTaken(address=address):
                self._fire(self._known.meet(address), AddressEvent.TAKEN, now_ns)
            case AddressLeft(address=address):
                self._fire(self._known.meet(address), AddressEvent.LEFT, now_ns)
            case AddressFailed(address=address, reason=reason):
                self._failed(self._known.meet(address), reason, now_ns)
            case AddressRequested():
                self._carry_out(event, now_ns)
            case ClientHeard(source=source, destination=destination):
                self.paths.hear_packet(source=source, destination=destination)

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> None:
        """An IKE daemon gave a sign of life, at one of the addresses where we asked."""
        self._succession.ike_answered(name, address, now_ns=now_ns)

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        self._came_ns = now_ns
        self._planned.gateway_alive(name, now_ns=now_ns)
        if self._settings.has_any:
            self._news.tell(name)
        self._holder_well(name, now_ns)

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """Its new boot knows of no address, whether the old one was taken for dead or not."""
        self.gateway_alive(name, now_ns=now_ns)

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        """Asks ahead of the verdict, if there is an address that we might take."""
        for known in self._known.held_by(name):
            if self._priority.has_one(known):
                self._succession.doubt(known, name, now_ns)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        self._gateway_lost(name, now_ns)
        for known in self._known.held_by(name):
            if self._priority.has_one(known):
                self._succession.doubt(known, name, now_ns)
                if known.doubted == name and not known.is_dead:
                    known.is_dead = True
                    known.turn_ns = now_ns + self._priority.wait_ns(known)

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        """It said goodbye: its addresses stay where they are, as its clients do."""
        self._gateway_lost(name, now_ns)
        self._holder_well(name, now_ns)

    def hear(self, sender: GatewayInstance, message: AddressMessage, *, now_ns: int) -> None:
        """What another gateway says."""
        match message:
            case TellAddresses():
                self._hear_claims(sender, message, now_ns)
            case AskForAddress():
                self._succession.hear_question(sender, message, now_ns)
            case AnswerForAddress():
                self._succession.hear_answer(sender, message, now_ns)
            case GiveUpAddress(address=address):
                self._hear_that_it_was_given_up(sender, self._known.meet(address), now_ns)
            case PassAddress(address=address, epoch=epoch):
                self._hear_pass(sender, address, epoch, now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Whatever is due."""
        if not self._settings.has_any or self._first_ns is None:
            return
        for address in self._timers.pop_due(now_ns):
            self._deadline(self._known[address], now_ns)
        self._succession.tick(now_ns=now_ns)
        if now_ns >= self._review_ns:
            self._review_ns = now_ns + _REVIEW_NS
            self._review(now_ns)

    def start(self, *, now_ns: int) -> None:
        """From here on others may tell us."""
        self._first_ns = self._came_ns = now_ns
        self._review_ns = now_ns

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core: tells whom it concerns."""
        for address, sources in self.paths.take_awaited().items():
            self._outbox.do(ListenForClients(address=address, sources=sources))
        self._news.send(now_ns=now_ns)

    def _found(self, known: ServiceAddress, counter: int, now_ns: int) -> None:
        """It keeps its rank: whoever lost it to an earlier boot must not win it back by our start."""
        known.reason = HoldReason.FOUND
        known.epoch = Epoch(max(counter, 1), self._me.boot)
        known.was_left_here = counter > 0
        self._fire(known, AddressEvent.FOUND, now_ns)

    def _carry_out(self, request: AddressRequested, now_ns: int) -> None:
        """What an operator wants of an address that is here."""
        known = self._known.get(request.address)
        if known is None or known.state is not AddressState.HELD:
            return
        if request.action is AddressAction.MOVE:
            takers = (request.to,) if request.to else self._takers.order(known.address)
            if takers:
                self.pass_on(known.address, takers[0], now_ns=now_ns)
        else:
            known.is_pinned = request.action is AddressAction.PIN
            self._remember_pins()
            self._news.changed()

    def _remember_pins(self) -> None:
        self._outbox.do(RememberPins(addresses=tuple(each.address for each in self._known if each.is_pinned)))

    def pass_on(self, address: IpAddress, to: GatewayName, *, now_ns: int) -> None:
        """Gives an address that is here to another gateway, with its clients."""
        known = self._known.get(address)
        if known is not None and known.state is AddressState.HELD:
            known.passed_to = to
            self._fire(known, AddressEvent.PASSED, now_ns)

    def _can_take(self, known: ServiceAddress) -> bool:
        return self._has_ike_daemon and not self._is_draining and self._settings.can_hold(known.address)

    # The table at work

    def _fire(self, known: ServiceAddress, event: AddressEvent, now_ns: int) -> None:
        """Something happened to an address. What the table does not know in its state changes nothing."""
        if event is AddressEvent.DUE and known.doubted is None:
            # It was passed to us, and refused by our host: whoever passed it on sees to it, and then all do.
            event = AddressEvent.WELL
        elif event is AddressEvent.DUE and known.holder is None and known.doubted != self._me.gateway:
            # Nobody held it, and whoever wanted it has not got it: there is no death to wait for.
            event = AddressEvent.WELL
            known.left_ns = now_ns - _PASSING_NS
        before = known.state
        after = TRANSITIONS[before].get(event)
        if after is None:
            return
        known.state = after
        self._timers.cancel(known.address)
        self._succession.entered(known)
        match after:
            case AddressState.ELSEWHERE:
                self._succession.forget(known)
            case AddressState.WATCHED:
                if event is AddressEvent.VETOED:
                    known.turn_ns = now_ns + self._takeover.claim_retry_ns
            case AddressState.ASKED:
                self._succession.ask(known, now_ns)
            case AddressState.TAKING:
                if event is AddressEvent.GIVEN:
                    known.epoch = Epoch.above(known.highest.counter, self._me.boot)
                    known.reason = HoldReason.PASSED
                self._outbox.do(TakeAddress(address=known.address, epoch=known.epoch))
            case AddressState.HELD:
                self._hold(known, event, now_ns)
            case AddressState.LEAVING:
                if known.is_pinned:
                    known.is_pinned = False
                    self._remember_pins()
                self._news.changed()
                self.paths.address_left(known.address)
                self._outbox.do(LeaveAddress(address=known.address))
            case AddressState.YIELDED:
                self._yield(known, event, now_ns)

    def _deadline(self, known: ServiceAddress, now_ns: int) -> None:
        match known.state:
            case AddressState.ASKED:
                # Takers that do not answer are not awaited: they may have died too.
                self._fire(known, AddressEvent.GRANTED, now_ns)
            case AddressState.HELD:
                self._tell_neighbours_again(known)
            case AddressState.LEAVING:
                self._outbox.do(LeaveAddress(address=known.address))
            case AddressState.YIELDED:
                self._fire(known, AddressEvent.DUE, now_ns)

    def _hold(self, known: ServiceAddress, event: AddressEvent, now_ns: int) -> None:
        known.since_ns = now_ns
        known.left_ns = None
        if known.reason in (HoldReason.TAKEN, HoldReason.PASSED):
            # Its clients come with it.
            known.keepers = ()
        former = known.doubted if known.doubted != self._me.gateway else None
        self._outbox.report("address-held", gateway=former, detail=f"{known.address}: {_WHY[known.reason]}")
        loser = self._peers.holder(name) if (name := former or known.passed_to) is not None else None
        if loser is not None:
            # mark: address-regained-after-conflict
            self._regained[known.address] = loser
        self._succession.forget(known)
        self._news.changed()
        self.paths.address_came(known.address)
        self._came.append(known.address)

    def _yield(self, known: ServiceAddress, event: AddressEvent, now_ns: int) -> None:
        wait_ns = _TAKING_NS
        if event is AddressEvent.FAILED:
            # One that nobody holds has no next taker.
            # mark: unheld-address-retried
            wait_ns = _TELL_AGAIN_NS if known.holder is None else _FAILED_NS
        elif event is AddressEvent.LEFT:
            self._pending_releases.begin(known.address, now_ns=now_ns)
            self._outbox.report("address-left", gateway=known.passed_to, detail=str(known.address))
            if known.passed_to is None:
                # Who holds it has said so, and may never have heard that we had it.
                if known.holder is not None:
                    self._outbox.send(known.holder, GiveUpAddress(address=known.address, epoch=known.epoch))
                self._fire(known, AddressEvent.CLAIMED, now_ns)
                return
            wait_ns = _PASSING_NS
            self._outbox.send(known.passed_to, PassAddress(address=known.address, epoch=known.epoch))
            # If it does not take it, it comes back here.
            known.doubted, known.is_dead = self._me.gateway, True
            known.liveness = self._succession.liveness_of(known, self._me.gateway)
            known.turn_ns = now_ns
        self._timers.set(known.address, now_ns + wait_ns)

    def _failed(self, known: ServiceAddress, reason: str, now_ns: int) -> None:
        self._outbox.report("address-failed", detail=f"{known.address}: {reason}")
        if known.state is AddressState.LEAVING:
            self._timers.set(known.address, now_ns + _LEAVE_AGAIN_NS)
        elif known.state is AddressState.HELD:
            # It may lead to a gateway that has it no more.
            self._timers.set(known.address, now_ns + _TELL_AGAIN_NS)
        elif known.state is AddressState.TAKING:
            for name in self._succession.other_takers(known):
                self._outbox.send(name, GiveUpAddress(address=known.address, epoch=known.epoch))
            self._pending_releases.begin(known.address, now_ns=now_ns)
            self._fire(known, AddressEvent.FAILED, now_ns)

    # Who holds what

    def _hear_claims(self, sender: GatewayInstance, message: TellAddresses, now_ns: int) -> None:
        name = sender.gateway
        self._takers.hear(name, message)
        told = {claim.address: claim for claim in message.held}
        for known in [each for each in self._known if name in each.claims]:
            if known.address not in told:
                self._hear_that_it_left(known, name, now_ns)
        for address in message.homes:
            self._known.meet(address)
        for claim in told.values():
            self._hear_claim(sender, claim, now_ns)
        if self._settings.has_any:
            self._news.place_copies()

    def _hear_that_it_left(self, known: ServiceAddress, name: GatewayName, now_ns: int) -> None:
        left = known.claims.pop(name)
        del known.heard_ns[name]
        if known.state is AddressState.HELD:
            self._tell_neighbours_again(known)
            self.paths.address_came(known.address)
        elif not any(map(self._peers.is_live, known.claims)):
            known.left_ns, known.heirs = now_ns, left.takers

    def _hear_that_it_was_given_up(self, sender: GatewayInstance, known: ServiceAddress, now_ns: int) -> None:
        if known.state is AddressState.HELD:
            self._tell_neighbours_again(known)
        elif sender.gateway in (known.rival, known.passed_to):
            self._fire(known, AddressEvent.DUE, now_ns)

    def _tell_neighbours_again(self, known: ServiceAddress) -> None:
        """They may have heard it last from another gateway, which has it no more."""
        self._outbox.do(TakeAddress(address=known.address, epoch=known.epoch))

    def _hear_claim(self, sender: GatewayInstance, claim: AddressClaim, now_ns: int) -> None:
        name, known = sender.gateway, self._known.meet(claim.address)
        before = known.claims.get(name)
        known.claims[name] = claim
        known.heard_ns[name] = now_ns
        known.left_ns = None
        if (before is None or before.epoch.boot != claim.epoch.boot) and known.state not in OURS:
            # Clients that we found here before we heard of that speak to it.
            self._pending_releases.begin(known.address, now_ns=now_ns)
        if before is not None and before.epoch > claim.epoch and not self._is_held_besides(known, name):
            # An earlier boot of its own had a higher one: others go by that.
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
        elif known.state is AddressState.HELD and self._clients.has_any(known.address) and not claim.used:
            # It was taken from us, and our clients have stayed.
            self._outbox.report("address-kept", gateway=name, detail=str(claim.address))
            # mark: address-regained
            self._regained[known.address] = sender
            known.epoch = Epoch.above(claim.epoch.counter, self._me.boot)
            self._news.changed()
            self._outbox.do(TakeAddress(address=known.address, epoch=known.epoch))
        elif known.state in OURS or known.doubted != name or before is None or before.epoch != claim.epoch:
            self._fire(known, AddressEvent.CLAIMED, now_ns)

    def _is_held_besides(self, known: ServiceAddress, name: GatewayName) -> bool:
        """True if another gateway than this one has taken it meanwhile."""
        return known.state in OURS or any(other != name for other in known.claims)

    def _hear_pass(self, sender: GatewayInstance, address: IpAddress, epoch: Epoch, now_ns: int) -> None:
        known = self._known.meet(address)
        if sender.gateway in known.claims:
            self._hear_that_it_left(known, sender.gateway, now_ns)
        known.promised = max(known.promised, epoch)
        if not self._can_take(known):
            self._outbox.send(sender.gateway, GiveUpAddress(address=address, epoch=epoch))
            return
        known.passed_to = sender.gateway
        self._fire(known, AddressEvent.GIVEN, now_ns)

    def _gateway_lost(self, name: GatewayName, now_ns: int) -> None:
        """It neither takes addresses nor answers any more."""
        self._planned.gateway_lost(name)
        self._review_ns = now_ns
        for known in self._known:
            self._succession.stop_waiting_for(known, name, now_ns)
            known.questions.pop(name, None)
            if known.state is AddressState.YIELDED and name in (known.rival, known.passed_to):
                self._fire(known, AddressEvent.DUE, now_ns)

    def _holder_well(self, name: GatewayName, now_ns: int) -> None:
        for known in [each for each in self._known if each.doubted == name]:
            self._fire(known, AddressEvent.WELL, now_ns)

    # From time to time

    def _review(self, now_ns: int) -> None:
        self.paths.review()
        # mark: pending-releases-reviewed
        self._pending_releases.review(now_ns=now_ns)
        self._news.review()
        for known in self._known.held():
            self._pass_if_due(known, now_ns)
        if self._has_looked and self._has_heard_all(now_ns):
            for address in self._settings.own:
                known = self._known.meet(address)
                if known.state is AddressState.ELSEWHERE and not any(map(self._peers.is_live, known.claims)):
                    self._want(known, now_ns)
            for known in self._known:
                # mark: address-left-to-next-standby
                if known.state is AddressState.ELSEWHERE and self._is_left_to_us(known, now_ns):
                    self._want(known, now_ns)

    def _want(self, known: ServiceAddress, now_ns: int) -> None:
        """Nobody holds it, as far as we know."""
        self._succession.doubt(known, self._me.gateway, now_ns)
        known.is_dead = True
        known.turn_ns = now_ns

    def _is_left_to_us(self, known: ServiceAddress, now_ns: int) -> bool:
        """True for one that its holder lost, as by a start that was over before anybody missed it.

        One that is passed on by plan is held again by then.
        """
        if known.left_ns is None or not self._priority.has_one(known):
            return False
        return now_ns >= known.left_ns + _PASSING_NS + self._priority.wait_ns(known)

    def _pass_if_due(self, known: ServiceAddress, now_ns: int) -> None:
        """An address follows clients that were lost here, leaves a gateway that is being emptied, and goes
        home if it is to."""
        if known.is_pinned:
            return
        to = self._planned.keeper(known, now_ns)
        if to is None and self._is_draining:
            # The kernel forwards, and an address moves everybody: without an IKE daemon it stays.
            to = self._planned.heir(known, now_ns) if self._has_ike_daemon else None
        elif to is None:
            to = self._planned.home(known, now_ns)
            known.returns += to is not None
        if to is not None:
            self.pass_on(known.address, to, now_ns=now_ns)

    def _has_heard_all(self, now_ns: int) -> bool:
        """True once those who hold addresses have had time to say so."""
        assert self._first_ns is not None
        return now_ns >= min(self._came_ns + HEARING_NS, self._first_ns + _HEARING_MAX_NS)


_WHY = {
    HoldReason.HOME: "this gateway is its home",
    HoldReason.TAKEN: "its previous gateway failed",
    HoldReason.PASSED: "handed over by its previous gateway",
    HoldReason.FOUND: "already on this host at startup",
}
