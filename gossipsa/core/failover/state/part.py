"""The base class of the failover components, and what they share. `core/clients/parts.py` builds them."""

from collections.abc import Callable
from random import Random

import msgspec

from gossipsa.core.failover.state.address_stops import AddressStops
from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.departure_table import DepartureTable
from gossipsa.core.failover.state.exchanges import Exchanges
from gossipsa.core.failover.state.isolation import Isolation
from gossipsa.core.failover.state.notices import Notices
from gossipsa.core.failover.state.notifications import Notifications
from gossipsa.core.model.end_table import EndTable
from gossipsa.core.model.final_states import FinalState
from gossipsa.core.model.ike_daemon import IkeDaemon
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.record import Version
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.timers import Backlog
from gossipsa.identifiers import ClientId, GatewayInstance


class FailoverDependencies(msgspec.Struct, frozen=True, kw_only=True):
    """The objects of which each gateway has exactly one."""

    me: GatewayInstance
    settings: GatewaySettings
    peers: Members
    """The other gateways."""
    contexts: ClientContexts
    """The state and the state machine of each client."""
    replicator: Replicator
    """The records that this gateway owns."""
    store: RecordStore
    """Copies of other gateways' records."""
    ledger: LaneLedger
    """The lanes that this instance holds for each key."""
    advertised_addresses: AdvertisedAddresses
    """Chooses the gateway address at which each client is served."""
    notices: Notices
    notifications: Notifications
    """The calls to higher layers."""
    backlog: Backlog
    """Runs jobs over many clients in slices, so that other work is not delayed."""
    outbox: Outbox
    """Collects effects, mesh messages and events."""
    random: Random
    entropy: Callable[[int], bytes]
    """Returns the given number of fresh random bytes."""
    uplink: Uplink
    isolation: Isolation
    ike_daemon: IkeDaemon
    exchanges: Exchanges
    """The owned clients' IKE exchanges that are in flight."""
    address_stops: AddressStops
    """The service addresses that are leaving this gateway."""
    departures: DepartureTable
    ended: EndTable = msgspec.field(default_factory=EndTable)
    final_states: dict[ClientId, tuple[FinalState, int]] = {}
    """The former owners' statements on clients that are being taken over, and when each arrived."""
    entrusted: dict[ClientId, tuple[Version, int]] = {}
    """The copies that were entrusted to this gateway (custody.py), and when each expires."""
    armed_by_inbound_spi: dict[int, ClientId] = {}
    """The inbound SPIs that armed clients would use (arming.py)."""


class FailoverComponent:
    """Base class that exposes the shared objects. Other components are passed to a subclass explicitly."""

    def __init__(self, shared: FailoverDependencies) -> None:
        self._shared = shared
        self._me = shared.me
        self._settings = shared.settings.takeover
        self._peers = shared.peers
        self._isolation = shared.isolation
        self._ike_daemon = shared.ike_daemon
        self._replicator = shared.replicator
        self._store = shared.store
        self._advertised_addresses = shared.advertised_addresses
        self._contexts = shared.contexts
        self._deadlines = shared.contexts.deadlines
        self._notices = shared.notices
        self._notifications = shared.notifications
        self._backlog = shared.backlog
        self._outbox = shared.outbox
        self._entropy = shared.entropy

    def _has_ended(self, context: ClientContext) -> bool:
        """True for an owned client whose session is known to have ended."""
        end = self._shared.ended.get(context.client)
        return end is not None and end.covers(context.record)

    @property
    def _moves_at_once(self) -> int:
        """How many switchovers may run. Clients without service are moved as fast as in a takeover."""
        usual = self._settings.moves_at_once_max
        return max(usual, self._settings.installs_at_once_max) if self._peers.is_evacuating() else usual
