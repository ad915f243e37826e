"""What parts of `takeover` share, for a gateway that is tested by itself."""

from random import Random

from gossipsa.core.addresses.service_addresses import ServiceAddresses
from gossipsa.core.failover.state.address_stops import AddressStops
from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.departure_table import DepartureTable
from gossipsa.core.failover.state.exchanges import Exchanges
from gossipsa.core.failover.state.isolation import Isolation
from gossipsa.core.failover.state.notices import Notices
from gossipsa.core.failover.state.part import FailoverDependencies
from gossipsa.core.model.ike_daemon import IkeDaemon
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings, ReplicationSettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.swim.settings import LAN
from gossipsa.core.timers import Backlog
from gossipsa.identifiers import GatewayInstance, IpAddress
from tests.client_states import GATEWAY
from tests.core.unobserved import UNOBSERVED


def no_service_addresses(peers):
    """Return the `Places` of a mesh without any."""
    return ServiceAddresses(
        me=GatewayInstance("a", b"a" * 16),
        settings=GatewaySettings(ike_addresses=(GATEWAY.address,), mesh_endpoint=GATEWAY, swim=LAN),
        peers=peers,
        copies=None,
        moves=None,
        outbox=Outbox(),
        entropy=Random(3).randbytes,
        uplink=Uplink(),
        ike_daemon=IkeDaemon(),
    ).places


def make_shared(
    me: GatewayInstance,
    *,
    peers: Members,
    own: tuple[IpAddress, ...] = (),
    replicator: Replicator | None = None,
    outbox: Outbox | None = None,
) -> FailoverDependencies:
    """`own`: where the IKE daemon listens."""
    settings = GatewaySettings(ike_addresses=own or (GATEWAY.address,), mesh_endpoint=GATEWAY, swim=LAN)
    ledger = LaneLedger(UNOBSERVED)
    if replicator is None:
        replicator = Replicator(me=me, settings=ReplicationSettings(), ledger=ledger)
    outbox = Outbox() if outbox is None else outbox
    uplink, exchanges = Uplink(), Exchanges()
    return FailoverDependencies(
        me=me,
        settings=settings,
        peers=peers,
        replicator=replicator,
        store=RecordStore(ledger, UNOBSERVED),
        ledger=ledger,
        advertised_addresses=AdvertisedAddresses(
            me=me.gateway, own=own, peers=peers, places=no_service_addresses(peers)
        ),
        contexts=ClientContexts(replicator, UNOBSERVED),
        notifications=UNOBSERVED,
        uplink=uplink,
        isolation=Isolation(uplink),
        ike_daemon=IkeDaemon(),
        exchanges=exchanges,
        address_stops=AddressStops(replicator, exchanges),
        departures=DepartureTable(),
        backlog=Backlog(),
        notices=Notices(peers=peers, outbox=outbox),
        outbox=outbox,
        random=Random(1),
        entropy=Random(2).randbytes,
    )
