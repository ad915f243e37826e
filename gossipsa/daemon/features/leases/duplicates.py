"""Finds virtual IPs that two clients have, and disconnects one of them."""

import logging
import time
from collections import defaultdict
from collections.abc import Iterator

import trio

from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.core.model.effects import Report
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.features.leases.clashes import ATTACHMENT, losers, of_pool, tenant_of
from gossipsa.daemon.features.leases.exchange import TENANTS_MAX
from gossipsa.daemon.features.leases.host import LeaseHost
from gossipsa.daemon.features.leases.ledger import offsets_in, union
from gossipsa.daemon.features.leases.share import Tenant
from gossipsa.daemon.features.task import Daemon
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId, GatewayName

logger = logging.getLogger(__name__)

_CLASH_S = 3.0
"""How long two clients must share an address before one is disconnected."""


class Duplicates:
    """Each gateway disconnects only its own clients. It needs no record of the other client for that."""

    def __init__(self, daemon: Daemon, charon: Charon, host: LeaseHost) -> None:
        self._daemon, self._inspection, self._charon, self._host = daemon, daemon.inspection, charon, host
        self._newcomers: dict[ClientId, int] = {}
        """When each connected, in Unix milliseconds."""
        self._clashing_s: dict[ClientId, float] = {}
        self._disconnected: dict[ClientId, tuple[ClientRecord, float]] = {}

    @property
    def are_pending(self) -> bool:
        """True while a client of this gateway is about to be disconnected."""
        return not self._clashing_s.keys() <= self._disconnected.keys()

    @property
    def are_ending(self) -> bool:
        """True while charon is about to release the address of a disconnected client."""
        return any(trio.current_time() < at_s + _CLASH_S for _, at_s in self._disconnected.values())

    def connected(self, client: ClientId) -> None:
        self._newcomers[client] = time.time_ns() // 10**6  # noqa: TID251 - the clock that gateways share

    def deleted(self, client: ClientId) -> bool:
        """Return True if this client was disconnected for its address."""
        if found := self._disconnected.pop(client, None):
            self._host.ended(client, found[0].state)
        return bool(found)

    def forget(self) -> None:
        """A new charon gets the clients back, without the request to disconnect them."""
        self._disconnected, self._clashing_s = {}, {}

    async def resolve(self) -> None:
        await self._date_newcomers()
        self._host.tenants, now_s = {}, trio.current_time()
        found = {
            record.client: record
            for pool in self._host.pools.values()
            for record in self._losers(pool)
            if self._charon.serves(record.client)
        }
        self._clashing_s = {client: self._clashing_s.get(client, now_s) for client in found}
        for client, record in found.items():
            if now_s >= self._clashing_s.get(client, now_s) + _CLASH_S and client not in self._disconnected:
                logger.warning(
                    "disconnecting client %s, because another client has its virtual IP", client.hex()
                )
                await self._host.delay_new_clients()
                self._disconnected[client] = record, now_s
                try:
                    await self._charon.delete_ike_sa(client, EndReason.DUPLICATE_ADDRESS)
                except IkeDaemonError:
                    self._disconnected.pop(client, None)

    def _losers(self, pool: Pool) -> Iterator[ClientRecord]:
        """Also tell the other gateways about the own clients whose addresses they serve."""
        inspection, keeper = self._inspection, self._host.keepers[pool.name]
        addresses = keeper.ledger.range
        sharing = {
            offset: of_pool(records, pool.connections)
            for packed, records in inspection.shared_addresses()
            for offset in addresses.offsets([packed])
        }
        peers = {name: each for name, each in keeper.peers.items() if inspection.is_live(name)}
        served = self._host.owned.within(addresses)
        tenants: list[Tenant] = []
        for offset in offsets_in(served & union(each.served for each in peers.values()))[:TENANTS_MAX]:
            own = of_pool(inspection.owned_records_at((addresses.first + offset).packed), pool.connections)
            tenants += (tenant_of(each, offset) for each in own)
            sharing.setdefault(offset, own)
        self._host.tenants[addresses] = tuple(tenants[:TENANTS_MAX])
        elsewhere = defaultdict[int, dict[Tenant, GatewayName]](dict)
        for name, share in peers.items():
            for tenant in () if share.is_late else share.tenants:
                elsewhere[tenant.offset][tenant] = name
        for offset, records in sharing.items():
            stranded = [each.client for each in records if self._is_stranded(each)]
            for record in losers(records, elsewhere[offset], stranded=stranded):
                if len(records) == 1 and record.client not in self._clashing_s:
                    # The core reports the clashes for which it has both records.
                    other, address = min(elsewhere[offset].values()), str(addresses.first + offset)
                    self._daemon.report(
                        Report(event="address-clash", client=record.client, gateway=other, detail=address)
                    )
                yield record

    def _is_stranded(self, record: ClientRecord) -> bool:
        """True for a client whose owner is gone, and that this gateway is taking over."""
        inspection = self._inspection
        return (
            inspection.owned_record(record.client) is None
            and not inspection.is_live(record.owner)
            and inspection.takeover_state(record.client) is not None
        )

    async def _date_newcomers(self) -> None:
        peers = [share for each in self._host.keepers.values() for share in each.peers.values()]
        is_cut_off = any(each.top is not None and not each.is_current for each in peers)
        newcomers, self._newcomers = self._newcomers, {}
        shared = (
            {each.client for _, some in self._inspection.shared_addresses() for each in some}
            if newcomers
            else ()
        )
        for client, unix_ms in newcomers.items():
            if is_cut_off or client in shared:
                await self._daemon.owned.attach(client, ATTACHMENT, unix_ms.to_bytes(8))
