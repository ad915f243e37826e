"""Answers operators' queries about a running core, without affecting its behaviour."""

from collections import Counter
from collections.abc import Callable, Iterator, KeysView, Mapping, Sequence
from itertools import takewhile

from msgspec.structs import replace

from gossipsa.core.clients.clients import Clients
from gossipsa.core.drain import Drain, DrainReason
from gossipsa.core.failover.state.states import State
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.core.inspection.client_search import ClientSearch, listed_names, names_of, numbers_of, traces_of
from gossipsa.core.inspection.driver_facts import DriverFacts
from gossipsa.core.inspection.history import History
from gossipsa.core.inspection.outages import TakeoverHistory, find_unserved
from gossipsa.core.inspection.rehearsal import FailoverRehearsal
from gossipsa.core.inspection.stop_plan import ARRIVING, NO_COPY, StopPlan, targets
from gossipsa.core.mesh.mesh_port import MeshPort
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.model.address_messages import HoldReason
from gossipsa.core.model.effects import Report
from gossipsa.core.model.ends import SessionEnd
from gossipsa.core.model.ike_daemon import Unreported
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.members import is_running
from gossipsa.core.model.record import ClientRecord, Version
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.swim.messages import MemberState
from gossipsa.core.swim.outputs import MeshPath
from gossipsa.core.swim.swim import Swim
from gossipsa.core.tracking import Tracker
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName, IpAddress, IpNetwork
from gossipsa.ikev2.identity_text import identity_text
from gossipsa.ipsec.security_association import ClientState
from gossipsa.status import (
    AddressStatus,
    AttachmentStatus,
    ClientExplanation,
    ClientStatus,
    DrillResult,
    GatewayStatus,
    Happening,
    IdentityStatus,
    MemberStatus,
    Rehearsal,
    TakeoverAccount,
    TakeoverWait,
    TrackStatus,
    Unserved,
)
from gossipsa.wire.handshake import LEVEL
from gossipsa.wire.keyring import Keyring

_OWNER_ROLE, _REPLICA_ROLE = "owner", "replica"
_DESCRIBED_MAX = 1_024
_REHEARSED_ON_DEMAND_MAX = 256
"""With at most this many clients, a rehearsal takes a few milliseconds and each status gets a new one."""
_FOUND_BY_OWNER = tuple(
    obstacle.value
    for obstacle in (
        IneligibleReason.LIBIPSEC,
        IneligibleReason.NO_HA_PLUGIN,
        IneligibleReason.UNKNOWN_ADDRESS,
        IneligibleReason.BEHIND_NAT,
        IneligibleReason.NOT_CHECKED,
        IneligibleReason.DRILL_FAILED,
        IneligibleReason.NO_LANE,
        IneligibleReason.UNKNOWN_KEYS,
        IneligibleReason.SA_DIFFERS,
        IneligibleReason.NARROWED,
    )
)

type _Aspect = tuple[Version, str, int, str | None, tuple[tuple[str, str], ...], str, bool]
"""The cache key of a client's status: record version, role, acknowledged copies, why the client is
unprotected (None for a copy), refusals by replicas, NAT state, and whether a redirect is unproven."""


