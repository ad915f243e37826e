"""Constructs the parts of the core that deal with clients.

A part gets the parts that it calls as arguments, so each is constructed after those. A new part is created
here and gets one entry in `part_table.py`.
"""

from collections.abc import Callable
from random import Random

from gossipsa.core.addresses.moving_clients import MovingClients
from gossipsa.core.addresses.service_addresses import ServiceAddresses
from gossipsa.core.clients.attaching import Attaching
from gossipsa.core.clients.joint_rules import JointRules
from gossipsa.core.clients.notification_router import NotificationRouter
from gossipsa.core.clients.ownership_changes import OwnershipChanges
from gossipsa.core.conntrack.replication import FlowReplication
from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.ends.delete_requests import DeleteRequests
from gossipsa.core.failover.ends.ended_sessions import EndedSessions
from gossipsa.core.failover.ends.reconnections import Reconnections
from gossipsa.core.failover.ends.stalled_deletions import StalledDeletions
from gossipsa.core.failover.keys.lane_sharing import LaneSharing
from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.numbers import RaisedCeilings
from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.keys.spoiled_keys import SpoiledKeys
from gossipsa.core.failover.message_ids.message_id_sync import MessageIdSync
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.ownership.confirmations import Confirmations
from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.ownership.custody import Custody
from gossipsa.core.failover.ownership.own_clients import OwnClients
from gossipsa.core.failover.ownership.quiet_clients import QuietClients
from gossipsa.core.failover.ownership.relays import Relays
from gossipsa.core.failover.ownership.stored_copies import StoredCopies
from gossipsa.core.failover.protection.eligibility import Eligibility
from gossipsa.core.failover.protection.eligibility_reports import EligibilityReports
from gossipsa.core.failover.protection.protection import OwnerChecks
from gossipsa.core.failover.recovery.adoption import Adoption
from gossipsa.core.failover.recovery.departures import Departures
from gossipsa.core.failover.recovery.imports import Imports
from gossipsa.core.failover.recovery.recovery_source import RecoverySource
from gossipsa.core.failover.repair.repairs import Repairs
from gossipsa.core.failover.repair.unserved_clients import UnservedClients
from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.departure_table import DepartureTable
from gossipsa.core.failover.state.isolation import Isolation
from gossipsa.core.failover.state.notices import Notices
from gossipsa.core.failover.state.part import FailoverDependencies
from gossipsa.core.failover.state.rekeying import Rekeying
from gossipsa.core.failover.switchover.final_states import FinalStates
from gossipsa.core.failover.switchover.freezes import Freezes
from gossipsa.core.failover.switchover.planned_moves import PlannedMoves
from gossipsa.core.failover.switchover.reclaim import Reclaim
from gossipsa.core.failover.switchover.stray_clients import StrayClients
from gossipsa.core.failover.switchover.switchovers import Switchovers
from gossipsa.core.failover.takeover.activation_retries import ActivationRetries
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.installing import Removals
from gossipsa.core.failover.takeover.last_resort import LastResort
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.core.failover.takeover.redirected_owners import RedirectedOwners
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.failover.virtual_ips.address_book import AddressBook
from gossipsa.core.failover.virtual_ips.kept_addresses import KeptAddresses
from gossipsa.core.failover.virtual_ips.unused_routes import UnusedRoutes
from gossipsa.core.model.ike_daemon import IkeDaemon
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.core.replication.anti_entropy import RecordAntiEntropy
from gossipsa.core.replication.audit import Audited, Auditor
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.tickets.awaited_keys import AwaitedKeys
from gossipsa.core.tickets.given_keys import GivenKeys
from gossipsa.core.tickets.newcomers import Newcomers
from gossipsa.core.tickets.tickets import Tickets
from gossipsa.core.timers import Backlog
from gossipsa.identifiers import ClientId, GatewayInstance
from gossipsa.wire.keyring import Keyring


