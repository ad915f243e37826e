"""The owner's side of replication: sends each change of a record to its replicas until they acknowledge it.

Only the latest version is sent. It is sent whole, unless only the replica set or the message IDs changed. A
replica's first copy of a key includes a grant of lanes. Later copies repeat the same grant, which the replica
accepts only once. A record's shard determines its replicas.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Set

import msgspec

from gossipsa.core.model.attachments import Attachments
from gossipsa.core.model.dates import SaDates
from gossipsa.core.model.record import ROUTE_OFFSET_MAX, ClientRecord, KeyNumbers, received_by
from gossipsa.core.model.replication_messages import (
    CLIENTS_A_MESSAGE_MAX,
    AcknowledgeRecords,
    Amendment,
    AmendRecords,
    CounterUpdate,
    DropRecords,
    LaneGrant,
    PutRecords,
    RecordCopy,
    RecordVersion,
    ReleaseRecords,
    TellVerdicts,
    UpdateCounters,
)
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.model.shards import NOWHERE, SHARD_COUNT, ShardMap, shard_of
from gossipsa.core.replication.delivery import RECORDS_A_FRAME_MAX, Delivery
from gossipsa.core.replication.demands import demands_of
from gossipsa.core.replication.drops import DROPS_MAX, Drops
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.owned_index import OwnedIndex
from gossipsa.core.replication.owned_record import Copy, OwnedRecord
from gossipsa.core.replication.refusals import Refusals
from gossipsa.core.replication.standby_counts import StandbyCounts
from gossipsa.core.replication.store import key_ids
from gossipsa.core.replication.under_replicated import UnderReplicated
from gossipsa.core.replication.unprotected_clients import UnprotectedClients
from gossipsa.core.timers import earliest
from gossipsa.identifiers import (
    BOOT_ID_BYTES,
    BootId,
    ClientId,
    Epoch,
    GatewayInstance,
    GatewayName,
    IpAddress,
)
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ipsec.lanes import SHARED_FIRST, LaneBook, NumberRange
from gossipsa.ipsec.security_association import ClientState, SaCounters

CREATOR_CEILING = SHARED_FIRST - 1
"""The highest ESP sequence number reserved for a key's creator (rule R1)."""

_UNKNOWN_BOOT = BootId(bytes(BOOT_ID_BYTES))
_BEHIND_MAX = 256
PLACED_AT_ONCE = 128
"""Clients placed per run of the core: about 3 ms of work."""

ReplicationMessage = PutRecords | AmendRecords | DropRecords | ReleaseRecords | UpdateCounters
Outbox = list[tuple[GatewayName, ReplicationMessage]]