class Inspection:
    """Collects the status of a gateway from its parts."""

    def __init__(
        self,
        *,
        me: GatewayInstance,
        keyring: Keyring,
        swim: Swim,
        mesh: MeshView,
        port: MeshPort,
        drain: Drain,
        replicator: Replicator,
        store: RecordStore,
        clients: Clients,
        tracker: Tracker,
        driver: DriverFacts,
    ) -> None:
        self.driver = driver
        self._me = me
        self._keyring = keyring
        self._swim = swim
        self._mesh = mesh
        self._port = port
        self._drain_state = drain
        self._tracker = tracker
        self._replicator = replicator
        self._store = store
        self._clients = clients
        self._described: dict[ClientId, tuple[_Aspect, ClientStatus]] = {}
        """The cached status of clients. Monitoring asks often, and little changes between two queries."""
        self._history = History(me.gateway)
        self._takeovers = TakeoverHistory(me.gateway)
        self._rehearsal: Rehearsal | None = None
        self._rehearsed_in: object = None
        self._failover = FailoverRehearsal(
            own=me.gateway,
            mesh=mesh,
            replicator=replicator,
            store=store,
            protection=clients.protection,
            eligibility=clients.fitness,
            places=clients.service_addresses.places,
        )

    @property
    def name(self) -> GatewayName:
        """The name of this gateway."""
        return self._me.gateway

    @property
    def boot(self) -> str:
        """This gateway's instance ID, in hexadecimal."""
        return self._me.boot.hex()

    @property
    def has_host_addresses(self) -> bool:
        """True once it is known which service addresses the previous instance left on this host."""
        return self._clients.service_addresses.has_host_addresses

    @property
    def has_joined(self) -> bool:
        """True once another gateway has named all members of the mesh."""
        return self._swim.joined

    @property
    def has_settled(self) -> bool:
        """True once it is known which clients the previous instance left on this host."""
        return self._clients.has_settled

    @property
    def is_rechecking_copies(self) -> bool:
        """True until the copies have been checked against the latest configuration."""
        return self._clients.fitness.is_rechecking

    def watch_final_release(self) -> Callable[[], bool]:
        """Return a test of whether the next final `StopDrainRequested` has released all silent clients."""
        clients, before = self._clients, self._clients.final_releases
        return lambda: clients.final_releases > before and not clients.has_backlog

    @property
    def drain_reasons(self) -> tuple[DrainReason, ...]:
        """Why this gateway is drained."""
        return self._drain_state.reasons

    @property
    def live_count(self) -> int:
        """How many members are live."""
        return self._swim.live_count

    def count_unserved(self) -> int:
        """Count the clients whose takeover has failed, and is being retried. Sleepers are no failures."""
        return len(self._clients.failed_takeovers() - self._clients.sleepers().keys())

    def addresses_without_live_holder(self) -> list[IpAddress]:
        """Return the service addresses that neither this gateway nor a live member holds."""
        return self._clients.service_addresses.without_live_holder()

    def address_holders(self) -> dict[IpAddress, GatewayName]:
        """Return the last known holder of each service address that has one."""
        addresses = self._clients.service_addresses
        return {
            address: holder
            for known in addresses
            if (holder := self.name if addresses.places.is_here(known.address) else known.holder)
            for address in addresses.members(known.address)
        }

    def left_gateways(self) -> dict[str, tuple[IpAddress, ...]]:
        """Return the IKE addresses of each gateway that has left the mesh."""
        left = filter(self._mesh.has_left, self._swim.members)
        return {name: addresses for name in left if (addresses := self._mesh.ike_addresses(name))}

    def missing_gateways(self) -> dict[GatewayName, tuple[IpAddress, ...]]:
        """Return the IKE addresses of each gateway that is dead or has left."""
        missing = (name for name in self._swim.members if not self._mesh.is_live(name))
        return {name: addresses for name in missing if (addresses := self._mesh.ike_addresses(name))}

    def ike_addresses(self) -> list[IpAddress]:
        """Return the IKE addresses of all other gateways, whether or not they are live."""
        return [address for name in self._swim.members for address in self._mesh.ike_addresses(name)]

    def is_drained(self, name: GatewayName) -> bool:
        """Return True if another gateway was draining or drained when it was last heard."""
        return self._mesh.is_draining(name)

    def owned_record(self, client: ClientId) -> ClientRecord | None:
        """Return the record of a client that this gateway owns. It contains key material."""
        owned = self._replicator.get(client)
        return owned.record if owned is not None else None

    def record(self, client: ClientId) -> ClientRecord | None:
        """Return the record of an own client, or decode a copy. It contains key material."""
        return self.owned_record(client) or self._store.get(client)

    def owned_records(self) -> list[ClientRecord]:
        """Return the records of all clients that this gateway owns. They contain key material."""
        return [owned.record for owned in self._replicator.owned()]

    def owned_clients(self) -> tuple[ClientId, ...]:
        """Return the clients that this gateway owns."""
        return self._replicator.clients()

    def virtual_addresses(self) -> tuple[KeysView[bytes], KeysView[bytes]]:
        """Return live views of the packed virtual IPs of own clients, and of copies."""
        return self._replicator.index.by_address.keys(), self._store.by_address.keys()

    def shared_addresses(self) -> Iterator[tuple[bytes, list[ClientRecord]]]:
        """Yield each packed virtual IP that an own client shares, with the records of all its clients."""
        owned, copied = self._replicator.index.by_address, self._store.by_address
        for packed in sorted({*owned.shared_keys(), *(owned.keys() & copied.keys())}):
            records = (*map(self.owned_record, owned.of(packed)), *map(self._store.get, copied.of(packed)))
            yield packed, [each for each in records if each is not None]

    def owned_records_at(self, packed: bytes) -> list[ClientRecord]:
        """Return the records of the own clients that have a virtual IP."""
        records = map(self.owned_record, self._replicator.index.by_address.of(packed))
        return [each for each in records if each is not None]

    def knows(self, gateway: GatewayName) -> bool:
        """Return True for this gateway, and for any current or former member of the mesh."""
        return gateway == self._me.gateway or self._swim.member(gateway) is not None

    def live_peers(self) -> list[GatewayName]:
        """Return the other live gateways, nearest first."""
        return sorted(self._mesh.live(), key=self._mesh.round_trip_ns)

    def is_live(self, name: GatewayName) -> bool:
        """Return True for another gateway that is alive or suspected."""
        return self._mesh.is_live(name)

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        """Return the instance of a live gateway; None for any other."""
        return self._mesh.instance(name) if self._mesh.is_live(name) else None

    def last_instance(self, name: GatewayName) -> GatewayInstance | None:
        """Return the instance of a member, whether or not it is live."""
        return self._mesh.instance(name)

    def serves_clients(self, name: GatewayName) -> bool:
        """Return False for a member without an IKE daemon, such as an observer."""
        return bool(self._mesh.ike_addresses(name))

    def standby(self, name: GatewayName) -> tuple[GatewayInstance, tuple[IpAddress, ...]] | None:
        """Return a gateway's instance and public IKE addresses; None if it never takes clients over."""
        instance, metadata = self._mesh.instance(name), self._mesh.metadata(name)
        if instance is None or metadata is None or not (metadata.capacity and metadata.ike_addresses):
            return None
        return instance, metadata.ike_addresses

    def keep_failed_drills(self, drills: Sequence[tuple[DrillResult, Sequence[IpNetwork]]]) -> None:
        """Report clients as unprotected whose standby failed a drill for the networks of their pool."""
        self._failover.failed_drills = drills

    def keep_narrowing(self, losses: Mapping[str, Callable[[ClientState], str]]) -> None:
        """Report clients as unprotected for which their standby's function names a lost network."""
        self._failover.narrowing = losses

    def has_left(self, name: GatewayName) -> bool:
        """Return True if a gateway has announced that it leaves the mesh."""
        return self._mesh.has_left(name)

    def takeover_state(self, client: ClientId) -> State | None:
        """Return the state of a client's takeover, or None if it is not being taken over."""
        return self._clients.takeover_state(client)

    def copied_clients(self) -> tuple[ClientId, ...]:
        """Return the clients of which this gateway has a copy."""
        return self._store.clients()

    def copies_at(self, address: IpAddress) -> list[tuple[ClientId, PackedRecord]]:
        """Return the copies of the clients that are connected to an address."""
        copies = ((client, self._store.peek(client)) for client in self._store.clients())
        return [(client, copy) for client, copy in copies if copy and copy.address == address]

    def site_connections(self) -> list[str]:
        """Return the connections of this gateway's clients that have no virtual IP."""
        sas = (record.state.ike_sa for record in self.owned_records())
        names = {sa.connection for sa in sas if not sa.virtual_addresses}
        return sorted(
            names.union(peer.connection for peer in self.driver.ikev1_peers() if not peer.virtual_addresses)
        )

    def held_copies(self) -> dict[ClientId, PackedRecord]:
        """Return the copies of the clients whose takeover has failed at least once."""
        held = self._clients.failed_takeovers()
        return {client: copy for client in held if (copy := self._store.peek(client)) is not None}

    def watch_orphaned_copies(self, observer: Callable[[PackedRecord], None]) -> None:
        """Call `observer` with each copy that is dropped while the instance that owns it is not live."""

        def on_drop(copy: PackedRecord) -> None:
            owner = GatewayInstance(copy.owner, copy.epoch.boot)
            if not is_running(self._mesh, owner):
                observer(copy)

        self._store.on_drop = on_drop

    def watch_copies(self, observer: Callable[[ClientId, ClientRecord | None], None]) -> None:
        """Call `observer` during a run with each new version of a copy, and with None before a drop."""
        self._store.watchers.append(observer)

    def packed_copy(self, client: ClientId) -> PackedRecord | None:
        """Return the copy of another gateway's client. It contains key material."""
        return self._store.peek(client)

    def end_of(self, client: ClientId) -> SessionEnd | None:
        """Return what this gateway has heard or decided about the end of a session."""
        return self._clients.ended.get(client)

    def note(self, report: Report, *, now_ns: int) -> None:
        """Record an event in the history."""
        client = report.client
        names: tuple[str, ...] = ()
        if client is not None and not self._history.names_of(client):
            # Look up names only for own clients: copies are packed, and many may have events at once.
            owned = self._replicator.get(client)
            names = names_of(owned.record.state.ike_sa) if owned is not None else ()
        takeover = self._takeover_of(report)
        self._history.note(report, takeover=takeover, names=names, now_ns=now_ns)
        self._takeovers.note(report, takeover=takeover, now_ns=now_ns)

    @property
    def rehearsal(self) -> Rehearsal | None:
        """The latest rehearsal of this gateway's own death; None before the first."""
        return self._rehearsal

    def keep_rehearsal(self, rehearsal: Rehearsal) -> None:
        """Store a rehearsal for the status."""
        self._rehearsal, self._rehearsed_in = rehearsal, self._situation()

    def _situation(self) -> object:
        return self.move_targets(), self.address_holders()

    def was_given_by(self, client: ClientId, gateway: GatewayName) -> bool:
        """Return True if this gateway owns the client, and `gateway` was its previous owner."""
        owned = self._replicator.get(client)
        return owned is not None and owned.record.former_owners[:1] == (gateway,)

    def events(self, *, since: int, most: int, now_ns: int) -> tuple[Happening, ...]:
        """Return at most `most` of the latest events after event number `since`, oldest first."""
        return tuple(self._history.since(since, most=most, now_ns=now_ns))

    def takeovers(self, *, now_ns: int) -> tuple[TakeoverAccount, ...]:
        """Return this gateway's part in the latest takeovers, client by client, oldest first."""
        return self._takeovers.accounts(now_ns=now_ns)

    def unserved(self) -> Iterator[Unserved | None]:
        """Find the clients of dead gateways that have no new owner yet: see `find_unserved`."""
        sleepers = self._clients.sleepers()
        awake = (each for each in self._clients.takeover_states() if each[0] not in sleepers)
        return find_unserved(awake, own=self._me.gateway, mesh=self._mesh, store=self._store)

    def rehearse(self, gateway: GatewayName) -> Iterator[Rehearsal | None]:
        """Predict what would happen to a gateway's clients if it failed now: see `FailoverRehearsal`."""
        if gateway == self.name:
            return self._rehearse_own()
        if self._swim.state(gateway) is not MemberState.LEFT:
            return self._failover.rehearse(gateway)
        # Copies of its clients may remain here, but they are no longer updated, so nothing is promised.
        clients = len(self._store.clients_of(gateway))
        rehearsal = Rehearsal(
            gateway=gateway,
            clients=clients,
            carried={},
            left={IneligibleReason.OTHER.value: clients} if clients else {},
            by=self.name,
            obstacle=f"gossipsa is stopped on {gateway}, which has left the mesh. Start gossipsa there",
        )
        return iter((rehearsal,))

    def _rehearse_own(self) -> Iterator[Rehearsal | None]:
        unseen = self._clients.protection.ike_daemon_obstacle
        if not (unseen or self.has_settled):
            unseen = "gossipsa is still looking for this gateway's clients"
        addresses = self._clients.service_addresses.statuses(now_ns=self._replicator.lack.now_ns)
        stop = StopPlan(self.move_targets(), addresses, obstacle=unseen or self.driver.stop_obstacle())
        stop.lost[IneligibleReason.IKEV1.value] = len(self.driver.ikev1_peers())
        # Other gateways have the sleepers' records too, but one of them must get the address.
        asleep = 0 if self.move_targets() else self.count_asleep().total()
        stop.at_risk[ARRIVING] = self.count_arriving() + asleep
        for each in self._failover.rehearse(self.name, stop):
            if each is None:
                yield None
                continue
            # Clients also connect while the others are being examined.
            new = self.driver.unreported().clients + max(0, len(self._replicator) - each.clients)
            stop.at_risk[NO_COPY] += new
            whole = _with_left(
                _with_left(each, NO_COPY, new), IneligibleReason.IKEV1.value, len(self.driver.ikev1_peers())
            )
            yield replace(whole, stop=stop.cost(sees_all=not unseen))

    def move_targets(self) -> set[str]:
        """Return the gateways to which a drain could move clients now."""
        return {name for name in targets(self._mesh) if self.serves_clients(GatewayName(name))} - {self.name}

    def count_arriving(self) -> int:
        """Count the clients whose takeover is in progress, has not failed before, and awaits no sleeper."""
        waiting = {*self._clients.failed_takeovers(), *self._clients.sleepers()}
        return max(0, self._clients.count_takeovers().total() - len(waiting))

    def count_asleep(self, *, also_unreachable: bool = False) -> Counter[str]:
        """Count, by former owner, the clients that this gateway will take over when they send.

        `also_unreachable` adds those whose address another gateway serves beyond the mesh's reach.
        """
        places = self._clients.service_addresses.places
        answering = places.answering() if also_unreachable else set()
        copies = filter(None, map(self._store.peek, self._clients.sleepers()))
        return Counter(
            copy.owner for copy in copies if places.is_here(copy.address) or copy.address in answering
        )

    def count_first_copies(self, owner: GatewayName) -> int:
        """Count a gateway's clients whose first live replica is this one. All gateways' counts add up."""
        copies = map(self._store.peek, self._store.clients_of(owner))

        def is_first(replicas: tuple[GatewayInstance, ...]) -> bool:
            before = takewhile(lambda each: each.gateway != self.name, replicas)
            return not any(is_running(self._mesh, it) for it in before)

        lists = Counter(copy.replicas for copy in copies if copy is not None)
        return sum(count for replicas, count in lists.items() if is_first(replicas))

    def is_released(self, client: ClientId) -> bool:
        """Return True for a client that this gateway has released, and that has no known new owner."""
        return self._replicator.is_released(client)

    def was_passed_here(self, address: IpAddress) -> bool:
        """Return True if a held service address came here in a planned move."""
        known = self._clients.service_addresses
        return any(each.address == address and each.reason is HoldReason.PASSED for each in known)

    def was_found_here(self, address: IpAddress) -> bool:
        """Return True if a held service address was already on the host when this instance started."""
        known = self._clients.service_addresses
        return any(each.address == address and each.reason is HoldReason.FOUND for each in known)

    @property
    def is_faulty(self) -> bool:
        """True if a tracked check has failed, or the IKE daemon is down."""
        checks = self._tracker.statuses()
        return self._drain_state.is_faulty or any(each.has_failed for each in checks)

    def explain(self, text: str, *, now_ns: int) -> Iterator[ClientExplanation | None]:
        """Explain each client that matches a `ClientSearch`: own clients, then copies, then past clients.

        Yields None for each client that does not match, so that other tasks can run.
        """
        search = ClientSearch(text)
        for client in self._replicator.clients():
            owned = self._replicator.get(client)
            ike_sa = owned.record.state.ike_sa if owned is not None else None
            is_it = (
                ike_sa is not None
                and search.leaves_trace_in(traces_of(client, ike_sa))
                and search.matches(names_of(ike_sa), numbers=numbers_of(client, ike_sa))
            )
            yield self._explain(client, names_of(ike_sa), now_ns) if ike_sa and is_it else None
        for peer in self.driver.ikev1_peers():
            if search.matches(peer.names, numbers=(peer.client.hex(),)):
                yield ClientExplanation(own=self.name, names=peer.names, status=peer.status(owner=self.name))
            else:
                yield None
        for client in self._store.clients():
            copy = self._store.peek(client)
            if copy is None or not search.leaves_trace_in(copy.data):
                yield None
                continue
            ike_sa = copy.unpack().state.ike_sa
            is_it = search.matches(names_of(ike_sa), numbers=numbers_of(client, ike_sa))
            yield self._explain(client, names_of(ike_sa), now_ns) if is_it else None
        for client in reversed(self._history.clients()):
            is_gone = client not in self._replicator and client not in self._store
            names = self._history.names_of(client) if is_gone else ()
            is_it = search.matches(names, numbers=(client.hex(),)) if names else False
            yield self._explain(client, names, now_ns) if is_it else None

    def status(self, *, counts: Mapping[str, int], with_clients: bool, now_ns: int) -> GatewayStatus:
        """Return the gateway's status, with or without the client list. `counts` are the event counts."""
        if self._rehearsal is not None and len(self._replicator) <= _REHEARSED_ON_DEMAND_MAX:
            *_, self._rehearsal = self.rehearse(self.name)
            self._rehearsed_in = self._situation()
        elif self._rehearsal is not None and self._rehearsed_in != self._situation():
            self._rehearsal = replace(self._rehearsal, stop=None)
        lack = self._replicator.lack
        status = GatewayStatus(
            name=self._me.gateway,
            boot=self._me.boot.hex(),
            identity=self._identity_status(),
            name_lost=self._port.is_silent,
            members=self.members(now_ns),
            clients=self.client_statuses() if with_clients else (),
            copies={str(number): count for number, count in self._replicator.copies().items()},
            copies_since_s={
                str(number): _age_s(since_ns, now_ns) for number, (_, since_ns) in lack.by_copies().items()
            },
            armed=self._clients.count_armed(),
            roles=dict(sorted(self.roles().items())),
            short_since_s=None if lack.since_ns is None else _age_s(lack.since_ns, now_ns),
            counts=dict(sorted(counts.items())),
            draining=bool(self._drain_state.reasons),
            draining_because=tuple(reason.value for reason in self._drain_state.reasons),
            settled=self._clients.has_settled,
            moving=self._clients.moving,
            immovable=self._unprotected(),
            rehearsal=self._rehearsal,
            address_clashes=self._clients.address_clashes,
            addresses=self._addresses(now_ns),
            unserved=self.count_unserved(),
            asleep=self.count_asleep().total(),
            not_served=dict(Counter(self._clients.not_served.symptoms())),
            refusals=self._port.refusals(now_ns=now_ns),
            address=str(self._swim.endpoint),
            tracked=self.tracked(),
        )
        return _with_unreported(status, self.driver.unreported())

    def tracked(self) -> tuple[TrackStatus, ...]:
        """Return the states of the checks of `[track]`."""
        return self._tracker.statuses()

    def _addresses(self, now_ns: int) -> tuple[AddressStatus, ...]:
        ikev1 = Counter(
            str(self._clients.service_addresses.members(peer.local)[0]) for peer in self.driver.ikev1_peers()
        )
        return tuple(
            each if each.clients is None else replace(each, clients=each.clients + ikev1[each.address])
            for each in self._clients.service_addresses.statuses(now_ns=now_ns)
        )

    def _unprotected(self) -> dict[str, int]:
        """Count the unprotected clients by reason, for `GatewayStatus.immovable`."""
        counts = Counter(
            {obstacle.value: count for obstacle, count in self._replicator.unprotected.counts.items()}
        )
        if self._rehearsal is not None:
            counts |= Counter({word: self._rehearsal.left.get(word, 0) for word in _FOUND_BY_OWNER})
        if ikev1 := len(self.driver.ikev1_peers()):
            counts[IneligibleReason.IKEV1.value] = ikev1
        return dict(sorted(counts.items()))

    def client_statuses(self) -> tuple[ClientStatus, ...]:
        """Return the status of own clients, then of copies."""
        return tuple(self.each_client_status())

    def each_client_status(self) -> Iterator[ClientStatus]:
        """Yield `client_statuses` lazily. The core may run meanwhile; clients that vanish are skipped."""
        return filter(None, self.chosen_clients(ClientChoice()))

    def chosen_clients(self, choice: ClientChoice) -> Iterator[ClientStatus | None]:
        """Like `each_client_status`, with None for each client that is left out. `most` is not applied."""
        for peer in self.driver.ikev1_peers():
            status = peer.status(owner=self.name)
            yield status if choice.includes(status) else None
        copies = () if choice.owned or choice.troubled else self._store.clients()
        for client in (*self._replicator.clients(), *copies):
            yield self._client_status(client) if self._is_chosen(client, choice) else None

    def _is_chosen(self, client: ClientId, choice: ClientChoice) -> bool:
        owned = self._replicator.get(client)
        if owned is None:
            copy = None if choice.owned or choice.troubled else self._store.peek(client)
            return copy is not None and (not choice.text or choice.matches(listed_names(copy.unpack())))
        if choice.text and not choice.matches(listed_names(owned.record)):
            return False
        return not choice.troubled or bool(owned.refusals or self._failover.why_unprotected(owned))

    def _explain(self, client: ClientId, names: tuple[str, ...], now_ns: int) -> ClientExplanation:
        owned = self._replicator.get(client)
        since_ns = self._history.served_since_ns(client) if owned is not None else None
        record = owned.record if owned is not None else self._store.get(client)
        reason = self._clients.why_not_served(client, now_ns=now_ns)
        return ClientExplanation(
            own=self._me.gateway,
            wait=None if reason is None else TakeoverWait(code=reason.code, cause=reason.value),
            names=names,
            status=self._client_status(client),
            since_s=None if since_ns is None else _age_s(since_ns, now_ns),
            copies=self._failover.copies(owned) if owned is not None else (),
            connections=self._clients.flows.describe(client),
            taker=(self._failover.standby(owned) or "") if owned is not None else "",
            history=self._history.of_client(client, now_ns=now_ns),
            attachments=tuple(
                AttachmentStatus(
                    name=each.name, size_bytes=len(each.value), value=None if each.is_own else each.value
                )
                for each in (record.attachments if record is not None else ())
            ),
        )

    def _takeover_of(self, report: Report) -> str:
        """Return the ID of the takeover that an event belongs to; empty for none.

        The ID is derived from the failed gateway's membership entry, so all gateways agree on it.
        """
        name = report.gateway
        key = self._swim.claim_about(name) if name is not None else None
        if key is None:
            return ""
        incarnation, boot, state = key
        if state in (MemberState.SUSPECT, MemberState.FAILED):
            return f"{name}-{boot[:4].hex()}-{incarnation}"
        # The gateway is alive again, but takeovers that have begun continue under their ID.
        begun = self._history.takeover_of(report.client) if report.client is not None else ""
        return begun if begun.startswith(f"{name}-") else ""

    def _client_status(self, client: ClientId) -> ClientStatus | None:
        owned = self._replicator.get(client)
        if owned is not None:
            refusals = tuple((replica.gateway, reason) for replica, reason in sorted(owned.refusals.items()))
            copies, unprotected = len(owned.acknowledged_by()), self._failover.why_unprotected(owned)
            nat = self._clients.nat_of(owned)
            unproven = not unprotected and self._clients.protection.is_redirect_unproven(owned)
            aspect = (owned.record.version, _OWNER_ROLE, copies, unprotected, refusals, nat, unproven)
            bytes_in, bytes_out = self.driver.traffic(owned.record.state)
            return replace(
                self._describe(client, aspect, owned.record),
                not_served=self._clients.not_served.symptom_of(client),
                bytes_in=bytes_in,
                bytes_out=bytes_out,
            )
        copy = self._store.peek(client)
        if copy is None:
            return None
        state = self._clients.takeover_state(client)
        role = state.value if state else _REPLICA_ROLE
        refusals = ((self._me.gateway, copy.obstacle),) if copy.obstacle else ()
        return self._describe(client, (copy.version, role, 0, None, refusals, "", False), copy)

    def _describe(
        self, client: ClientId, aspect: _Aspect, record: ClientRecord | PackedRecord
    ) -> ClientStatus:
        known = self._described.get(client)
        if known is not None and known[0] == aspect:
            return known[1]
        if len(self._described) >= _DESCRIBED_MAX:
            self._described.clear()
        whole = record.unpack() if isinstance(record, PackedRecord) else record
        status = _describe(whole, aspect)
        self._described[client] = (aspect, status)
        return status

    def roles(self) -> Counter[str]:
        """Count the clients by role, as in the status."""
        states = self._clients.count_takeovers() - Counter(self._clients.sleepers().values())
        roles = Counter({state.value: count for state, count in states.items()})
        roles[_REPLICA_ROLE] += len(self._store) - roles.total()
        roles[_OWNER_ROLE] += len(self._replicator) + len(self.driver.ikev1_peers())
        return +roles

    def members(self, now_ns: int) -> tuple[MemberStatus, ...]:
        """Return the status of the other gateways in the member list."""
        members = []
        for member in self._swim.members.values():
            estimate_ns = self._swim.estimate_rtt_ns(self._me.gateway, member.name)
            identity = self._keyring.identity_of(member.name)
            metadata = self._mesh.metadata(member.name)
            members.append(
                MemberStatus(
                    name=member.name,
                    state=member.state.name.lower(),
                    boot=member.boot.hex(),
                    incarnation=member.incarnation,
                    round_trip_ms=None if member.rtt_ns is None else round(member.rtt_ns / 1e6, 3),
                    closed=tuple(path.value for path in MeshPath if path in member.closed),
                    estimate_ms=None if estimate_ns is None else round(estimate_ns / 1e6, 3),
                    flapping=member.flapping,
                    heard_ms_ago=round(min(now_ns - member.heard_ns, now_ns) / 1e6, 3),
                    site=self._keyring.site_of(member.name),
                    zone=self._keyring.zone_of(member.name),
                    draining=self._mesh.is_draining(member.name),
                    failed_checks=metadata.failed_checks if metadata else 0,
                    ike_daemon_down=metadata is not None and metadata.ike_daemon_down,
                    has_unserved=metadata is not None and metadata.has_unserved,
                    uplink_down=metadata is not None and metadata.uplink_down,
                    address=str(member.endpoint),
                    level=LEVEL,
                    is_older=self.serves_clients(member.name)
                    and self._port.is_older(member.name, now_ns=now_ns),
                    post_quantum=self._port.is_hybrid(member.name, now_ns=now_ns),
                    authority=identity.authority.hex() if identity else "",
                    serial=identity.serial.hex() if identity else "",
                    issued_s=identity.not_before_s if identity else 0,
                    ends_s=identity.not_after_s if identity else 0,
                    stranded=len(self._store.clients_of(member.name))
                    if member.state is MemberState.LEFT
                    else 0,
                )
            )
        return tuple(members)

    def _identity_status(self) -> IdentityStatus:
        own, refusal = self._keyring.own, self._keyring.own_refusal()
        return IdentityStatus(
            mesh=own.mesh,
            site=own.site,
            zone=own.zone,
            serial=own.serial.hex(),
            ends_s=own.not_after_s,
            ends_in_s=own.not_after_s - self._keyring.calendar.now_s,
            trust_version=self._keyring.trust.version,
            authority=own.authority.hex(),
            issued_s=own.not_before_s,
            refusal=refusal.value if refusal else "",
        )


