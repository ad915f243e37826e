"""All that a gateway does for clients: serves its own, keeps records of others', takes over, hands over.

The parts are in `replication`, `takeover` and the folders that build on those. Here they are put together,
and told what happens in the order that they rely on.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

from gossipsa.addresses import messages as addresses
from gossipsa.addresses.service_addresses import ServiceAddresses
from gossipsa.calls.told_addresses import ToldAddresses
from gossipsa.core import inputs
from gossipsa.core.effects import RekeyChild, RekeyIkeSa, RekeyUnknownChildren, RestoreClient
from gossipsa.core.joint_rules import JointRules
from gossipsa.core.outbox import Outbox, StateMessage
from gossipsa.core.peers import Peers
from gossipsa.core.settings import GatewaySettings
from gossipsa.core.timers import Backlog, earliest
from gossipsa.doors.open_doors import Knocked, OpenDoors
from gossipsa.identifiers import BootId, ClientId, GatewayName, Holder, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.message import peek_header
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.leases.address_book import AddressBook
from gossipsa.leases.kept_addresses import KeptAddresses
from gossipsa.message_ids.used import UsedMessageIds
from gossipsa.message_ids.windows import IkeWindows
from gossipsa.movability.fitness import Fitness
from gossipsa.movability.news import Movability
from gossipsa.movability.protection import Protection
from gossipsa.moves.called_owners import CalledOwners
from gossipsa.moves.calls_back import CallsBack
from gossipsa.moves.handovers import Handovers
from gossipsa.moves.planned_moves import MoveClient, PlannedMoves
from gossipsa.moves.stray_clients import StrayClients
from gossipsa.replication import messages as replication
from gossipsa.replication.audit import Audited, Auditor
from gossipsa.replication.audits import Audits
from gossipsa.replication.lane_ledger import LaneLedger
from gossipsa.replication.obstacles import Obstacle
from gossipsa.replication.owned_record import OwnedRecord
from gossipsa.replication.replicator import Replicator
from gossipsa.replication.store import RecordStore
from gossipsa.restart.adoption import Adoption, clients_named_in
from gossipsa.restart.returns import Returns
from gossipsa.restart.unused_routes import UnusedRoutes
from gossipsa.takeover import messages as takeover
from gossipsa.takeover.announcer import Announcer
from gossipsa.takeover.cases import Cases
from gossipsa.takeover.conflict import Conflicts
from gossipsa.takeover.connections import Connections
from gossipsa.takeover.coordinator import Coordinator
from gossipsa.takeover.dead_gateways import LeftGateways
from gossipsa.takeover.installing import Removals
from gossipsa.takeover.kept_records import KeptRecords
from gossipsa.takeover.notices import Notices
from gossipsa.takeover.numbers import PacedRekeys, RaisedCeilings
from gossipsa.takeover.own_clients import OwnClients
from gossipsa.takeover.part import Shared
from gossipsa.takeover.states import State
from gossipsa.tickets import messages as tickets
from gossipsa.tickets.awaited_keys import AwaitedKeys
from gossipsa.tickets.given_keys import GivenKeys
from gossipsa.tickets.newcomers import Newcomers
from gossipsa.tickets.resuming import HeardOfTicket
from gossipsa.tickets.standing_by import StandingBy
from gossipsa.tickets.tickets import Tickets
from gossipsa.wire.keyring import Keyring

_REKEYS = (RekeyChild, RekeyIkeSa, RekeyUnknownChildren)


class Clients:
    """Replication and takeover as one part of the core. What it wants sent goes to the outbox.

    Args:
        ledger, store, replicator, given_keys: shared with whoever places records, or shows them.
    """

    def __init__(
        self,
        *,
        me: Holder,
        settings: GatewaySettings,
        keyring: Keyring,
        peers: Peers,
        ledger: LaneLedger,
        store: RecordStore,
        replicator: Replicator,
        given_keys: GivenKeys,
        outbox: Outbox,
        random: Random,
        entropy: Callable[[int], bytes],
        called_owners: tuple[Holder, ...],
    ) -> None:
        self._peers = peers
        self._store = store
        self._replicator = replicator
        self._outbox = outbox
        self._is_draining = False
        self._has_ike_daemon = True
        self._backlog = Backlog()
        self._cases = Cases(replicator)
        self._audits = Audits(
            auditor=Auditor(
                replicator=replicator,
                interval_ns=settings.replication.audit_interval_ns,
                entropy=entropy,
            ),
            audited=Audited(store),
            outbox=outbox,
        )
        self._called_owners = CalledOwners(outbox=outbox, earlier=called_owners)
        self.service_addresses = ServiceAddresses(
            me=me,
            settings=settings,
            peers=peers,
            copies=replicator,
            awaited=self._awaited,
            outbox=outbox,
            entropy=entropy,
        )
        told_addresses = self._told_addresses = ToldAddresses(
            me=me.gateway,
            own=settings.ike_addresses,
            translated=settings.translated_ike_addresses,
            peers=peers,
            places=self.service_addresses.places,
        )
        shared = Shared(
            me=me,
            settings=settings,
            peers=peers,
            cases=self._cases,
            replicator=replicator,
            store=store,
            ledger=ledger,
            told_addresses=told_addresses,
            notices=Notices(peers=peers, outbox=outbox),
            backlog=self._backlog,
            outbox=outbox,
            random=random,
            entropy=entropy,
        )
        self._open_doors = OpenDoors(
            store=store, replicator=replicator, takers=told_addresses.of_takers, outbox=outbox
        )
        self.protection = Protection(
            addresses=told_addresses,
            doors=self._open_doors,
            first_standby=self.service_addresses.places.first_standby,
        )
        self._announcer = Announcer(shared)
        standing_by = StandingBy()
        self._coordinator = Coordinator(
            shared,
            announcer=self._announcer,
            calls_client_of=self._called_owners.add,
            open_doors=self._open_doors,
            awaits_clients_of=standing_by.has_any_of,
        )
        takeovers = self._takeovers = self._coordinator.takeovers
        self._left_gateways = LeftGateways(shared, is_being_taken=self._is_being_taken)
        self._rekeys = PacedRekeys(shared)
        self._ceilings = RaisedCeilings(shared)
        removals = self._removals = Removals(shared)
        conflicts = Conflicts(shared, announcer=self._announcer, rekeys=self._rekeys, removals=removals)
        connections = self._connections = Connections(shared, takeovers=takeovers, conflicts=conflicts)
        self._addresses = AddressBook(shared)
        self._kept_addresses = KeptAddresses(outbox)
        self._own_clients = OwnClients(
            shared,
            coordinator=self._coordinator,
            conflicts=conflicts,
            connections=connections,
            leased=self._addresses.check,
        )
        self._kept_records = KeptRecords(
            shared,
            takeovers=takeovers,
            announcer=self._announcer,
            conflicts=conflicts,
            removals=removals,
            connections=connections,
        )

        used = self._used_message_ids = UsedMessageIds(shared)
        self._ike_windows = IkeWindows(shared, used_message_ids=used)

        self._calls_back = CallsBack(
            shared, conflicts=conflicts, used_message_ids=used, ceilings=self._ceilings
        )
        self._handovers = Handovers(
            shared, conflicts=conflicts, removals=removals, used_message_ids=used, calls_back=self._calls_back
        )
        self._planned_moves = PlannedMoves(shared, handovers=self._handovers)
        self._stray_clients = StrayClients(
            shared, is_being_taken=self._is_being_taken, claim_if_served=connections.claim_if_served
        )

        self._tickets = Tickets(
            me=me,
            keyring=keyring,
            peers=peers,
            given_keys=given_keys,
            standing_by=standing_by,
            store=store,
            cases=self._cases,
            replicator=replicator,
            coordinator=self._coordinator,
            outbox=outbox,
            entropy=entropy,
        )
        self._awaited_keys = AwaitedKeys(shared)
        self._newcomers = Newcomers(
            shared,
            takeovers=takeovers,
            announcer=self._announcer,
            conflicts=conflicts,
            connections=connections,
            calls_back=self._calls_back,
        )

        self.fitness = Fitness(shared)
        self._movability = Movability(shared)

        self._unused_routes = UnusedRoutes(outbox)
        self._returns = Returns(shared)
        self._adoption = Adoption(
            shared,
            keyring=keyring,
            coordinator=self._coordinator,
            removals=removals,
            announcer=self._announcer,
            own_clients=self._own_clients,
            connections=connections,
            used_message_ids=used,
            rekeys=self._rekeys,
        )
        self._rules = JointRules(
            shared,
            adoption=self._adoption,
            announcer=self._announcer,
            calls_back=self._calls_back,
            ceilings=self._ceilings,
            connections=connections,
            newcomers=self._newcomers,
            rekeys=self._rekeys,
        )

    def __len__(self) -> int:
        """Records here: of our own clients, and of others'."""
        return len(self._store) + len(self._replicator)

    @property
    def has_started(self) -> bool:
        return self._adoption.has_started

    @property
    def has_settled(self) -> bool:
        """True once it is known which clients an earlier boot left here."""
        return self._adoption.has_settled

    @property
    def address_clashes(self) -> tuple[str, ...]:
        """The virtual IPs that a client of ours shares with another client now."""
        return self._addresses.clashes()

    @property
    def moving(self) -> int:
        """Own clients that are being moved by plan, or are next."""
        return len(self._handovers)

    def takeover_state(self, client: ClientId) -> State | None:
        """Where the takeover of a client stands; None if there is none."""
        return self._coordinator.state_of(client)

    def takeover_states(self) -> Iterator[tuple[ClientId, State]]:
        """Of all takeovers."""
        return self._coordinator.states()

    def count_takeovers(self) -> Counter[State]:
        """How many copies are in which of these states."""
        return self._coordinator.count_states()

    @property
    def short_of_copies(self) -> int:
        """How many own clients have fewer acknowledged copies than they should have."""
        return len(self._replicator.lack)

    def nat_of(self, owned: OwnedRecord) -> str:
        """`ClientStatus.nat` of an own client."""
        return self.protection.nat_of(owned)

    def start(self, *, is_alone: bool, now_ns: int) -> None:
        """Looks for what an earlier boot owned; `is_alone` if there is no gateway to ask."""
        self._adoption.start(is_alone=is_alone, now_ns=now_ns)
        self.service_addresses.start(now_ns=now_ns)

    def stood_still(self, late_ns: int) -> None:
        """We had no turn for so long: others were not given their time."""
        self._adoption.stood_still(late_ns)

    def handle(self, event: inputs.Input, *, now_ns: int) -> None:
        """What IKE daemon, kernel and driver tell of clients."""
        self.service_addresses.advance(now_ns)
        if self._adoption.is_settling:
            self._settle_named_in(event, now_ns)
        match event:
            case inputs.ClientChanged(client=client, state=state):
                is_new = client not in self._replicator
                home = event.leased_by if self._adoption.is_finding(now_ns=now_ns) else None
                self._own_clients.changed(client, state, home=home, now_ns=now_ns)
                if is_new:
                    self._newcomers.connected(client, now_ns=now_ns)
                if (ours := self._cases.ours(client)) is not None:
                    if is_new:
                        self._ike_windows.found(ours, now_ns=now_ns)
                        for taker in self._adoption.callers_of(ours, now_ns=now_ns):
                            # mark: found-client-reclaimed
                            self._calls_back.left_to_us(client, taker, now_ns=now_ns)
                    self._ike_windows.changed(ours, now_ns=now_ns)
            case inputs.ClientDeleted(client=client):
                self._own_clients.deleted(client)
            case inputs.CountersRead(counters=counters):
                self._own_clients.counters_read(counters, now_ns=now_ns)
            case inputs.AddressInput():
                self.service_addresses.handle(event, now_ns=now_ns)
            case inputs.IkeReceived():
                self._ike_received(event, now_ns)
            case Knocked():
                self._knocked(event, now_ns)
            case HeardOfTicket(datagram=datagram):
                brought = self._tickets.handle(event, now_ns=now_ns)
                if brought is not None:
                    self.fitness.kept((brought,))
                if self._store.of_ike_sa(datagram.about.spis) is not None:
                    # Whatever a helper says opens a door.
                    knocked = Knocked(
                        source=event.source, destination=event.destination, knock=datagram.about
                    )
                    self._knocked(knocked, now_ns)
            case inputs.IkeProbeAnswered(gateway=gateway, address=address):
                self.service_addresses.ike_answered(gateway, address, now_ns=now_ns)
                self._coordinator.ike_answered(gateway, address, now_ns=now_ns)
            case inputs.ClientInstalled(client=client, epoch=epoch):
                self._coordinator.installed(client, epoch, now_ns=now_ns)
            case inputs.ClientActivated(client=client, epoch=epoch):
                self._coordinator.activated(client, epoch, now_ns=now_ns)
                self._calls_back.activated(client, now_ns=now_ns)
                self._has_from_record(client, now_ns)
            case inputs.ClientRemoved(client=client, epoch=epoch, counters=counters):
                self._removals.removed(client, counters)
                self._coordinator.removed(client, epoch, counters, now_ns=now_ns)
            case inputs.RouteInherited(client=client, generation=generation):
                if (ours := self._cases.ours(client)) is not None:
                    self._connections.route_generations.raise_to(ours, generation)
            case inputs.ClientRestored(client=client):
                # mark: client-restored
                self._outbox.report("client-restored", client=client)
                self._has_from_record(client, now_ns)
            case inputs.ClientLost(client=client, epoch=epoch, reason=reason):
                self._outbox.report("client-lost", client=client, detail=reason)
                self._adoption.lost(client, epoch, is_here=True)
            case inputs.ClientFailed(client=client, epoch=epoch, reason=reason):
                if self._has_ike_daemon:
                    # While there is none, that says it of all clients.
                    self._outbox.report("client-failed", client=client, detail=reason)
                self._removals.removed(client, ())
                if event.counters:
                    # mark: counters-kept-after-failed-install
                    self._store.received_here(client, event.counters)
                self._calls_back.activated(client, now_ns=now_ns)
                is_missing = self._coordinator.failed(client, epoch, reason, now_ns=now_ns)
                # mark: missing-client-released
                if is_missing:
                    # It has come, and nothing here serves it: a replica can. What was begun here is removed,
                    # now that the takeover is over.
                    self._adoption.lost(client, epoch, is_here=True)
                if Obstacle.of(reason) is not Obstacle.OTHER:
                    self.fitness.failed(client, reason)
            case inputs.ClientsAdopted():
                self._adoption.adopted(event, now_ns=now_ns)
                self._unused_routes.started(now_ns=now_ns)
            case inputs.IkeDaemonStarted(resumed=resumed):
                self._has_ike_daemon = True
                self._takeovers.ike_daemon_is(there=True, now_ns=now_ns)
                self.service_addresses.ike_daemon_is(there=True, has_clients=resumed)
                self._kept_addresses.ike_daemon_started(
                    address
                    for owned in self._replicator.owned()
                    for address in owned.record.virtual_addresses
                )
                self._own_clients.ike_daemon_started(resumed=resumed, now_ns=now_ns)
                self.fitness.ike_daemon_is(there=True)
                self.protection.ike_daemon_obstacle = event.obstacle
                self._unused_routes.started(now_ns=now_ns)
            case inputs.IkeDaemonStopped():
                self._has_ike_daemon = False
                self._takeovers.ike_daemon_is(there=False, now_ns=now_ns)
                self.service_addresses.ike_daemon_is(there=False)
                self.fitness.ike_daemon_is(there=False)
                self._outbox.report("ike-daemon-stopped")
            case inputs.ClientsChecked():
                self.fitness.checked(event)
            case MoveClient():
                self._planned_moves.wish(event, now_ns=now_ns)
            case inputs.AddressesFound(translated=translated):
                if self._told_addresses.translate_to(translated):
                    self.fitness.means_changed()
            case inputs.HostAddressesListed(addresses=on_host):
                if self._told_addresses.host_has(on_host):
                    self.fitness.means_changed()
            case inputs.Observed(report=report):
                self._outbox.do(report)
            case inputs.MeansChanged():
                self.fitness.means_changed()
            case inputs.PacketLimitReached():
                self._ceilings.packet_limit_reached(event, now_ns=now_ns)
            case _:
                raise AssertionError(f"no such input: {type(event).__name__}")

    def hear(self, sender: Holder, message: StateMessage, *, now_ns: int) -> None:
        """What another gateway says of clients."""
        if self._adoption.is_settling:
            self._adoption.settle(clients_named_in(message), now_ns=now_ns)
        self._called_owners.hear(sender, now_ns=now_ns)
        match message:
            case replication.PutRecords():
                self._kept_records.hear_put(sender, message, now_ns=now_ns)
                self.fitness.kept(copy.record.client for copy in message.copies)
            case replication.AmendRecords():
                self._kept_records.hear_amendments(sender, message)
            case replication.AcknowledgeRecords():
                for client in self._replicator.hear_acknowledgement(sender, message, now_ns=now_ns):
                    self._cases.note_copied(client)
            case replication.AcknowledgeDrops(versions=versions):
                self._replicator.hear_drops_acknowledged(sender.gateway, versions, now_ns=now_ns)
            case replication.UpdateCounters():
                self._kept_records.hear_counters(sender, message)
            case replication.AcknowledgeCounters(number=number):
                self._replicator.hear_counters_acknowledged(sender, number, now_ns=now_ns)
            case replication.TellVerdicts(number=number):
                self._replicator.hear_verdicts(sender, message)
                for verdict in message.verdicts:
                    self.protection.hear_verdict(self._replicator.get(verdict.client), sender, verdict)
                self._outbox.send(sender.gateway, replication.AcknowledgeVerdicts(number=number))
            case replication.AcknowledgeVerdicts(number=number):
                self.fitness.hear_acknowledgement(sender, number, now_ns=now_ns)
            case replication.DropRecords():
                self._kept_records.hear_drop(sender, message, now_ns=now_ns)
            case (
                replication.AuditShards()
                | replication.ShardDifference()
                | replication.AskCells()
                | replication.AskVersions()
                | replication.TellVersions()
            ):
                self._audits.hear(sender, message)
            case takeover.Claim():
                self._own_clients.hear_claim(sender, message, now_ns=now_ns)
                self._coordinator.claims.hear_claim(sender, message, now_ns=now_ns)
            case takeover.AnswerClaims():
                self._coordinator.claims.hear_answers(sender, message, now_ns=now_ns)
            case takeover.EndClaims():
                self._coordinator.hear_end_of_claims(sender, message, now_ns=now_ns)
            case takeover.OfferClients():
                self._coordinator.hear_offers(sender, message, willing=not self._is_draining, now_ns=now_ns)
            case takeover.AnswerOffers():
                self._handovers.hear_answers(sender, self._adoption.by_present_ids(message), now_ns=now_ns)
            case takeover.TellOfCalls():
                self._adoption.hear_of_calls(sender)
            case takeover.HoldAddresses():
                self._addresses.hear(sender.gateway, message)
            case takeover.CloseWindows():
                self._own_clients.hear_close_windows(sender, message)
            case takeover.AnnounceOwnership():
                self._kept_records.hear_announcement(sender, message, now_ns=now_ns)
            case takeover.AcknowledgeOwnership():
                self._announcer.hear_acknowledgement(sender.gateway, message, now_ns=now_ns)
            case replication.RecallRecords(shard=shard):
                self._returns.hear_recall(sender, shard)
            case replication.ReturnRecords():
                self._adoption.hear_return(sender, message, now_ns=now_ns)
            case replication.ReleaseRecords(versions=versions):
                self._coordinator.hear_release(sender, versions, now_ns=now_ns)
            case (
                addresses.TellAddresses()
                | addresses.AskForAddress()
                | addresses.AnswerForAddress()
                | addresses.GiveUpAddress()
                | addresses.PassAddress()
            ):
                self.service_addresses.hear(sender, message, now_ns=now_ns)
            case tickets.AskForTicketKey() | tickets.GiveTicketKey():
                self._tickets.hear(sender, message, now_ns=now_ns)
            case tickets.TellOfFound() | tickets.AcknowledgeFound():
                self._newcomers.hear(sender, message, now_ns=now_ns)

    def drain(self, *, draining: bool, now_ns: int) -> None:
        """Moves all clients away, and takes none while that lasts."""
        self._is_draining = draining
        self.service_addresses.drain(draining=draining)
        self._planned_moves.drain(draining=draining, now_ns=now_ns)

    # Other gateways

    def gateway_joined(self, name: GatewayName, *, live: int) -> None:
        """It was unknown, failed or gone, and may have records of ours, or we of its: one of so many live
        ones. Comes after `gateway_alive`.
        """
        self._adoption.gateway_joined(name, live=live)
        self._newcomers.gateway_joined(name)
        self._returns.gateway_started(name, live=live)

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        self.service_addresses.gateway_alive(name, now_ns=now_ns)
        self._coordinator.gateway_alive(name, now_ns=now_ns)
        self._left_gateways.alive(name)
        self._called_owners.gateway_alive(name, now_ns=now_ns)
        self._tickets.gateway_alive(name)
        self._announcer.gateway_alive(name)
        self._addresses.gateway_alive(name)
        self._kept_addresses.gateway_alive(now_ns=now_ns)
        self._planned_moves.gateway_alive(name, now_ns=now_ns)
        holder = self._peers.holder(name)
        if holder is not None:
            self._audits.gateway_alive(holder, now_ns=now_ns)

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        self.service_addresses.gateway_suspected(name, now_ns=now_ns)
        self._coordinator.gateway_suspected(name, now_ns=now_ns)
        self._tickets.gateway_suspected(name, now_ns=now_ns)

    def gateway_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """Failed or left: nobody waits for it."""
        self._adoption.gateway_lost(name)
        self._tickets.gateway_lost(name)
        self._handovers.gateway_lost(name, now_ns=now_ns)
        self._planned_moves.gateway_lost(name)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        """Its clients are to be taken over. Comes after `gateway_lost`, when our own have new replicas."""
        self.service_addresses.gateway_failed(name, now_ns=now_ns)
        self._coordinator.gateway_failed(name, now_ns=now_ns)
        self._tickets.gateway_failed(name, now_ns=now_ns)

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        """Its clients are to stay where they are. Comes after `gateway_lost`."""
        self.service_addresses.gateway_left(name, now_ns=now_ns)
        self._coordinator.gateway_left(name, now_ns=now_ns)
        self._left_gateways.left(name, now_ns=now_ns)

    def gateway_restarted(self, name: GatewayName, boot: BootId, *, live: int, now_ns: int) -> None:
        self.service_addresses.gateway_restarted(name, now_ns=now_ns)
        self._replicator.gateway_restarted(name, boot)
        self._tickets.gateway_restarted(name)
        self._newcomers.gateway_restarted(Holder(name, boot), now_ns=now_ns)
        self._coordinator.gateway_restarted(name, now_ns=now_ns)
        self._called_owners.gateway_restarted(name, now_ns=now_ns)
        self._handovers.gateway_lost(name, now_ns=now_ns)
        self._calls_back.gateway_restarted(Holder(name, boot), now_ns=now_ns)
        self._planned_moves.gateway_alive(name, now_ns=now_ns)
        self._addresses.gateway_restarted(name)
        self._returns.gateway_started(name, live=live)

    def leave(self, *, now_ns: int) -> None:
        """We are about to leave the mesh."""
        self._coordinator.leave(now_ns=now_ns)

    def drop_kept(self, *, now_ns: int) -> None:
        """Others' clients are not ours to take any more."""
        self._kept_records.drop_all(now_ns=now_ns)
        self._tickets.resume_nobody()

    # Time

    def tick(self, *, now_ns: int) -> None:
        """Whatever is due."""
        self.service_addresses.advance(now_ns)
        self.service_addresses.tick(now_ns=now_ns)
        self._backlog.go_on(now_ns=now_ns)
        self._adoption.tick(now_ns=now_ns)
        self._replicator.tick()
        self._cases.deadlines.tick(now_ns=now_ns)
        self._coordinator.tick(now_ns=now_ns)
        self._left_gateways.tick(now_ns=now_ns)
        if not self._coordinator.is_busy(now_ns=now_ns):
            # Clients in silence go before clients that are served.
            self._rekeys.tick(now_ns=now_ns)
        self._connections.tick(now_ns=now_ns)
        self._calls_back.tick(now_ns=now_ns)
        if self._adoption.has_settled:
            self._planned_moves.tick(now_ns=now_ns)
            self._unused_routes.tick(now_ns=now_ns)
        self._audits.tick(now_ns=now_ns)
        self._tickets.tick(now_ns=now_ns)
        self._newcomers.tick(now_ns=now_ns)

    def tell_addresses(self, *, now_ns: int) -> None:
        """Called about each second."""
        self._addresses.tell(now_ns=now_ns)
        self._open_doors.forget_closed(now_ns=now_ns)
        self._tickets.forget_old(now_ns=now_ns)
        if not self._cases.has_takeovers:
            self._store.forget_read()
        if self._adoption.has_settled:
            self._kept_addresses.tell(self._addresses.held, now_ns=now_ns)

    def finish(self, *, has_joined: bool, now_ns: int) -> None:
        """Ends a run of the core: looks at what follows from it, whatever happened.

        Args:
            has_joined: all members of the mesh have been named to us.
        """
        # Clients of an earlier boot are found again.
        self._adoption.finish(has_joined=has_joined, now_ns=now_ns)
        for caller, client in self._adoption.take_called(now_ns=now_ns):
            self._calls_back.left_to_us(client, caller, now_ns=now_ns)
        # Whoever may be elsewhere is asked; whoever waits for a slot, or for an address, gets it.
        self._rules.before_slots(now_ns=now_ns)
        self._handovers.finish(now_ns=now_ns)
        for spis in self.service_addresses.paths.take_callable():
            self._takeovers.call_now(spis, now_ns=now_ns)
            if (ours := self._cases.ours(self._replicator.index.with_ike_sa(spis))) is not None:
                self._calls_back.call_now(ours, now_ns=now_ns)
                self._used_message_ids.send(ours, now_ns)
        for address in self.service_addresses.take_came():
            # mark: address-arrival-starts-takeovers
            self._coordinator.address_came(address, now_ns=now_ns)
        for address in self.service_addresses.take_left():
            self._coordinator.address_left(address, now_ns=now_ns)
            # Its clients speak to another gateway since a moment, which takes them from their copies.
            self._backlog.begin(self._leave, self._replicator.index.at(address), now_ns=now_ns)
        for address, rival in self.service_addresses.take_regained().items():
            call_back = partial(self._call_back, rival)
            self._backlog.begin(call_back, self._replicator.index.at(address), now_ns=now_ns)
        for address, replicas in self._adoption.take_released_at().items():
            self.service_addresses.clients_released(address, replicas, now_ns=now_ns)
        self.service_addresses.finish(now_ns=now_ns)
        self._coordinator.finish(now_ns=now_ns)
        # Whoever has to know of new owners, records and keys hears of them.
        self._rules.before_copies(now_ns=now_ns)
        is_taking_over = self._coordinator.is_busy(now_ns=now_ns)
        for to, message in self._replicator.flush(is_taking_over=is_taking_over, now_ns=now_ns):
            self._outbox.send(to, message)
        self._rules.after_copies(now_ns=now_ns)
        # Clients in silence go before the question who could be taken over one day.
        if not is_taking_over:
            self.fitness.finish(now_ns=now_ns)
        for client in self.fitness.take_able():
            self._takeovers.try_again(client, now_ns=now_ns)
        self._movability.finish(now_ns=now_ns)
        self._addresses.finish()
        self._announcer.flush(now_ns=now_ns)
        # What the IKE daemon is about to ask, or to get, decides what it can be told.
        for effect in self._outbox.effects:
            if isinstance(effect, _REKEYS):
                if (ours := self._cases.ours(effect.client)) is not None:
                    self._ike_windows.asks(ours, now_ns=now_ns)
            elif isinstance(effect, RestoreClient) and (ours := self._cases.ours(effect.client)) is not None:
                self._ike_windows.restoring(ours, effect.state.ike_sa)
        self._ike_windows.finish(now_ns=now_ns)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if self._backlog:
            return now_ns
        due_ns = earliest(
            self._cases.deadlines.next_deadline_ns(),
            self.service_addresses.next_deadline_ns(),
            self._coordinator.next_deadline_ns(now_ns=now_ns),
            self._left_gateways.next_deadline_ns(now_ns=now_ns),
            self._replicator.next_deadline_ns(),
            self._audits.next_deadline_ns(),
            self._announcer.next_deadline_ns(),
            self._calls_back.next_deadline_ns(now_ns=now_ns),
            self._adoption.next_deadline_ns(now_ns=now_ns),
            self._movability.next_deadline_ns(),
            self._tickets.next_deadline_ns(now_ns=now_ns),
            self._newcomers.next_deadline_ns(),
        )
        if not self._coordinator.is_busy(now_ns=now_ns):
            due_ns = earliest(due_ns, self._rekeys.next_deadline_ns(), self.fitness.next_deadline_ns())
        if self._adoption.has_settled:
            due_ns = earliest(
                due_ns,
                self._planned_moves.next_deadline_ns(),
                self._unused_routes.next_deadline_ns(),
            )
        return due_ns

    def _is_being_taken(self, client: ClientId) -> bool:
        """True for a client with which a takeover of ours has begun."""
        return self._coordinator.state_of(client) is not None

    def _awaited(self) -> Iterator[tuple[IpAddress, tuple[Holder, ...], int]]:
        return self._coordinator.awaited()

    def _knocked(self, event: Knocked, now_ns: int) -> None:
        client = self._open_doors.hear(event, now_ns=now_ns)
        if client is not None:
            self._takeovers.door_opened(client, event.source, now_ns=now_ns)

    def _has_from_record(self, client: ClientId, now_ns: int) -> None:
        """Our IKE daemon has a client by what its record says, and not by exchanges of its own."""
        case = self._cases.ours(client)
        if case is not None:
            self._ike_windows.has(case)
            self._rekeys.replace_keys(case, now_ns=now_ns)
            self._awaited_keys.asked(case, now_ns=now_ns)

    def _call_back(self, rival: Holder, client: ClientId, now_ns: int) -> None:
        self._calls_back.left_to_us(client, rival, now_ns=now_ns)

    def _leave(self, client: ClientId, now_ns: int) -> None:
        owned = self._replicator.get(client)
        if owned is not None and not self.service_addresses.places.is_here(
            owned.record.state.ike_sa.local.address
        ):
            self.service_addresses.let_go(owned, now_ns=now_ns)
            self._adoption.lost(client, owned.record.epoch)

    def _ike_received(self, event: inputs.IkeReceived, now_ns: int) -> None:
        """Clients that are being moved, or should be: all others are the IKE daemon's alone."""
        data, source = event.data, event.source
        try:
            header = peek_header(data)
        except IkeMessageError:
            return
        self.service_addresses.paths.hear(header, data, source=source, destination=event.destination)
        for answered in self._coordinator.ike_received(header, data, source, now_ns=now_ns):
            assert answered.attempt.redirect is not None
            self._used_message_ids.catch_up(answered, answered.attempt.redirect, now_ns=now_ns)
        case = self._cases.ours(self._replicator.index.with_ike_sa(IkeSpis(header.spi_i, header.spi_r)))
        if case is not None:
            if self._used_message_ids.ike_received(case, header, data, now_ns=now_ns):
                self._calls_back.answered_late(case, now_ns=now_ns)
            self._calls_back.ike_received(case, data, now_ns=now_ns)
            self._ike_windows.hear_from(case, header, data, source, now_ns=now_ns)
            self._ike_windows.hear(case, header, data, now_ns=now_ns)
        self._stray_clients.hear(header, data, source)

    def _settle_named_in(self, event: inputs.Input, now_ns: int) -> None:
        """Whom an input is about has to be ours, or released, before."""
        match event:
            case inputs.ClientChanged(client=client) | inputs.ClientDeleted(client=client):
                self._adoption.found(client, now_ns=now_ns)
            case inputs.PacketLimitReached(outbound_spi=outbound_spi):
                self._adoption.settle_owner_of(outbound_spi, now_ns=now_ns)
            case inputs.IkeDaemonStarted(resumed=False) if self._own_clients.has_seen_ike_daemon:
                # It died just after we were started: all clients are to be put back into it.
                self._adoption.settle_all(now_ns=now_ns)
