"""The replica's side of replication: stores copies of other gateways' records."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from itertools import chain

from gossipsa.core.model.record import ClientRecord, KeyNumbers, Version
from gossipsa.core.model.replication_messages import Amendment, CounterUpdate, RecordCopy, RecordVersion
from gossipsa.core.model.shards import shard_of
from gossipsa.core.replication.client_index import ClientIndex
from gossipsa.core.replication.copy_observer import CopyObserver
from gossipsa.core.replication.lane_ledger import KeyId, LaneLedger
from gossipsa.core.replication.packed_record import LatelyRead, PackedRecord, Packer
from gossipsa.core.replication.peer_index import PeerKeys, peer_keys
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import IkeSpis, SaCounters

PARTS_MAX = 4_000_000
"""Total size limit, in `ClientRecord.parts`: 200,000 clients with one CHILD_SA each, and at most 4 GB."""
OWNER_PARTS_MAX = PARTS_MAX * 3 // 4
"""Limit per owner (150,000 clients), so that one owner cannot fill the store. It is high because in a mesh of
three, each replica holds all clients of a large owner.
"""
_LATELY_READ_MAX = 2_048
"""Decoded records cached, about 6 kB each. In a large failover, this many lie between another standby's claim
and its first copy.
"""
_FORGOTTEN_AT_ONCE = 512
"""Freeing this many decoded records takes about 4 ms."""


def key_ids(record: ClientRecord) -> tuple[KeyId, ...]:
    """Return the `LaneLedger` IDs of a record's keys."""
    return tuple((record.client, key.outbound_spi, key.creator) for key in record.keys)