def _with_left(rehearsal: Rehearsal, reason: str, count: int) -> Rehearsal:
    """Add clients that have no record, and so would not fail over."""
    if not count:
        return rehearsal
    left = {**rehearsal.left, reason: rehearsal.left.get(reason, 0) + count}
    lost = rehearsal.lost_with_site + count if rehearsal.site else 0
    return replace(rehearsal, clients=rehearsal.clients + count, left=left, lost_with_site=lost)


def _with_unreported(status: GatewayStatus, unreported: Unreported) -> GatewayStatus:
    """Count these clients as own ones without a copy."""
    count, since_s, rehearsal = unreported.clients, round(unreported.since_s, 3), status.rehearsal
    if not count:
        return status
    if rehearsal is not None and rehearsal.stop is not None and rehearsal.stop.safe:
        rehearsal = replace(rehearsal, stop=None)
    return replace(
        status,
        copies={**status.copies, "0": status.copies.get("0", 0) + count},
        copies_since_s={**status.copies_since_s, "0": max(status.copies_since_s.get("0", 0), since_s)},
        short_since_s=max(status.short_since_s or 0, since_s),
        roles={**status.roles, _OWNER_ROLE: status.roles.get(_OWNER_ROLE, 0) + count},
        rehearsal=rehearsal,
    )


