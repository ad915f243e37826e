"""What parts of `takeover` share, for a gateway that is tested by itself."""

from __future__ import annotations

from random import Random

from gossipsa.calls.told_addresses import ToldAddresses
from gossipsa.core.outbox import Outbox
from gossipsa.core.peers import Peers
from gossipsa.core.settings import GatewaySettings, ReplicationSettings
from gossipsa.core.timers import Backlog
from gossipsa.identifiers import Holder, IpAddress
from gossipsa.replication.lane_ledger import LaneLedger
from gossipsa.replication.replicator import Replicator
from gossipsa.replication.store import RecordStore
from gossipsa.swim.settings import LAN
from gossipsa.takeover.cases import Cases
from gossipsa.takeover.notices import Notices
from gossipsa.takeover.part import Shared
from tests.client_states import GATEWAY


def make_shared(
    me: Holder,
    *,
    peers: Peers,
    own: tuple[IpAddress, ...] = (),
    replicator: Replicator | None = None,
    outbox: Outbox | None = None,
) -> Shared:
    """`own`: where the IKE daemon listens."""
    settings = GatewaySettings(ike_addresses=own or (GATEWAY.address,), mesh_endpoint=GATEWAY, swim=LAN)
    ledger = LaneLedger()
    if replicator is None:
        replicator = Replicator(me=me, settings=ReplicationSettings(), ledger=ledger)
    outbox = Outbox() if outbox is None else outbox
    return Shared(
        me=me,
        settings=settings,
        peers=peers,
        replicator=replicator,
        store=RecordStore(ledger),
        ledger=ledger,
        told_addresses=ToldAddresses(me=me.gateway, own=own, peers=peers),
        cases=Cases(replicator),
        backlog=Backlog(),
        notices=Notices(peers=peers, outbox=outbox),
        outbox=outbox,
        random=Random(1),
        entropy=Random(2).randbytes,
    )