class Replicator:
    """Holds all records that this gateway owns. It does no IO: `flush` returns the messages to send.

    Args:
        unix_ms: returns the date for `ClientRecord.started_ms`.

    Attributes:
        index: lookup of owned clients by SPI, address and peer.
        lack: clients with too few acknowledged, usable copies of their latest version.
        unprotected: clients that no gateway could take over. They do not count as under-replicated.
    """

    def __init__(
        self,
        *,
        me: GatewayInstance,
        settings: ReplicationSettings,
        ledger: LaneLedger,
        unix_ms: Callable[[], int] = int,
    ) -> None:
        self._me = me
        self._unix_ms = unix_ms
        self._first_epoch = Epoch(1, me.boot)
        self._settings = settings
        self._ledger = ledger
        self._owned: dict[ClientId, OwnedRecord] = {}
        self.index = OwnedIndex()
        self._shards: ShardMap = NOWHERE
        self._address_standbys: Mapping[IpAddress, tuple[GatewayInstance, ...]] = {}
        """The standbys of each service address, in takeover order."""
        self._away: dict[ClientId, None] = {}
        self._away_news: list[tuple[ClientId, bool]] = []
        self._guests: dict[ClientId, GatewayInstance] = {}
        self._in_shard: tuple[dict[ClientId, None], ...] = tuple({} for _ in range(SHARD_COUNT))
        self._placed_in: tuple[dict[ClientId, None], ...] = tuple({} for _ in range(SHARD_COUNT))
        """Clients by `OwnedRecord.placed_in`."""
        self._deliveries: dict[GatewayInstance, Delivery] = {}
        """One send queue for each current or future replica."""
        self.lack = UnderReplicated(wanted=settings.replicas)
        self.unprotected = UnprotectedClients()
        self._standby_counts = StandbyCounts()
        self._refusals = Refusals(copies=settings.replicas)
        self._touched: dict[ClientId, None] = {}
        self._changed: dict[ClientId, ClientRecord | None] = {}
        self._unsaved: dict[ClientId, None] = {}
        self._succeeded: dict[ClientId, None] = {}
        self._short_of_lanes: dict[ClientId, None] = {}
        self._departed: dict[GatewayInstance, dict[ClientId, Copy]] = {}
        """Copies on replicas that were declared dead. A replica that is in fact alive still has its copies
        and lanes.
        """
        self._lost: dict[GatewayName, tuple[ClientId, ...]] = {}
        """By gateway, the clients whose records its previous instance held or had yet to drop."""
        self._released: dict[ClientId, int] = {}
        """Released clients with no known new owner, and the time of release. Only replicas have their
        state."""
        self._released_to: set[GatewayName] = set()
        """The gateways that may hold copies of any client that this instance has released."""
        self._has_released = False
        self._drops = Drops(repeat_ns=2 * settings.resend_interval_ns)
        self._live: set[GatewayName] = set()
        self._last: frozenset[GatewayName] = frozenset()
        self._live_instances: frozenset[GatewayInstance] = frozenset()
        self._draining: frozenset[GatewayInstance] = frozenset()
        self._leaving: frozenset[GatewayInstance] = frozenset()
        """Dead replicas whose copies are being written off. `_to_place` includes every affected shard."""
        self._to_place: dict[int, None] = {}
        """Shards whose clients still have to be placed again."""
        self._flushed_ns = 0
        self._counter_messages = 0
        """The number of the last `UpdateCounters` message sent."""

    def __contains__(self, client: object) -> bool:
        return client in self._owned

    def __len__(self) -> int:
        return len(self._owned)

    @property
    def keeps_copies(self) -> bool:
        """False if replication is off, and clients keep their own state in tickets."""
        return self._settings.replicas > 0

    def get(self, client: ClientId) -> OwnedRecord | None:
        return self._owned.get(client)

    def owned(self) -> Iterator[OwnedRecord]:
        return iter(self._owned.values())

    def clients(self) -> tuple[ClientId, ...]:
        return tuple(self._owned)

    def owned_at(self, address: IpAddress) -> Iterator[OwnedRecord]:
        """Return the owned clients that are connected to a local address."""
        return map(self._owned.__getitem__, self.index.at(address))

    def count_at(self, address: IpAddress) -> tuple[int, Counter[str]]:
        """Count the owned clients at a local address, and those of them that each standby could take over."""
        for client in self._touched:
            self._standby_counts.note(self._owned[client])
        return len(self.index.at(address)), self._standby_counts.at(address)

    def note_lanes(
        self, owned: OwnedRecord, replica: GatewayInstance, outbound_spi: int, book: LaneBook
    ) -> None:
        """Record a replica's report of its lanes."""
        owned.note_lanes(replica, outbound_spi, book)
        self._standby_counts.note(owned)

    def shards(self) -> list[int]:
        """Return the shards that contain owned clients."""
        return [shard for shard, clients in enumerate(self._in_shard) if clients]

    def owned_in(self, shard: int) -> tuple[OwnedRecord, ...]:
        """Return the owned clients of a shard."""
        return tuple(self._owned[client] for client in self._in_shard[shard])

    def away(self) -> Iterator[ClientRecord]:
        """Return the owned clients whose home is another gateway."""
        return (self._owned[client].record for client in self._away)

    def take_away_news(self) -> list[tuple[ClientId, bool]]:
        """Return the changes to `away` since the last call: True for added or changed, False for removed."""
        news, self._away_news = self._away_news, []
        return news

    def standbys(self, owned: OwnedRecord) -> tuple[GatewayInstance, ...]:
        """Return `OwnedRecord.standbys` for predictions, which must not flicker with every update."""
        if not self.lack.has_just_changed(owned.record.client):
            return owned.standbys()
        copied = (replica for replica, copy in owned.copies.items() if copy.acknowledged)
        return tuple(replica for replica in copied if replica not in owned.refusals)

    def copies(self) -> dict[int, int]:
        """Return a histogram of clients by usable, acknowledged copies, capped at the configured number."""
        counts = Counter({number: count for number, (count, _) in self.lack.by_copies().items()})
        counts[0] += len(self.unprotected)
        counts[self._settings.replicas] += len(self._owned) - len(self.lack) - len(self.unprotected)
        return dict(sorted((+counts).items()))

    def replicas_of(self, client: ClientId) -> tuple[GatewayInstance, ...]:
        """Return the gateways that should hold a client's record, in takeover order."""
        owned = self._owned.get(client)
        shard = owned.placed_in if owned is not None else shard_of(client, owner=self._me.gateway)
        return self._wanted(client, shard, owned.record.state if owned is not None else None)

    def place_together(self, standbys: Mapping[IpAddress, tuple[GatewayInstance, ...]]) -> None:
        """Set the standbys of each service address. They become the first replicas of its clients, in
        order."""
        if standbys != self._address_standbys:
            self._address_standbys = standbys
            self._to_place.update(dict.fromkeys(range(SHARD_COUNT)))

    def place_last(self, gateways: frozenset[GatewayName]) -> None:
        """Put these gateways last in the takeover order of the clients whose replicas they are."""
        if gateways != self._last:
            self._last = gateways
            self._to_place.update(dict.fromkeys(range(SHARD_COUNT)))

    def invite(self, client: ClientId, replica: GatewayInstance) -> None:
        """Add a live gateway as an extra replica (a guest) of an owned client, last in takeover order."""
        owned = self._owned.get(client)
        # mark: failback-target-invited
        if owned is not None and self._guests.get(client) != replica:
            self._guests[client] = replica
            self._place_one(owned, {*owned.copies, *self.replicas_of(client)})

    def dismiss_guests(self) -> None:
        """Remove all extra replicas that `invite` added."""
        guests, self._guests = self._guests, {}
        for client in guests:
            owned = self._owned.get(client)
            if owned is not None:
                self._place_one(owned, set(owned.copies))

    def create(self, client: ClientId, state: ClientState, *, home: GatewayName | None = None) -> OwnedRecord:
        """Create the record of a client that connected to our IKE daemon, with epoch 1 and all lanes."""
        # A new client is reported before any request is sent to it, so a nonzero ID marks an older IKE_SA. So
        # does a CHILD_SA with unknown keys.
        is_adopted = state.ike_sa.message_id_initiator or state.discrepancy
        record = ClientRecord(
            client=client,
            owner=self._me.gateway,
            epoch=self._first_epoch,
            sequence=1,
            state=state,
            keys=(),
            replicas=self.replicas_of(client),
            home=home or self._me.gateway,
            adopted_ike_sa=state.ike_sa.spis if is_adopted else None,
            started_ms=0 if is_adopted or state.ike_sa.old_sk_d else self._unix_ms(),
        )
        return self.own(self._with_keys(record, state, self._me))

    def restore_home(self, client: ClientId, home: GatewayName) -> None:
        """Name the home gateway of a client whose record was created before its virtual IP was known."""
        owned = self._owned.get(client)
        if owned is not None and owned.record.home == self._me.gateway != home:
            self._bump(owned, msgspec.structs.replace(owned.record, home=home))
            self._away[client] = None
            self._away_news.append((client, True))

    def own(self, record: ClientRecord, *, former: Iterable[GatewayName] = ()) -> OwnedRecord:
        """Start owning a record. The caller has already set its `owner` and `epoch`."""
        # Any former owner may have stalled, and its successor may have died before notifying it.
        former = (*former, *record.former_owners)
        sequence = max(record.sequence, self._drops.owned_again(record.client))
        shard = shard_of(record.client, owner=self._me.gateway)
        placed_in = self._place_of_peer(record.client, record.state, shard)
        replicas = self._wanted(record.client, placed_in, record.state)
        owned = OwnedRecord(
            record=msgspec.structs.replace(record, replicas=replicas, sequence=sequence),
            shard=shard,
            placed_in=placed_in,
            since=sequence,
            copies={},
            former=tuple(dict.fromkeys(name for name in former if name != self._me.gateway)),
        )
        self._stop_waiting(record.client)
        self._refusals.forget(record.client)
        self._released.pop(record.client, None)
        before = self._owned.get(record.client)
        self._changed.setdefault(record.client, before.record if before else None)
        if before is not None:
            # The same client under a new epoch.
            owned.in_use = before.in_use
        self.index.replace(record.client, before.record.state if before else None, record.state)
        self._owned[record.client] = owned
        self._in_shard[shard][record.client] = None
        if before is not None:
            self._placed_in[before.placed_in].pop(record.client, None)
        self._placed_in[placed_in][record.client] = None
        if record.home not in ("", self._me.gateway):
            self._away[record.client] = None
            self._away_news.append((record.client, True))
        for replica in replicas:
            owned.copies[replica] = Copy(has_lanes=replica in record.replicas)
            self._drops.cancel(replica.gateway, record.client)
        self._touch(owned)
        if owned.former:
            self._succeeded[record.client] = None
        return owned

    def change(self, client: ClientId, state: ClientState, *, is_adopted: bool = False) -> OwnedRecord | None:
        """Update an owned client's state. Return None if the client is not owned or nothing changed.

        Args:
            is_adopted: new keys in `state` may predate this instance. Their creator and lane grants are
                unknown, so we grant no lanes for them, and they are rekeyed soon.
        """
        owned = self._owned.get(client)
        if owned is None:
            return None
        current = state.ike_sa
        counted_up = owned.record.state.with_message_ids(
            initiator=current.message_id_initiator, responder=current.message_id_responder
        )
        if counted_up == state:
            if counted_up is owned.record.state:
                return None
            # Only message IDs changed, which is by far the most frequent case.
            self._amend(owned, msgspec.structs.replace(owned.record, state=state))
            return owned
        self.index.replace(client, owned.record.state, state)
        if client in self._away:
            self._away_news.append((client, True))
        placed_in = self._place_of_peer(client, state, owned.placed_in)
        before = set(key_ids(owned.record))
        creator = GatewayInstance(self._me.gateway, _UNKNOWN_BOOT) if is_adopted else self._me
        record = self._with_keys(msgspec.structs.replace(owned.record, state=state), state, creator)
        if current.spis != owned.record.state.ike_sa.spis or not before.issuperset(key_ids(record)):
            # Only the client can have negotiated new keys.
            record = msgspec.structs.replace(record, presumed=None)
        if is_adopted:
            for copy in owned.copies.values():
                copy.has_lanes = False
        for key in sorted(before - set(key_ids(record))):
            self._ledger.burn(key)
        spis = {child.outbound_spi for child in state.children}
        if owned.refusals and demands_of(state) != demands_of(owned.record.state):
            self._refusals.demands_changed(owned)
            self._to_place[owned.placed_in] = None
        if owned.in_use:
            owned.in_use = {spi: numbers for spi, numbers in owned.in_use.items() if spi in spis}
        has_crossed_nat = is_encapsulated(current) != is_encapsulated(owned.record.state.ike_sa)
        if has_crossed_nat or record.keys != owned.record.keys:
            owned.esp_changed = owned.record.sequence + 1
        self._bump(owned, record.with_counters(()))
        if placed_in != owned.placed_in:
            # The new state shows that the client has the same peer as another owned client.
            del self._placed_in[owned.placed_in][client]
            self._placed_in[placed_in][client] = None
            owned.placed_in = placed_in
            self._place_one(owned, {*owned.copies, *self.replicas_of(client)})
        return owned

    def raise_ceiling(self, client: ClientId, outbound_spi: int, numbers: NumberRange) -> None:
        """Announce that we may send up to `numbers.last`. The range is usable once acknowledged (rule R3)."""
        owned = self._owned[client]
        owned.in_use = {**owned.in_use, outbound_spi: numbers}
        self._bump(owned, owned.record.with_ceilings({outbound_spi: numbers.last}))

    def note_sent_by_others(self, client: ClientId, ceilings: dict[int, int]) -> None:
        """Tell the next owner that another gateway may have sent up to these numbers, by outbound SPI."""
        owned = self._owned[client]
        self._bump(owned, owned.record.with_ceilings(ceilings))

    def note_confirmed(self, client: ClientId, redirect: SentRequest) -> None:
        """Record that an owned client has confirmed one of our redirects."""
        owned = self._owned.get(client)
        if owned is None or owned.record.state.ike_sa.spis != redirect.spis:
            return
        confirmed = owned.record.last_confirmed
        if confirmed is None or redirect.message_id >= confirmed.message_id:
            self._bump(owned, msgspec.structs.replace(owned.record, last_redirect=redirect, presumed=None))

    def presume(self, client: ClientId, *, is_presumed: bool) -> None:
        """Begin or end the wait for an owned client's confirmation."""
        owned = self._owned[client]
        presumed = owned.record.as_source() if is_presumed else None
        self._bump(owned, msgspec.structs.replace(owned.record, presumed=presumed))

    def raise_route_generation(self, client: ClientId, generation: int) -> bool:
        """Give an owned client at least this route generation. Returns True if its record changed."""
        owned = self._owned[client]
        offset = min(generation - owned.record.epoch.counter, ROUTE_OFFSET_MAX)
        if offset <= owned.record.route_offset:
            return False
        self._bump(owned, msgspec.structs.replace(owned.record, route_offset=offset))
        return True

    def note_untaken(self, client: ClientId, request: SentRequest | None) -> None:
        """Record the first request that the client may not have processed, which a new owner needs to
        know."""
        owned = self._owned.get(client)
        if owned is not None and owned.record.first_untaken != request:
            self._bump(owned, msgspec.structs.replace(owned.record, first_untaken=request))

    def attach(self, client: ClientId, attachments: Attachments) -> None:
        """Replace the attachments of an owned client."""
        owned = self._owned[client]
        if attachments != owned.record.attachments:
            self._bump(owned, msgspec.structs.replace(owned.record, attachments=attachments))

    def date(self, client: ClientId, dates: SaDates) -> None:
        """Replace an owned client's dates. They join a change that no replica has been sent yet."""
        owned = self._owned[client]
        if dates == owned.record.dates:
            return
        record = msgspec.structs.replace(owned.record, dates=dates)
        if all(max(copy.sent, copy.acknowledged) < owned.since for copy in owned.copies.values()):
            owned.record, self._unsaved[client] = record, None
        else:
            self._bump(owned, record)

    def spoil(self, client: ClientId, outbound_spi: int) -> None:
        """Record that nothing may be sent under one of an owned client's keys."""
        owned = self._owned[client]
        spis = (key.outbound_spi for key in owned.record.keys)
        spoiled = tuple(spi for spi in spis if spi == outbound_spi or spi in owned.record.spoiled)
        self._bump(owned, msgspec.structs.replace(owned.record, spoiled=spoiled))

    def take_changed(self) -> dict[ClientId, ClientRecord | None]:
        """Return the clients that were owned, changed or disowned since the last call, with their records
        from before. Amendments and counters do not count as changes."""
        changed, self._changed = self._changed, {}
        return changed

    def take_unsaved(self) -> tuple[ClientId, ...]:
        """Like `take_changed`, but amendments count: no IKE daemon can list its message IDs."""
        clients, self._unsaved = tuple(self._unsaved), {}
        return clients

    def disown(
        self,
        client: ClientId,
        *,
        successor: GatewayName | None = None,
        is_released: bool = False,
        now_ns: int = 0,
    ) -> ClientRecord | None:
        """Stop owning a client, and have the replicas drop their copies of our epoch.

        If the client lives on, our lanes are set aside for sharing. A key's creator that never left its own
        range has used none, so it may still grant them if it takes the client back.

        We send the drops because the new owner does not know replicas chosen after the version that it took.

        Args:
            successor: the new owner, if any. Drops wait until it is alive and has had time to replicate.
            is_released: the replicas keep their copies, and one of them becomes the new owner.
        """
        owned = self._owned.pop(client, None)
        if owned is None:
            return None
        self._changed.setdefault(client, owned.record)
        self._unsaved[client] = None
        self.index.replace(client, owned.record.state, None)
        heirs = tuple(replica.gateway for replica in owned.record.replicas)
        if successor is not None:
            heirs = (successor, *heirs)
        for key in owned.record.keys:
            key_id = (client, key.outbound_spi, key.creator)
            if successor is not None and key.creator == self._me and key.ceiling <= CREATOR_CEILING:
                # mark: creator-keeps-unused-lanes
                self._ledger.keep_unused(key_id, heirs)
            elif successor is not None or is_released:
                self._ledger.set_aside(key_id, heirs)
            else:
                self._ledger.burn(key_id)
        self._in_shard[owned.shard].pop(client, None)
        self._placed_in[owned.placed_in].pop(client, None)
        self._guests.pop(client, None)
        self.lack.forget(client)
        self.unprotected.forget(client)
        self._standby_counts.forget(client)
        self._refusals.forget(client)
        self._touched.pop(client, None)
        if client in self._away:
            del self._away[client]
            self._away_news.append((client, False))
        self._stop_waiting(client)
        # Include former replicas: they may not know that we own the client, and only we know of them.
        replicas = dict.fromkeys((*(replica.gateway for replica in owned.copies), *owned.former))
        if is_released:
            self.release(client, replicas)
        else:
            for name in replicas:
                self._drops.add(name, RecordVersion.of(owned.record))
        if successor is not None and replicas:
            self._drops.wait_for(client, successor, now_ns=now_ns)
        return owned.record

    def release(self, client: ClientId, replicas: Iterable[GatewayName] = ()) -> None:
        """Leave a client that we no longer own or have state for to the gateways that hold a copy."""
        self._released_to.update(replicas)
        self._released[client] = self._flushed_ns
        self._has_released = True
        if len(self._released) > DROPS_MAX:
            del self._released[next(iter(self._released))]

    def drop_superseded(
        self, record: ClientRecord, replicas: Iterable[GatewayName], owner: GatewayName
    ) -> None:
        """Have gateways drop an earlier instance's record, once its new owner has had time to replicate."""
        for name in replicas:
            self._drops.add(name, RecordVersion.of(record))
            self._drops.wait_for(record.client, owner, now_ns=self._flushed_ns)

    def take_has_released(self) -> bool:
        """Return whether a client was released since the last call. A replica may have missed the release."""
        has_released, self._has_released = self._has_released, False
        return has_released

    @property
    def released_count(self) -> int:
        """How many released clients have no known new owner."""
        return len(self._released)

    def is_released(self, client: ClientId) -> bool:
        """Return True for a released client until a new owner is known."""
        return client in self._released

    def ended(self, client: ClientId) -> None:
        """Note that a released client will get no new owner."""
        self._released.pop(client, None)

    def succeeded(self, client: ClientId, owner: GatewayName) -> None:
        """Note the latest owner of a former client of ours."""
        self._released.pop(client, None)
        self._drops.succeeded(client, owner)

    def place(
        self,
        shards: ShardMap,
        *,
        alive: Iterable[GatewayInstance],
        reserves: ShardMap = NOWHERE,
        draining: Iterable[GatewayInstance] = (),
    ) -> int:
        """Set the replicas of each shard. New replicas are added before live old ones are removed (rule R6).

        `reserves` are tried for clients that a replica refuses. Draining gateways (`draining`) lose their
        surplus copies even if that leaves a client with fewer.

        With many clients, later calls of `tick` do most of the work, so that other tasks can run in between.

        Returns:
            The number of shards whose replicas changed.
        """
        live_before, self._live_instances = self._live_instances, frozenset(alive)
        self._live = {replica.gateway for replica in self._live_instances}
        before, self._draining = self._draining, frozenset(draining)
        self._to_place.update(
            dict.fromkeys(self._refusals.place(alive=self._live_instances, reserves=reserves))
        )
        moved = [shard for shard in range(SHARD_COUNT) if shards[shard] != self._shards[shard]]
        self._shards = shards
        for client in [each for each, guest in self._guests.items() if guest not in self._live_instances]:
            del self._guests[client]
        dead = frozenset(self._dead())
        # Revisit all shards if a gateway has just died or begun to drain, since it may hold leftover copies
        # of any shard, or if a standby of a service address has joined, since it replicates all clients of
        # that address.
        came = self._live_instances - live_before
        is_known = (
            dead <= self._leaving
            and self._draining <= before
            and all(came.isdisjoint(standbys) for standbys in self._address_standbys.values())
        )
        self._to_place.update(dict.fromkeys(moved if is_known else range(SHARD_COUNT)))
        self._leaving = dead
        self._place_some()
        return len(moved)

    def take_succeeded(self) -> tuple[ClientId, ...]:
        """Return the clients whose former owners and replicas must be notified of the current epoch."""
        clients, self._succeeded = tuple(self._succeeded), {}
        return clients

    def take_short_of_lanes(self) -> tuple[ClientId, ...]:
        """Return the clients that need a rekey because we had no lanes to grant to one of their replicas."""
        clients, self._short_of_lanes = tuple(self._short_of_lanes), {}
        return clients

    def keys_to_replace(self, record: ClientRecord) -> tuple[int, ...]:
        """Return the outbound SPIs of the keys that need a rekey (rule R8).

        These are keys that another gateway or an earlier instance negotiated, that another gateway has used
        since, or for which we have no lanes left to grant. An interrupted rekey counts too.
        """
        awaiting_delete = record.state.awaiting_delete
        return tuple(
            key.outbound_spi
            for key in record.keys
            if key.creator != self._me
            or key.outbound_spi in awaiting_delete
            or key.ceiling > CREATOR_CEILING
            or not self._ledger.book((record.client, key.outbound_spi, key.creator)).give()[1]
        )

    def update_counters(self, client: ClientId, counters: tuple[SaCounters, ...]) -> bool:
        """Update an owned client's sequence numbers. This is much cheaper than `change`.

        Returns:
            True if more traffic has been received from the client.
        """
        owned = self._owned.get(client)
        if owned is None:
            return False
        before, record = owned.record.counters, owned.record.with_counters(counters)
        if record.counters == before:
            return False
        owned.record = record
        for replica in owned.copies:
            self._delivery(replica).counters.add(client)
        return received_by(before) < received_by(record.counters)

    def hear_acknowledgement(
        self, sender: GatewayInstance, message: AcknowledgeRecords, *, now_ns: int
    ) -> list[ClientId]:
        """Process an acknowledgement. Return the clients whose latest version `sender` now has."""
        complete: list[ClientId] = []
        # Before its first acknowledgement, a replica reports whether its previous instance redirected clients
        # of ours.
        self._lost.pop(sender.gateway, None)
        delivery = self._deliveries.get(sender)
        if delivery is None:
            return complete
        for version in message.versions:
            client = version.client
            owned = self._owned.get(client)
            copy = owned.copies.get(sender) if owned is not None else None
            if owned is None or copy is None or owned.record.epoch != version.epoch:
                continue
            if copy.acknowledged < owned.since <= version.sequence and owned.record.counters:
                # The counters may have advanced while the record was in flight.
                delivery.counters.add(client)
            copy.acknowledged = max(copy.acknowledged, version.sequence)
            if copy.acknowledged >= copy.sent:
                delivery.acknowledged(client, now_ns=now_ns)
            if copy.acknowledged == owned.record.sequence:
                delivery.settle(client)
                complete.append(client)
                self._remove_superfluous(owned)
                if client in self.lack:
                    self._note_copies(owned, now_ns=self._flushed_ns)
                else:
                    self._standby_counts.note(owned)
        return complete

    def hear_verdicts(self, sender: GatewayInstance, message: TellVerdicts) -> None:
        """Process a replica's report of which clients it could take over."""
        if message.has_new_capabilities:
            self._to_place.update(dict.fromkeys(self._refusals.hear_of_new_capabilities(sender)))
        for verdict in message.verdicts:
            owned = self._owned.get(verdict.client)
            if (
                owned is not None
                and owned.record.epoch == verdict.epoch
                and self._refusals.note(owned, sender, verdict.reason)
            ):
                self._place_one(owned, {*owned.copies, *self.replicas_of(verdict.client)})

    def hear_counters_acknowledged(self, sender: GatewayInstance, number: int, *, now_ns: int) -> None:
        delivery = self._deliveries.get(sender)
        if delivery is not None:
            delivery.counters.acknowledged(number, now_ns=now_ns)

    def hear_drops_acknowledged(
        self, sender: GatewayName, versions: tuple[RecordVersion, ...], *, now_ns: int
    ) -> None:
        self._drops.acknowledged(sender, versions, now_ns=now_ns)

    def has_copies_at(self, gateway: GatewayName) -> bool:
        """Return True if a gateway holds copies of our records or is about to get some."""
        return any(replica.gateway == gateway for replica in self._deliveries)

    # Used by audits.

    def replicas(self) -> tuple[GatewayInstance, ...]:
        """Return the live replicas of our records, and of the clients that we have released.

        Only an audit shows that a replica has missed a release, or that the new owner does not know of it.
        """
        replicas = [replica for replica in self._deliveries if replica.gateway in self._live]
        if self._released_to:
            replicas += sorted(each for each in self._live_instances if each.gateway in self._released_to)
        return tuple(dict.fromkeys(replicas))

    def settled_records(self, replica: GatewayInstance, shard: int) -> Iterator[ClientRecord]:
        """Yield the records of a shard whose latest version a replica has acknowledged."""
        for client in self._in_shard[shard]:
            owned = self._owned[client]
            copy = owned.copies.get(replica)
            if copy is not None and copy.acknowledged == owned.record.sequence:
                yield owned.record

    def versions_sent(self, replica: GatewayInstance, shard: int) -> Iterator[RecordVersion]:
        """Yield the versions that a replica will hold for a shard once everything in flight has arrived."""
        for client in self._in_shard[shard]:
            owned = self._owned[client]
            copy = owned.copies.get(replica)
            if copy is not None and (sequence := max(copy.sent, copy.acknowledged)):
                yield RecordVersion(client=client, epoch=owned.record.epoch, sequence=sequence)

    # mark: missing-copy-resent
    def send_again(self, replica: GatewayInstance, clients: Iterable[ClientId]) -> None:
        """Resend records that a replica lacks or holds in another version, despite its acknowledgements."""
        for client in clients:
            owned = self._owned.get(client)
            copy = owned.copies.get(replica) if owned is not None else None
            if copy is not None:
                copy.acknowledged = 0
                self._touched[client] = None
                self._delivery(replica).add(client)

    def drop_if_superfluous(self, replica: GatewayInstance, version: RecordVersion) -> bool:
        """Have a replica drop a record from one of this instance's epochs, unless it should hold the record.

        Returns:
            True if a drop was queued.
        """
        owned = self._owned.get(version.client)
        is_wanted = owned is not None and replica in owned.copies
        if version.epoch.boot != self._me.boot or is_wanted:
            return False
        self._drops.add(replica.gateway, version)
        return True

    def surplus_at(self, replica: GatewayInstance) -> int:
        """Estimate how many superfluous records a replica may hold."""
        return len(self._released) + self._drops.count_at(replica.gateway)

    def has_caught_up(self, replica: GatewayInstance) -> bool:
        """Return False while placement is in progress or a replica has a large backlog."""
        delivery = self._deliveries.get(replica)
        return not self._to_place and (delivery is None or len(delivery) <= _BEHIND_MAX)

    def tick(self) -> None:
        """Continue an unfinished placement."""
        if self._to_place:
            self._place_some()

    def flush(self, *, is_taking_over: bool = False, now_ns: int) -> Outbox:
        """Return all messages that are due."""
        out: Outbox = []
        self._flushed_ns = now_ns
        for client in self._touched:
            self._note_copies(self._owned[client], now_ns=now_ns)
        self._touched.clear()
        for replica, delivery in self._deliveries.items():
            clients = delivery.take_due(is_beside_claims=is_taking_over, now_ns=now_ns)
            if clients:
                self._tell(replica, clients, out)
            counted = delivery.counters.take_due(now_ns=now_ns)
            if counted:
                self._send_counters(replica, counted, out)
        for name, message in self._drops.take_due(
            self._live, lacking=self.lack.without_any, released=self._released, now_ns=now_ns
        ):
            out.append((name, message))
            self._forget_departed(name, message.versions)
        return out

    def next_deadline_ns(self) -> int | None:
        """Return when the next transmission, retransmission or placement step is due."""
        return earliest(
            self._drops.next_deadline_ns(),
            self._flushed_ns if self._to_place else None,
            *[delivery.next_deadline_ns() for delivery in self._deliveries.values()],
        )

    def gateway_restarted(self, gateway: GatewayName, boot: BootId) -> None:
        """Note that a restarted gateway has lost its copies, unless `boot` is the instance declared dead.

        Pending drops are kept, in case the restart is a misjudgement and the copies still exist.
        """
        # mark: departed-instance-copy-dropped
        if GatewayInstance(gateway, boot) in self._departed:
            return
        lost = (*self._lost.get(gateway, ()), *self._drops.clients_at(gateway))
        self._lost[gateway] = tuple(dict.fromkeys(lost))
        for replica in [replica for replica in self._departed if replica.gateway == gateway]:
            del self._departed[replica]

    def expect_return(self, client: ClientId, replicas: Iterable[GatewayInstance]) -> None:
        """Note an adopted client's unreachable replicas. They keep their lanes unless they restart."""
        for replica in replicas:
            if replica not in self._live_instances:
                self._departed.setdefault(replica, {})[client] = Copy(has_lanes=True)

    def take_lost(self, replica: GatewayInstance) -> tuple[ClientId, ...]:
        """Return the owned clients whose records a gateway's previous instance may have held when it
        ended."""
        clients = dict.fromkeys(self._lost.pop(replica.gateway, ()))
        for instance in [each for each in self._departed if each.gateway == replica.gateway]:
            if instance != replica:
                clients.update(dict.fromkeys(self._departed.pop(instance)))
        return tuple(client for client in clients if client in self._owned)

    def _place_of_peer(self, client: ClientId, state: ClientState, shard: int) -> int:
        """Return the shard to place a client in. All connections of a peer must fail over to one gateway."""
        for other in self.index.of_peer(state):
            if other != client and other in self._owned:
                return self._owned[other].placed_in
        return shard

    def _wanted(self, client: ClientId, shard: int, state: ClientState | None) -> tuple[GatewayInstance, ...]:
        """Return the gateways that should hold a client's record, in takeover order."""
        replicas = self._shards[shard]
        if self._address_standbys and state is not None:
            standbys = self._address_standbys.get(state.ike_sa.local.address, ())
            first = [replica for replica in standbys if replica in self._live_instances]
            copies = max(len(replicas), self._settings.replicas)
            replicas = tuple(dict.fromkeys((*first, *replicas)))[:copies]
        if self._last:
            replicas = tuple(sorted(replicas, key=lambda replica: replica.gateway in self._last))
        replicas = self._refusals.able_first(client, shard, replicas)
        guest = self._guests.get(client)
        return replicas if guest is None or guest in replicas else (*replicas, guest)

    def _note_copies(self, owned: OwnedRecord, *, now_ns: int) -> None:
        """Update a client's entries in `lack`, `unprotected` and the counts."""
        client, obstacle = owned.record.client, owned.obstacle()
        self.unprotected.note(client, obstacle)
        self._standby_counts.note(owned)
        if obstacle is None:
            self.lack.note(client, owned.usable_copies(), now_ns=now_ns)
        else:
            self.lack.forget(client)

    def _delivery(self, replica: GatewayInstance) -> Delivery:
        delivery = self._deliveries.get(replica)
        if delivery is None:
            delivery = self._deliveries[replica] = Delivery(self._settings)
        return delivery

    def _with_keys(self, record: ClientRecord, state: ClientState, creator: GatewayInstance) -> ClientRecord:
        """Align the record's keys with the CHILD_SAs in `state`, attributing new keys to `creator`."""
        known = {key.outbound_spi: key for key in record.keys}
        keys = []
        for child in state.children:
            key = known.get(child.outbound_spi)
            if key is None:
                key = KeyNumbers(outbound_spi=child.outbound_spi, creator=creator, ceiling=CREATOR_CEILING)
                if creator == self._me:
                    self._ledger.create((record.client, child.outbound_spi, creator))
            keys.append(key)
        return msgspec.structs.replace(record, keys=tuple(keys))

    def _stop_waiting(self, client: ClientId) -> None:
        for delivery in self._deliveries.values():
            delivery.forget(client)
        for departed in self._departed.values():
            departed.pop(client, None)

    def _bump(self, owned: OwnedRecord, record: ClientRecord) -> None:
        self._changed.setdefault(record.client, owned.record)
        owned.record = msgspec.structs.replace(record, sequence=owned.record.sequence + 1)
        owned.since = owned.record.sequence
        self._touch(owned)

    def _amend(self, owned: OwnedRecord, record: ClientRecord) -> None:
        """Like `_bump`, for a change of only the replicas or message IDs."""
        owned.record = msgspec.structs.replace(record, sequence=owned.record.sequence + 1)
        self._touch(owned)

    def _touch(self, owned: OwnedRecord) -> None:
        client = owned.record.client
        self._touched[client] = self._unsaved[client] = None
        for replica, copy in owned.copies.items():
            self._delivery(replica).add(client, is_whole=copy.acknowledged < owned.since)

    def _dead(self) -> list[GatewayInstance]:
        """Return the replicas that are no longer alive."""
        return [replica for replica in self._deliveries if replica not in self._live_instances]

    def _place_some(self) -> None:
        placed = 0
        while self._to_place and placed < PLACED_AT_ONCE:
            shard = next(iter(self._to_place))
            del self._to_place[shard]
            for client in self._placed_in[shard]:
                self._place_one(self._owned[client], self._live_instances)
            placed += len(self._placed_in[shard])
        if not self._to_place:
            for replica in self._dead():
                del self._deliveries[replica]
            self._leaving = frozenset()
            self._refusals.all_placed()

    def _place_one(self, owned: OwnedRecord, live: Set[GatewayInstance]) -> None:
        self._touched[owned.record.client] = None
        if owned.refusals:
            self._refusals.review(owned)
        for replica in [replica for replica in owned.copies if replica not in live]:
            departed = self._departed.setdefault(replica, {})
            # The replica may in fact be alive and still hold its copy.
            copy = self._dismiss(owned, replica)
            if len(departed) < DROPS_MAX:
                departed[owned.record.client] = copy
            owned.former = tuple(dict.fromkeys((*owned.former, replica.gateway)))
        wanted = self._wanted(owned.record.client, owned.placed_in, owned.record.state)
        for replica in wanted:
            if replica not in owned.copies:
                # A returning replica resumes from its old state. Its response to AmendRecords shows what it
                # still has.
                known = self._departed.get(replica, {}).pop(owned.record.client, None)
                owned.copies[replica] = known or Copy()
                if known is not None:
                    known.forget_reports()
                    self._delivery(replica).counters.add(owned.record.client)
            self._drops.cancel(replica.gateway, owned.record.client)
        replicas = wanted + tuple(replica for replica in owned.copies if replica not in wanted)
        if owned.record.replicas != replicas:
            self._amend(owned, msgspec.structs.replace(owned.record, replicas=replicas))
        else:
            for replica, copy in owned.copies.items():
                if max(copy.acknowledged, copy.sent) < owned.record.sequence:
                    self._delivery(replica).add(owned.record.client)
        self._remove_superfluous(owned)

    def _remove_superfluous(self, owned: OwnedRecord) -> None:
        """Drop the copies on gateways that are no longer wanted, once there are enough others."""
        record = owned.record
        wanted = self._wanted(record.client, owned.placed_in, record.state)
        if tuple(owned.copies) == wanted or not owned.copies.keys() - wanted:
            return
        others = [replica for replica in owned.copies if replica not in wanted]
        staying = [replica for replica in others if replica not in self._draining]
        kept = staying[: max(0, self._settings.replicas - len(wanted))]
        if len(kept) == len(others) or any(
            owned.copies[replica].acknowledged < record.sequence
            for replica in wanted
            if replica in owned.copies and replica not in owned.refusals
        ):
            return
        for replica in [replica for replica in others if replica not in kept]:
            self._dismiss(owned, replica)
        self._amend(owned, msgspec.structs.replace(record, replicas=(*wanted, *kept)))

    def _dismiss(self, owned: OwnedRecord, replica: GatewayInstance) -> Copy:
        """Stop replicating a record to a gateway, and have it drop its copy."""
        client, copy = owned.record.client, owned.copies.pop(replica)
        self._delivery(replica).forget(client)
        self._drops.add(replica.gateway, RecordVersion.of(owned.record))
        if replica.gateway in owned.former and not copy.acknowledged:
            # It may still have the former owner's copy, which only an announcement makes it drop.
            self._succeeded[client] = None
        return copy

    def _tell(self, replica: GatewayInstance, clients: list[ClientId], out: Outbox) -> None:
        """Send the latest version of these records to a replica, whole or as amendments."""
        whole: list[RecordCopy] = []
        amended: dict[tuple[GatewayInstance, ...], list[Amendment]] = {}
        for client in clients:
            owned = self._owned[client]
            record, copy = owned.record, owned.copies[replica]
            if copy.acknowledged >= owned.since and copy.sent < record.sequence:
                amended.setdefault(record.replicas, []).append(owned.amendment())
            else:
                whole.append(self._copy(owned, copy))
            copy.sent = record.sequence
        for start in range(0, len(whole), RECORDS_A_FRAME_MAX):
            part = tuple(whole[start : start + RECORDS_A_FRAME_MAX])
            out.append((replica.gateway, PutRecords(copies=part)))
        for replicas, amendments in amended.items():
            for start in range(0, len(amendments), CLIENTS_A_MESSAGE_MAX):
                these = tuple(amendments[start : start + CLIENTS_A_MESSAGE_MAX])
                out.append((replica.gateway, AmendRecords(replicas=replicas, amendments=these)))

    def _forget_departed(self, gateway: GatewayName, versions: Iterable[RecordVersion]) -> None:
        """Forget a departed replica's copies once it is told to drop them, because that ends its grants."""
        for replica, departed in self._departed.items():
            if replica.gateway == gateway:
                for version in versions:
                    departed.pop(version.client, None)

    def _copy(self, owned: OwnedRecord, copy: Copy) -> RecordCopy:
        record = owned.record
        if [grant.outbound_spi for grant in copy.grants] != [key.outbound_spi for key in record.keys]:
            known = {grant.outbound_spi: grant for grant in copy.grants}
            copy.grants = tuple(known.get(key.outbound_spi) or self._grant(owned, key) for key in record.keys)
            if not copy.has_lanes and not all(grant.lanes for grant in copy.grants):
                self._short_of_lanes[record.client] = None
        return RecordCopy(record=record, grants=tuple(grant for grant in copy.grants if grant.lanes))

    def _grant(self, owned: OwnedRecord, key: KeyNumbers) -> LaneGrant:
        lanes = self._ledger.give(
            (owned.record.client, key.outbound_spi, key.creator),
            in_use=owned.in_use.get(key.outbound_spi),
        )
        return LaneGrant(outbound_spi=key.outbound_spi, lanes=lanes)

    def _send_counters(self, replica: GatewayInstance, clients: Iterable[ClientId], out: Outbox) -> None:
        """Send the latest counters to a replica. Clients that it has not acknowledged yet follow later."""
        updates = []
        for client in clients:
            owned = self._owned.get(client)
            copy = owned.copies.get(replica) if owned is not None else None
            if owned is not None and copy is not None and copy.acknowledged:
                record = owned.record
                updates.append(CounterUpdate(client=client, epoch=record.epoch, counters=record.counters))
        delivery = self._deliveries[replica]
        for start in range(0, len(updates), CLIENTS_A_MESSAGE_MAX):
            part = tuple(updates[start : start + CLIENTS_A_MESSAGE_MAX])
            self._counter_messages += 1
            told = tuple(update.client for update in part)
            delivery.counters.sent(self._counter_messages, told, now_ns=self._flushed_ns)
            out.append((replica.gateway, UpdateCounters(number=self._counter_messages, updates=part)))