def _age_s(since_ns: int, now_ns: int) -> float:
    return round((now_ns - since_ns) / 1e9, 3)


def _describe(record: ClientRecord, aspect: _Aspect) -> ClientStatus:
    _, role, acknowledged, unprotected, refusals, nat, unproven = aspect
    ike_sa = record.state.ike_sa
    return ClientStatus(
        client=record.client.hex(),
        role=role,
        owner=record.owner,
        epoch=str(record.epoch),
        sequence=record.sequence,
        remote=str(record.state.ike_sa.remote),
        virtual_addresses=tuple(str(address) for address in record.virtual_addresses),
        children=len(record.state.children),
        replicas=tuple(replica.gateway for replica in record.replicas),
        acknowledged=acknowledged,
        ike_spis=str(record.state.ike_sa.spis),
        inbound_spis=tuple(f"{child.inbound_spi:08x}" for child in record.state.children),
        identity=identity_text(ike_sa.remote_eap_identity or ike_sa.remote_identity),
        connection=ike_sa.connection,
        refusals=dict(refusals),
        movable=None if unprotected is None else not unprotected,
        unprotected_because=unprotected or "",
        nat=nat,
        redirect_unproven=unproven,
        presumed=record.presumed is not None,
        started_s=record.started_ms // 1_000 or None,
    )