class Parts:
    """Every part that deals with clients, as an attribute. The arguments are those of `Clients`."""

    def __init__(
        self,
        *,
        me: GatewayInstance,
        settings: GatewaySettings,
        keyring: Keyring,
        peers: Members,
        given_keys: GivenKeys,
        outbox: Outbox,
        random: Random,
        entropy: Callable[[int], bytes],
        unix_ms: Callable[[], int] = int,
        redirected_owners: tuple[GatewayInstance, ...],
    ) -> None:
        self.members = peers
        notifications = self.notifications = NotificationRouter(self)
        ledger = self.ledger = LaneLedger(notifications)
        store = self.store = RecordStore(ledger, notifications)
        replicator = self.replicator = Replicator(
            me=me, settings=settings.replication, ledger=ledger, unix_ms=unix_ms
        )
        self.outbox = outbox
        self.has_joined = False
        """True once this gateway has learned all members of the mesh."""
        self.backlog = Backlog()
        self.uplink = Uplink()
        self.ike_daemon = IkeDaemon()
        self.contexts = ClientContexts(replicator, notifications)
        self.attaching = Attaching(replicator, outbox)
        self.ownership_changes = OwnershipChanges(replicator, self.contexts, outbox)
        self.anti_entropy = RecordAntiEntropy(
            auditor=Auditor(
                replicator=replicator,
                interval_ns=settings.replication.audit_interval_ns,
                entropy=entropy,
            ),
            audited=Audited(store),
            outbox=outbox,
        )
        self.redirected_owners = RedirectedOwners(outbox=outbox, earlier=redirected_owners)
        self.freezes = Freezes(replicator, outbox, self.ike_daemon, can_freeze=settings.can_freeze_ike)
        departures = DepartureTable()
        self.moving_clients = MovingClients(
            contexts=self.contexts, store=store, replicator=replicator, departures=departures
        )
        self.service_addresses = ServiceAddresses(
            me=me,
            settings=settings,
            peers=peers,
            copies=replicator,
            moves=self.moving_clients,
            freezes=self.freezes,
            uplink=self.uplink,
            ike_daemon=self.ike_daemon,
            outbox=outbox,
            entropy=entropy,
        )
        advertised_addresses = self.advertised_addresses = AdvertisedAddresses(
            me=me.gateway,
            own=settings.ike_addresses,
            translated=settings.translated_ike_addresses,
            peers=peers,
            places=self.service_addresses.places,
        )
        shared = self.shared = FailoverDependencies(
            me=me,
            settings=settings,
            peers=peers,
            contexts=self.contexts,
            replicator=replicator,
            store=store,
            ledger=ledger,
            advertised_addresses=advertised_addresses,
            notices=Notices(peers=peers, outbox=outbox),
            notifications=notifications,
            backlog=self.backlog,
            exchanges=self.freezes.exchanges,
            address_stops=self.freezes.stops,
            departures=departures,
            isolation=Isolation(self.uplink),
            uplink=self.uplink,
            ike_daemon=self.ike_daemon,
            outbox=outbox,
            random=random,
            entropy=entropy,
        )
        self.isolation = shared.isolation
        self.pinholes = NatPinholes(
            store=store, replicator=replicator, addresses=advertised_addresses, outbox=outbox
        )
        self.protection = OwnerChecks(
            addresses=advertised_addresses,
            pinholes=self.pinholes,
            replicator=replicator,
        )
        self.announcer = Announcer(shared)
        standing_by = StandingBy()
        self.eligibility = Eligibility(shared)
        used = self.used_message_ids = UsedMessageIds(shared)
        self.rekeys = PacedRekeys(shared, ids=used)
        self.ages = self.rekeys.keys.dates
        self.lifetimes = Lifetimes(shared, ages=self.ages, ids=used)
        self.coordinator = Coordinator(
            shared,
            announcer=self.announcer,
            redirected_owners=self.redirected_owners,
            pinholes=self.pinholes,
            standing_by=standing_by,
            lifetimes=self.lifetimes,
            eligibility=self.eligibility,
        )
        self.arming = self.coordinator.arming
        self.groups = self.coordinator.groups
        self.grants = self.coordinator.grants
        takeovers = self.takeovers = self.coordinator.takeovers
        self.left_gateways = self.coordinator.left_gateways
        self.ceilings = RaisedCeilings(shared)
        self.lane_sharing = LaneSharing(shared, rekeys=self.rekeys)
        self.departures = Departures(
            shared,
            takeovers=takeovers,
            lanes=self.lane_sharing,
        )
        removals = self.removals = Removals(shared)
        conflicts = self.conflicts = Conflicts(
            shared, announcer=self.announcer, rekeys=self.rekeys, removals=removals
        )
        connections = self.connections = Connections(shared, takeovers=takeovers, conflicts=conflicts)
        self.address_book = AddressBook(shared)
        self.kept_addresses = KeptAddresses(outbox)
        self.own_clients = OwnClients(
            shared,
            coordinator=self.coordinator,
            conflicts=conflicts,
            connections=connections,
            address_book=self.address_book,
        )
        self.stored_copies = StoredCopies(
            shared,
            takeovers=takeovers,
            announcer=self.announcer,
            conflicts=conflicts,
            removals=removals,
            connections=connections,
        )

        self.activation_retries = ActivationRetries(shared)
        self.quiet_clients = QuietClients(
            shared,
            reinstallations=takeovers.reinstallations,
            repair=used,
            rekeys=self.rekeys,
            lifetimes=self.lifetimes,
        )
        self.confirmations = Confirmations(shared, repair=used, rekeys=self.rekeys)
        self.message_id_sync = MessageIdSync(shared, used_message_ids=used)

        self.ended = shared.ended
        self.delete_requests = DeleteRequests(shared)
        self.ended_sessions = EndedSessions(
            shared,
            takeovers=takeovers,
            conflicts=conflicts,
            delete_requests=self.delete_requests,
        )
        self.reconnections = Reconnections(shared, takeovers=takeovers, ends=self.ended_sessions)

        self.reclaim = Reclaim(shared, conflicts=conflicts, used_message_ids=used, ceilings=self.ceilings)
        self.switchovers = Switchovers(
            shared,
            conflicts=conflicts,
            removals=removals,
            used_message_ids=used,
            reclaim=self.reclaim,
            freezes=self.freezes,
            departures=self.departures,
            ended_sessions=self.ended_sessions,
        )
        self.last_resort = LastResort(shared, takeovers=takeovers)
        self.planned_moves = PlannedMoves(
            shared,
            switchovers=self.switchovers,
            last_resort=self.last_resort,
            departures=self.departures,
        )
        self.relays = Relays(shared, coordinator=self.coordinator)
        self.stray_clients = StrayClients(shared, coordinator=self.coordinator, connections=connections)

        self.tickets = Tickets(
            me=me,
            keyring=keyring,
            peers=peers,
            given_keys=given_keys,
            standing_by=standing_by,
            rekeying=Rekeying(shared),
            store=store,
            contexts=self.contexts,
            replicator=replicator,
            coordinator=self.coordinator,
            outbox=outbox,
            entropy=entropy,
        )
        self.awaited_keys = AwaitedKeys(shared, last_resort=self.last_resort)
        self.newcomers = Newcomers(
            shared,
            takeovers=takeovers,
            announcer=self.announcer,
            conflicts=conflicts,
            connections=connections,
            reclaim=self.reclaim,
        )

        self.flows = FlowReplication(
            addresses=settings.addresses, peers=peers, replicator=replicator, store=store, outbox=outbox
        )

        self.eligibility_reports = EligibilityReports(shared)

        self.unused_routes = UnusedRoutes(outbox)
        self.recovery_source = RecoverySource(shared)
        self.adoption = Adoption(
            shared,
            keyring=keyring,
            coordinator=self.coordinator,
            removals=removals,
            announcer=self.announcer,
            own_clients=self.own_clients,
            connections=connections,
            used_message_ids=used,
            rekeys=self.rekeys,
            relays=self.relays,
            ended_sessions=self.ended_sessions,
        )
        self.final_states = FinalStates(shared, stops=self.freezes.stops, keys=self.rekeys.keys)
        self.imports = Imports(
            shared,
            adoption=self.adoption,
            last_resort=self.last_resort,
        )
        self.custody = Custody(
            shared,
            takeovers=takeovers,
            announcer=self.announcer,
            lanes=self.lane_sharing,
        )
        self.spoiled_keys = SpoiledKeys(shared)
        self.stalled_deletions = StalledDeletions()
        self.unserved_clients = UnservedClients(
            shared,
            repairs=Repairs(
                shared, reinstallations=takeovers.reinstallations, ids=used, keys=self.rekeys.keys
            ),
            quiet=self.quiet_clients,
            spoiled=self.spoiled_keys,
            lifetimes=self.lifetimes,
        )
        self.rules = JointRules(
            shared,
            adoption=self.adoption,
            announcer=self.announcer,
            reclaim=self.reclaim,
            ceilings=self.ceilings,
            connections=connections,
            newcomers=self.newcomers,
            rekeys=self.rekeys,
        )

    def imported(self, context: ClientContext, now_ns: int) -> None:
        """Time the SAs of a client that the IKE daemon has imported apart from its commit."""
        self.ages.imported(context)
        self.lifetimes.imported(context, now_ns=now_ns)

    def replace_keys(self, context: ClientContext, now_ns: int) -> None:
        """Request the rekeys that a client is owed, and repeat those without which it has no traffic."""
        self.rekeys.replace_keys(context, now_ns=now_ns)
        self.awaited_keys.asked(context, now_ns=now_ns)

    def release_if_address_left(self, client: ClientId, now_ns: int) -> None:
        """Release a client whose service address has moved: its new holder takes over from the copy."""
        owned = self.replicator.get(client)
        if owned is not None and self.service_addresses.places.has_left(
            owned.record.state.ike_sa.local.address
        ):
            self.service_addresses.let_go(owned, now_ns=now_ns)
            self.adoption.lost(client, owned.record.epoch)