class RecordStore:
    """Copies of other gateways' records. The higher (epoch, sequence) wins; grants are accepted once."""

    def __init__(self, ledger: LaneLedger, observer: CopyObserver) -> None:
        self._observer = observer
        self._ledger = ledger
        self._packer = Packer()
        self._lately_read = LatelyRead(_LATELY_READ_MAX)
        self._records: dict[ClientId, PackedRecord] = {}
        self._parts: Counter[GatewayName] = Counter()
        """Stored size, by owner."""
        self._counts: Counter[GatewayName] = Counter()
        """Number of records, by owner."""
        self._of_owner: dict[GatewayName, dict[int, dict[ClientId, None]]] = {}
        """Clients by owner and shard."""
        self._unfit: dict[ClientId, None] = {}
        self._activities = 0
        """A counter shared by all clients, and the source of `PackedRecord.activity`."""
        self._of_address: ClientIndex[bytes] = ClientIndex()
        """By packed virtual IP."""
        self._peers: ClientIndex[bytes] = ClientIndex()
        self._of_ike_sa: ClientIndex[bytes] = ClientIndex()
        """By the responder SPI of the current IKE_SA, which is enough to identify it."""
        self.on_drop: Callable[[PackedRecord], None] | None = None
        """Observes the records that `drop` removes."""
        self.watchers: list[Callable[[ClientId, ClientRecord | None], None]] = []
        """They see each version that `put` stores, and with None each copy that `drop` is about to remove."""

    def __len__(self) -> int:
        return len(self._records)

    def __contains__(self, client: object) -> bool:
        return client in self._records

    def get(self, client: ClientId) -> ClientRecord | None:
        copy = self._records.get(client)
        return self._lately_read.unpack(client, copy) if copy is not None else None

    def forget_read(self) -> None:
        """Evict a batch of decoded records from the cache. Called while no client is moving."""
        self._lately_read.forget_oldest(_FORGOTTEN_AT_ONCE)

    def peek(self, client: ClientId) -> PackedRecord | None:
        """Return a record without decoding it. The caller must not modify it."""
        return self._records.get(client)

    def clients(self) -> tuple[ClientId, ...]:
        return tuple(self._records)

    def records(self) -> Iterator[ClientRecord]:
        return (copy.unpack() for copy in self._records.values())

    def owners(self) -> tuple[GatewayName, ...]:
        """Return the gateways whose records are stored here, in order of arrival."""
        return tuple(self._of_owner)

    def has_any_of(self, owner: GatewayName) -> bool:
        return owner in self._of_owner

    def count_of(self, owner: GatewayName) -> int:
        return self._counts[owner]

    def clients_of(self, owner: GatewayName) -> tuple[ClientId, ...]:
        return tuple(chain.from_iterable(self._of_owner.get(owner, {}).values()))

    def shards_of(self, owner: GatewayName) -> tuple[int, ...]:
        """Return an owner's shards that have records here."""
        return tuple(self._of_owner.get(owner, ()))

    def clients_of_shard(self, owner: GatewayName, shard: int) -> tuple[ClientId, ...]:
        return tuple(self._of_owner.get(owner, {}).get(shard, ()))

    def versions_of_shard(self, owner: GatewayName, shard: int) -> Iterator[RecordVersion]:
        """Yield the stored record versions of one of an owner's shards."""
        for client in self._of_owner.get(owner, {}).get(shard, ()):
            copy = self._records[client]
            yield RecordVersion(client=client, epoch=copy.epoch, sequence=copy.sequence)

    def predecessors(self, record: ClientRecord, keys: PeerKeys = ()) -> tuple[ClientRecord, ...]:
        """Return the other records of the same peer, which has reconnected or has several connections.

        Args:
            keys: the record's peer keys, if already computed.
        """
        # For a client adopted from an IKE daemon, only the IKE_SA may be known so far.
        # mark: site-matched-by-ike-sa
        same = self._of_ike_sa.of(record.state.ike_sa.spis.responder)
        found = dict.fromkeys(self._peers.with_any(keys or peer_keys(record.state)) + same)
        found.pop(record.client, None)
        if not found:
            return ()
        return tuple(self._lately_read.unpack(client, self._records[client]) for client in found)

    def twins(self, record: ClientRecord) -> list[ClientRecord]:
        """Return the records that have this record's current IKE_SA under another client ID."""
        spis = record.state.ike_sa.spis
        others = (self.get(each) for each in self._of_ike_sa.of(spis.responder) if each != record.client)
        return [other for other in others if other is not None and other.state.ike_sa.spis == spis]

    def is_unrivalled(self, client: ClientId) -> bool:
        """Return True if no other record has the client's peer, IKE_SA or one of its virtual IPs."""
        copy = self._records[client]
        return (
            len(self._of_ike_sa.of(copy.responder_spi)) == 1
            and len(self._peers.with_any(copy.peer_keys)) <= 1
            and len(self._of_address.with_any(copy.virtual_addresses)) <= 1
        )

    @property
    def by_address(self) -> ClientIndex[bytes]:
        """By packed virtual IP."""
        return self._of_address

    def of_address(self, address: IpAddress) -> tuple[ClientRecord, ...]:
        """Return the records of the clients with this virtual IP."""
        return tuple(self._records[client].unpack() for client in self._of_address.of(address.packed))

    def of_ike_sa(self, spis: IkeSpis) -> ClientRecord | None:
        """Return the record whose current IKE_SA has these SPIs. If there are two, return the newer one."""
        client = self._of_ike_sa.latest(spis.responder)
        record = self.get(client) if client is not None else None
        return record if record is not None and record.state.ike_sa.spis == spis else None

    def with_responder_spi(self, spi: bytes) -> tuple[ClientId, ...]:
        """Return the clients whose current IKE_SA has this SPI, without decoding their records."""
        return self._of_ike_sa.of(spi)

    def has_room(self, record: ClientRecord) -> bool:
        """Return True if storing this version of a record stays within PARTS_MAX and OWNER_PARTS_MAX."""
        known = self._records.get(record.client)
        parts = record.parts
        more = parts - (known.parts if known is not None else 0)
        of_owner = more if known is not None and known.owner == record.owner else parts
        return self._fits(record.owner, of_owner, more)

    def is_unfit(self, client: ClientId) -> bool:
        """Return True if the client's record is here but this gateway could not take the client over."""
        copy = self.peek(client)
        return copy is not None and bool(copy.obstacle)

    def lacks_numbers(self, client: ClientId) -> bool:
        """Return True if this gateway would have to replace a key before it could send to the client."""
        return any(
            self._ledger.book((client, key.outbound_spi, key.creator)).first_range(key.ceiling) is None
            for key in self._records[client].keys
        )

    def note_obstacle(self, client: ClientId, obstacle: str) -> None:
        """Set `PackedRecord.obstacle`."""
        copy = self._records[client]
        copy.obstacle = obstacle
        if obstacle:
            self._observer.copy_changed(client)
            self._unfit[client] = None
        else:
            self._unfit.pop(client, None)

    def obstacles_of(self, owner: GatewayName) -> Iterator[str]:
        """Return the reason for each of an owner's clients that this gateway could not take over."""
        unfit = map(self._records.__getitem__, self._unfit)
        return (copy.obstacle for copy in unfit if copy.owner == owner)

    def activity(self, client: ClientId) -> int:
        """Return `PackedRecord.activity`, or 0 for an unknown client."""
        copy = self._records.get(client)
        return copy.activity if copy is not None else 0

    def put(self, copy: RecordCopy) -> ClientRecord | None:
        """Store a copy if it is newer than the stored version.

        Returns:
            The stored record if that is newer than the copy, otherwise None.
        """
        record = copy.record
        stored = self._records.get(record.client)
        if stored is not None and stored.version >= record.version:
            return stored.unpack() if stored.version > record.version else None
        before = stored.outline() if stored is not None else None
        if stored is not None and before is not None:
            record = self._succeed(record, stored, before.keys)
        keys = {key.outbound_spi: key for key in copy.record.keys}
        for grant in copy.grants:
            if (key := keys.get(grant.outbound_spi)) is not None:
                self._ledger.accept(
                    (record.client, key.outbound_spi, key.creator), grant.lanes, ceiling=key.ceiling
                )
        packed = self._packer.pack(record)
        for watch in self.watchers:
            watch(record.client, record)
        if stored is None or before is None:
            self._note_activity(packed)
            self._link(record.client, packed)
            self._lately_read.note(record.client, packed, record)
            return None
        packed.activity, packed.demands, packed.obstacle = stored.activity, stored.demands, stored.obstacle
        if (
            packed.outline().state != before.state
            or (stored.message_id_initiator, stored.message_id_responder)
            != (packed.message_id_initiator, packed.message_id_responder)
            or stored.received < packed.received
        ):
            self._note_activity(packed)
        if packed.is_found_as(stored):
            self._parts[packed.owner] += packed.parts - stored.parts
            self._records[record.client] = packed
            self._observer.copy_changed(record.client)
        else:
            self._unlink(record.client)
            self._link(record.client, packed)
        self._lately_read.note(record.client, packed, record)
        return None

    def amend(
        self, amended: Amendment, replicas: tuple[GatewayInstance, ...], *, owner: GatewayName
    ) -> ClientRecord | None:
        """Update a record's replicas and message IDs, if the amendment applies to the stored version.

        Returns:
            The stored record if its epoch is higher, otherwise None.
        """
        copy = self._records.get(amended.client)
        if copy is None or copy.epoch < amended.epoch:
            return None
        if copy.epoch > amended.epoch:
            return copy.unpack()
        if copy.owner == owner and amended.since <= copy.sequence < amended.sequence:
            more = len(replicas) - len(copy.replicas)
            if more > 0 and not self._fits(owner, more, more):
                return None
            copy.sequence = amended.sequence
            if (copy.replicas, copy.message_id_initiator) != (replicas, amended.message_id_initiator):
                self._observer.copy_amended(amended.client)
            if copy.replicas != replicas:
                copy.replicas = self._packer.replicas(replicas)
                copy.parts += more
                self._parts[owner] += more
            if copy.message_id_responder < amended.message_id_responder:
                self._note_activity(copy)
            copy.message_id_initiator = amended.message_id_initiator
            copy.message_id_responder = amended.message_id_responder
        return None

    def has(self, client: ClientId, version: Version) -> bool:
        """Return True if a record is stored in this version, or a newer one of the same epoch."""
        copy = self._records.get(client)
        return copy is not None and copy.epoch == version[0] and copy.sequence >= version[1]

    def take(self, client: ClientId) -> ClientRecord | None:
        """Remove and return a record but keep its lanes, because this gateway is its new owner."""
        record = self.get(client)
        if record is not None:
            self._unlink(client)
        return record

    def drop(self, client: ClientId, epoch: Epoch) -> bool:
        """Remove a record of this or an earlier epoch, and set its lanes aside."""
        copy = self._records.get(client)
        if copy is None or copy.epoch > epoch:
            return False
        for watch in self.watchers:
            watch(client, None)
        self._unlink(client)
        if self.on_drop is not None:
            self.on_drop(copy)
        heirs = (copy.owner, *(replica.gateway for replica in copy.replicas))
        for key in copy.outline().keys:
            self._ledger.set_aside((client, key.outbound_spi, key.creator), heirs)
        return True

    def update_counters(self, update: CounterUpdate) -> ClientRecord | None:
        """Merge new counters. Those of another epoch or an unknown client are ignored.

        Returns:
            The stored record if its epoch is higher, otherwise None.
        """
        copy = self._records.get(update.client)
        if copy is None:
            return None
        if copy.epoch == update.epoch and copy.count(update.counters):
            self._note_activity(copy)
        self._observer.counters_changed(update.client)
        return copy.unpack() if copy.epoch > update.epoch else None

    def received_here(self, client: ClientId, counters: tuple[SaCounters, ...]) -> None:
        """Merge counters from SAs that were briefly in our kernel, so that their packets cannot be
        replayed."""
        copy = self._records.get(client)
        if copy is not None:
            copy.count(counters)
            self._observer.counters_changed(client)

    def raise_ceilings(self, client: ClientId, ceilings: Mapping[int, int]) -> None:
        """Record the highest sequence numbers, by outbound SPI, that a claiming standby may send."""
        if (copy := self._records.get(client)) is not None:
            copy.raise_ceilings(ceilings)
            self._observer.copy_changed(client)

    def _succeed(
        self, record: ClientRecord, copy: PackedRecord, known: tuple[KeyNumbers, ...]
    ) -> ClientRecord:
        """Carry known ceilings and counters over to a newer version. Burn the lanes of removed keys."""
        keys = {key.outbound_spi: key for key in record.keys}
        ceilings = {}
        for key in known:
            successor = keys.get(key.outbound_spi)
            if successor is None or successor.creator != key.creator:
                self._ledger.burn((record.client, key.outbound_spi, key.creator))
            elif successor.ceiling < key.ceiling:
                ceilings[key.outbound_spi] = key.ceiling
        if ceilings:
            record = record.with_ceilings(ceilings)
        if copy.counters and copy.epoch == record.epoch:
            record = record.with_counters(copy.read_counters())
        return record

    def _fits(self, owner: GatewayName, of_owner: int, more: int) -> bool:
        return self._parts[owner] + of_owner <= OWNER_PARTS_MAX and self._parts.total() + more <= PARTS_MAX

    def _note_activity(self, copy: PackedRecord) -> None:
        """Mark a client as the most recently active, after a change of state or received traffic."""
        self._activities += 1
        copy.activity = self._activities

    def _link(self, client: ClientId, packed: PackedRecord) -> None:
        self._records[client] = packed
        self._parts[packed.owner] += packed.parts
        self._counts[packed.owner] += 1
        if packed.obstacle:
            self._unfit[client] = None
        shard = shard_of(client, owner=packed.owner)
        self._of_owner.setdefault(packed.owner, {}).setdefault(shard, {})[client] = None
        self._of_address.replace(client, (), packed.virtual_addresses)
        self._of_ike_sa.replace(client, (), (packed.responder_spi,))
        self._peers.replace(client, (), packed.peer_keys)
        rivals = self._peers.with_any(packed.peer_keys) + self._of_address.with_any(packed.virtual_addresses)
        for each in dict.fromkeys(self._of_ike_sa.of(packed.responder_spi) + rivals):
            self._observer.copy_changed(each)

    def _unlink(self, client: ClientId) -> None:
        self._observer.copy_changed(client)
        packed = self._records.pop(client)
        self._lately_read.forget(client)
        self._unfit.pop(client, None)
        self._parts[packed.owner] -= packed.parts
        self._counts[packed.owner] -= 1
        if not self._counts[packed.owner]:
            del self._parts[packed.owner], self._counts[packed.owner]
        shards = self._of_owner[packed.owner]
        number = shard_of(client, owner=packed.owner)
        del shards[number][client]
        if not shards[number]:
            del shards[number]
        if not shards:
            del self._of_owner[packed.owner]
        self._of_address.replace(client, packed.virtual_addresses, ())
        self._of_ike_sa.replace(client, (packed.responder_spi,), ())
        self._peers.replace(client, packed.peer_keys, ())
