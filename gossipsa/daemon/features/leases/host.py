"""This gateway's leases in the running charon: the keepers, and what they act on."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Address

from gossipsa.backends.strongswan.exporting.follower import CharonFollower, CharonSession
from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.backends.strongswan.ha.lease_messages import LeaseWatcher
from gossipsa.backends.strongswan.pools.placeholders import Placeholders
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.charon_run import charon_run
from gossipsa.core.failover.virtual_ips.address_book import lessee_of
from gossipsa.daemon.features.absences import Absences
from gossipsa.daemon.features.leases.address_bits import AddressBits
from gossipsa.daemon.features.leases.exchange import Exchange
from gossipsa.daemon.features.leases.gate import Gate
from gossipsa.daemon.features.leases.keeper import Keeper
from gossipsa.daemon.features.leases.ledger import WINDOW, Bits, Ledger, Range, below, bits_of, offsets_in
from gossipsa.daemon.features.leases.ledger_file import LedgerFile
from gossipsa.daemon.features.leases.share import Share, Tenant
from gossipsa.daemon.features.leases.survey import Survey, count_leases, range_of
from gossipsa.daemon.features.task import Daemon
from gossipsa.identifiers import ClientId, Endpoint, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, Identity


class LeaseHost(LeaseWatcher):
    """Implements `keeper.Host`.

    Attributes:
        pools: the ordinary pools in which leases are reserved, by name.
        keepers: by the same names. They are known before `pools` after a restart of gossipsa.
        tenants: for each range, the own clients whose addresses another gateway serves too.
    """

    def __init__(self, daemon: Daemon, follower: CharonFollower, settings: CharonSettings) -> None:
        configuration = daemon.configuration()
        self._inspection, self._follower, self._settings = daemon.inspection, follower, settings
        self._gateway, directory = configuration.gateway, configuration.state_directory
        self.name = daemon.inspection.name
        self.survey = Survey()
        self.gate = Gate(directory, port=configuration.ike_probe_port, nat_port=self._gateway.ike_port)
        self.owned = AddressBits(lambda: self._inspection.virtual_addresses()[0])
        self._copied = AddressBits(lambda: self._inspection.virtual_addresses()[1])
        self._present = AddressBits(follower.table.by_address.keys)
        self.absences = Absences(daemon)
        self.exchange = Exchange(self._share, daemon.tell)
        self.exchange.on_removal = daemon.note_removal
        self.tenants: dict[Range, tuple[Tenant, ...]] = {}
        addresses = (
            IPv4Address("127.0.0.1"),
            *self._gateway.ike_addresses,
            self._gateway.mesh_endpoint.address,
        )
        self._placeholders = Placeholders(
            follower, (Endpoint(each, self._gateway.ike_port) for each in dict.fromkeys(addresses))
        )
        self.file = LedgerFile(directory, configuration.admin_socket)
        self._run = charon_run(settings.vici_path)
        saved = self.file.read(self._run) if settings.reserve_leases else {}
        self.keepers = {name: Keeper(name, ledger, self) for name, ledger in saved.items()}
        self.pools: dict[str, Pool] = {}
        self._imported: dict[ClientId, set[IpAddress]] = {}
        """The addresses that clients brought along, for which this charon has no lease of theirs."""

    def charon_started(self) -> bool:
        """Forget the leases of an earlier charon. Returns False if this one is the same."""
        if (run := charon_run(self._settings.vici_path)) == self._run:
            return False
        self._run, self._imported, self.pools = run, {}, {}
        for keeper in self.keepers.values():
            keeper.replace_ledger()
        return True

    async def follow_pools(self, session: CharonSession, *, is_loaded: bool) -> None:
        """Give each pool of the survey a keeper. Raises IkeDaemonError."""
        self._placeholders.use(session)
        before, table = self.pools, self._follower.table
        # charon never unloads a pool of ipsec.conf.
        self.pools = {name: pool for name, pool in before.items() if pool.source is Source.IPSEC_CONF}
        self.pools |= {pool.name: pool for pool in self.survey.pools if pool.source is not Source.HA}
        if is_loaded:
            self.keepers = {name: each for name, each in self.keepers.items() if name in self.pools}
        added = [
            name
            for name, pool in self.pools.items()
            if name not in self.keepers or self.keepers[name].ledger.range != range_of(pool)
        ]
        is_first = not self.keepers
        for name in added:
            self.keepers[name] = Keeper(name, Ledger(range_of(self.pools[name]), is_unsure=True), self)
        if added or before.keys() != self.pools.keys():
            for client in table.clients():
                if state := table.state(client):
                    record = self._inspection.owned_record(client)
                    if is_first and record and record.former_owners:
                        self._imported[client] = set(state.ike_sa.virtual_addresses)
                    elif stranded := self._leased_in_former_pools(state):
                        self._imported.setdefault(client, set()).update(stranded)
                    self.note(client, state)
        for client in self._imported.keys() - table.clients():
            del self._imported[client]
        if any(each.ledger.is_unsure for each in self.keepers.values()):
            await self._placeholders.disconnect()

    def _leased_in_former_pools(self, state: ClientState) -> set[IpAddress]:
        """A client's addresses from pools that its connection no longer names, as after a renaming."""
        current = list(self._ledgers_of(state.ike_sa.connection))
        return {
            address
            for ledger in (each.ledger for each in self.keepers.values() if each.ledger not in current)
            for address in state.ike_sa.virtual_addresses
            if (offset := ledger.range.offset(address)) is not None and ledger.leased >> offset & 1
        }

    def note(self, client: ClientId, state: ClientState) -> bool:
        """Record the leases of a client of charon. Returns True if one is new."""
        is_new = False
        for ledger, offset, lessee in self._leases(client, state):
            is_new |= not ledger.leased >> offset & 1
            ledger.note_lease(offset, lessee)
        return is_new

    def ended(self, client: ClientId, state: ClientState) -> None:
        """charon has released a client's leases, although another client has the same addresses."""
        for ledger, offset, lessee in self._leases(client, state):
            if ledger.lessees.get(offset) == lessee:
                ledger.leased &= ~(1 << offset)

    def importing(self, client: ClientId, state: ClientState) -> None:
        if not self._settings.reserve_leases:
            return
        brought = set(state.ike_sa.virtual_addresses)
        self._imported.pop(client, None)
        for ledger, offset, lessee in self._leases(client, state):
            if ledger.parked.get(offset) == lessee:
                ledger.note_lease(offset, ledger.parked.pop(offset))
                brought.discard(ledger.range.first + offset)
        self._imported[client] = brought

    def leaving(self, client: ClientId, state: ClientState) -> None:
        for ledger, offset, lessee in self._leases(client, state):
            ledger.parked[offset] = lessee

    def keeps(self, connection: str, address: IpAddress) -> bool:
        if any(each.range.offset(address) is not None for each in self._ledgers_of(connection)):
            return True
        if self.keepers and any(address in each for each in self._settings.address_pools):
            # The message for an ordinary pool must not undo that for an ha pool.
            return True
        configured = self.survey.files.connections.get(connection)
        is_local = any(
            range_of(pool).offsets([address.packed])
            for pool in self.survey.pools
            if connection in pool.connections
        )
        return configured is not None and "dhcp" in configured.pools and not is_local

    def _ledgers_of(self, connection: str) -> Iterator[Ledger]:
        """Those of the connection's pools. A user's fixed address may lie inside another pool."""
        configured = self.survey.files.connections.get(connection)
        for name, keeper in self.keepers.items():
            if configured is None or name in configured.pools:
                yield keeper.ledger

    def _leases(self, client: ClientId, state: ClientState) -> Iterator[tuple[Ledger, int, Identity]]:
        lessee = lessee_of(state)
        for ledger in self._ledgers_of(state.ike_sa.connection):
            for address in state.ike_sa.virtual_addresses:
                offset = ledger.range.offset(address)
                is_ours = address not in self._imported.get(client, ())
                if lessee and offset is not None and is_ours and not ledger.held >> offset & 1:
                    yield ledger, offset, lessee

    def _share(self, pool: Range) -> Share:
        fixed = 0
        for each in self.survey.pools:
            fixed |= pool.overlap(range_of(each)) * (each.source is Source.HA and bool(each.connections))
        share = Share(served=self.owned.within(pool), blocked=self._copied.within(pool), fixed=fixed)
        for keeper in self.keepers.values():
            ledger = keeper.ledger
            shift = int(ledger.range.first) - int(pool.first)
            if pool.overlap(ledger.range) and -WINDOW < shift < WINDOW:
                is_holder = keeper.follow_role()
                claimed, allotted, intent = (
                    (each << shift if shift > 0 else each >> -shift) & below(pool.size)
                    for each in (ledger.claimed, ledger.allotted, ledger.intent)
                )
                share = replace(
                    share,
                    claimed=share.claimed | claimed,
                    allotted=share.allotted | allotted,
                    intent=share.intent | intent,
                    top=ledger.top + shift,
                    is_holder=is_holder,
                    tenants=self.tenants.get(pool, ()),
                    wants=keeper.wants,
                    is_current=self._follower.is_up,
                )
        return share

    def live_peers(self) -> Collection[GatewayName]:
        return self.absences.live()

    def known_peers(self) -> Collection[GatewayName]:
        return self.absences.known()

    def absent_peers(self, pool: str) -> Collection[GatewayName]:
        """The gateways that have failed, and those that are not live and expect no new clients."""
        live, holders = self.absences.live() | {self.name}, self._holders(pool)
        if holders and holders <= live:
            return self.absences.known() - live
        drained = filter(self._inspection.is_drained, self.absences.known() - live)
        return self.absences.failed().union(() if holders else drained)

    def is_holder(self, pool: str) -> bool:
        """True if this gateway holds a service address of the pool's connections, or they have none."""
        holders = self._holders(pool)
        return not holders or self.name in holders

    def is_sole_holder(self, pool: str) -> bool:
        return self._holders(pool) == {self.name}

    def is_reachable(self, pool: str) -> bool:
        """False if the pool's connections accept clients only at service addresses that are elsewhere."""
        can_hold = self._gateway.addresses.can_hold
        return self.is_holder(pool) or not all(
            some and all(map(can_hold, some)) for some in self._bound(pool)
        )

    def _bound(self, pool: str) -> list[tuple[IpAddress, ...]]:
        """The local addresses of each of the pool's connections; none for any."""
        listed = self._follower.session.connections or {} if self._follower.is_up else {}
        names = self.pools[pool].connections if pool in self.pools else ()
        return [listed[name].local_addresses for name in names if name in listed] or [()]

    def _holders(self, pool: str) -> set[GatewayName | None]:
        """The holders of the service addresses of the pool's connections; None for an unknown one."""
        addresses = self._gateway.addresses
        holders = dict.fromkeys(addresses.own, self.name) | self._inspection.address_holders()
        return {
            holders.get(addresses.members(each)[0])
            for some in self._bound(pool)
            for each in some or (*holders, *addresses.named)
            if addresses.can_hold(each)
        }

    def in_records(self, pool: Range) -> Bits:
        return self.owned.within(pool) | self._copied.within(pool)

    def in_charon(self, pool: Range) -> Bits:
        """Leaves out new leases that `note` has yet to see. They would look like another gateway's."""
        present = self._present.within(pool)
        unseen = present & ~self.in_records(pool)
        for ledger in (each.ledger for each in self.keepers.values() if each.ledger.range == pool):
            unseen &= ~ledger.leased & ~ledger.held
        brought = (offset for offset in offsets_in(unseen) if self._is_brought(pool.first + offset))
        return present & ~unseen | bits_of(brought)

    def _is_brought(self, address: IpAddress) -> bool:
        clients = self._follower.table.by_address.of(address.packed)
        return any(address in self._imported.get(client, ()) for client in clients)

    async def ask(
        self, gateways: Collection[GatewayName], pool: Range, *, is_urgent: bool
    ) -> Mapping[GatewayName, Share]:
        return await self.exchange.ask(gateways, pool, live=self.live_peers, is_urgent=is_urgent)

    async def count(self, pool: str) -> tuple[int, int] | None:
        return await count_leases(self._placeholders.session, pool)

    async def take(self, pool: str, lessee: Identity, *, version: int, count: int) -> list[IpAddress]:
        return await self._placeholders.take(pool, lessee, version=version, count=count)

    async def give(self, pool: str, leases: Mapping[Identity, Sequence[IpAddress]]) -> None:
        await self._placeholders.give(pool, leases)

    async def delay_new_clients(self) -> None:
        await self.gate.set(is_closed=True)

    async def prolong_delay(self) -> None:
        self.gate.extend()
        await self.delay_new_clients()

    async def save(self) -> None:
        await self.file.write(self._run, {name: each.ledger for name, each in self.keepers.items()})
