"""A record as a replica stores it: encoded, in a fifth of the memory of the decoded form.

Fields that are needed for lookups, or that change often, are kept decoded next to the bytes.
"""

import zlib
from collections import OrderedDict
from collections.abc import Mapping

import msgspec

from gossipsa.core.model.record import (
    TICKET_SEQUENCE,
    ClientRecord,
    KeyNumbers,
    Version,
    follows,
    newer_counters,
    raised_keys,
    received_by,
)
from gossipsa.core.replication.interning import Interned
from gossipsa.core.replication.peer_index import PeerKeys, packed_addresses, peer_keys
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress, Secret
from gossipsa.ipsec.security_association import IkeSa, SaCounters
from gossipsa.wire.codec import Decoder, encode

_SHARED_MAX = 8_192


class _StateOutline(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A `ClientState` with its fields left encoded."""

    ike_sas: msgspec.Raw
    children: msgspec.Raw


class Outline(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The leading fields of a packed `ClientRecord`. Decoding them takes a tenth of the time of a full
    decode.
    """

    client: msgspec.Raw
    owner: msgspec.Raw
    epoch: msgspec.Raw
    sequence: msgspec.Raw
    state: _StateOutline
    """With message IDs set to zero."""
    keys: tuple[KeyNumbers, ...]


_OUTLINE = Decoder[Outline](Outline).decode
_FIELDS = Decoder[list[object]](list[msgspec.Raw]).decode
_KEYS_FIELD = Outline.__struct_fields__.index("keys")
_DECODE = Decoder[ClientRecord](ClientRecord).decode
_DECODE_COUNTERS = Decoder[tuple[SaCounters, ...]](tuple[SaCounters, ...]).decode


class PackedRecord(msgspec.Struct, gc=False):
    """A stored record. Only the store may modify it. GC tracking is off, so it must not form a cycle."""

    owner: GatewayName
    epoch: Epoch
    sequence: int
    replicas: tuple[GatewayInstance, ...]
    address: IpAddress
    """The gateway address to which the client is connected."""
    share: int
    """Hash of the peer's identities, 0 to 255. Replicas use it to divide clients without splitting a peer."""
    parts: int
    """The record's size, as `ClientRecord.parts`."""
    responder_spi: bytes
    """Of the client's current IKE_SA. The store indexes this field and the next two."""
    virtual_addresses: tuple[bytes, ...]
    peer_keys: PeerKeys
    data: Secret
    """The encoded record, without replicas, counters and message IDs."""
    message_id_initiator: int
    """This and the next message ID belong to the client's current IKE_SA."""
    message_id_responder: int
    counters: bytes = b""
    """Encoded sequence numbers, or empty."""
    activity: int = 0
    """Orders clients by their last reported activity. Higher is more recent."""
    demands: int = 0
    """Identifies the client's requirements at the last eligibility check, or 0 if there was none. See
    `gossipsa.core.failover.protection.eligibility`.
    """
    obstacle: str = ""
    """Why this gateway could not take the client over. Empty if no reason is known."""

    @property
    def version(self) -> Version:
        return (self.epoch, self.sequence)

    @property
    def is_from_ticket(self) -> bool:
        """As `ClientRecord.is_from_ticket`."""
        return self.sequence == TICKET_SEQUENCE

    @property
    def keys(self) -> tuple[KeyNumbers, ...]:
        """As `ClientRecord.keys`."""
        return self.outline().keys

    @property
    def received(self) -> int:
        """Sum of the highest sequence numbers received on the client's SAs."""
        return received_by(self.read_counters())

    def is_found_as(self, other: PackedRecord) -> bool:
        """Return True if both records have the same keys in all of the store's indexes."""
        return (
            self.owner == other.owner
            and self.responder_spi == other.responder_spi
            and self.virtual_addresses == other.virtual_addresses
            and self.peer_keys == other.peer_keys
        )

    def unpack(self) -> ClientRecord:
        """Decode the record, and merge in the fields that are stored separately."""
        record = _DECODE(self.data)
        return msgspec.structs.replace(
            record,
            state=record.state.with_message_ids(
                initiator=self.message_id_initiator, responder=self.message_id_responder
            ),
            owner=self.owner,
            epoch=self.epoch,
            sequence=self.sequence,
            replicas=self.replicas,
            counters=self.read_counters(),
        )

    def parts_by_themselves(self) -> tuple[object, ...]:
        """Return the fields that can change, for detecting a stale decoded copy."""
        return (
            self.data,
            self.sequence,
            self.replicas,
            self.counters,
            self.message_id_initiator,
            self.message_id_responder,
        )

    def outline(self) -> Outline:
        """Decode only the record's key numbers and its raw state, which is enough to compare versions."""
        return _OUTLINE(self.data)

    def raise_ceilings(self, ceilings: Mapping[int, int]) -> None:
        """Apply `ClientRecord.with_ceilings`, without decoding the client's state."""
        fields = _FIELDS(self.data)
        fields[_KEYS_FIELD] = raised_keys(self.keys, ceilings)
        self.data = Secret(encode(fields))

    def count(self, counters: tuple[SaCounters, ...]) -> bool:
        """Merge newer counters like `ClientRecord.with_counters`. Return True if more traffic was
        received."""
        before = self.read_counters()
        if follows(before, counters):
            self.counters = encode(counters)
            return before[0].received < counters[0].received
        known = {entry.outbound_spi: entry for entry in before}
        if all(entry.outbound_spi in known for entry in counters):
            merged = newer_counters(known, counters)
        else:
            # An unknown SPI: only the full record shows whether the SA exists.
            merged = self.unpack().with_counters(counters).counters
        self.counters = encode(merged) if merged else b""
        return received_by(before) < received_by(merged)

    def read_counters(self) -> tuple[SaCounters, ...]:
        return _DECODE_COUNTERS(self.counters) if self.counters else ()


class LatelyRead:
    """A cache of decoded records. A record is read several times while its client moves.

    Args:
        records_max: cache size. The oldest entry is evicted first.
    """

    def __init__(self, records_max: int) -> None:
        self._records_max = records_max
        self._records: OrderedDict[ClientId, tuple[tuple[object, ...], ClientRecord]] = OrderedDict()

    def unpack(self, client: ClientId, copy: PackedRecord) -> ClientRecord:
        """Return the decoded record. Stale entries are detected here, so writers need not invalidate them."""
        known = self._records.get(client)
        if known is not None and known[0][0] is copy.data and known[0] == copy.parts_by_themselves():
            return known[1]
        record = copy.unpack()
        self.note(client, copy, record)
        return record

    def note(self, client: ClientId, copy: PackedRecord, record: ClientRecord) -> None:
        """Cache a record whose decoded form is at hand."""
        self._records.pop(client, None)
        self._records[client] = (copy.parts_by_themselves(), record)
        if len(self._records) > self._records_max:
            self._records.popitem(last=False)

    def forget(self, client: ClientId) -> None:
        self._records.pop(client, None)

    def forget_oldest(self, count: int) -> None:
        for _ in range(min(count, len(self._records))):
            self._records.popitem(last=False)


class Packer:
    """Packs records, interning their owners, epochs, replica sets and addresses."""

    def __init__(self) -> None:
        self._epochs: Interned[tuple[GatewayName, Epoch]] = Interned(_SHARED_MAX)
        self._replicas: Interned[tuple[GatewayInstance, ...]] = Interned(_SHARED_MAX)
        self._addresses: Interned[IpAddress] = Interned(_SHARED_MAX)

    def replicas(self, replicas: tuple[GatewayInstance, ...]) -> tuple[GatewayInstance, ...]:
        """Return the interned form of a replica set."""
        return self._replicas.one(replicas)

    def pack(self, record: ClientRecord) -> PackedRecord:
        owner, epoch = self._epochs.one((record.owner, record.epoch))
        ike_sa = record.state.ike_sa
        return PackedRecord(
            owner=owner,
            epoch=epoch,
            sequence=record.sequence,
            replicas=self.replicas(record.replicas),
            address=self._addresses.one(ike_sa.local.address),
            share=_share_of(ike_sa),
            parts=record.parts,
            responder_spi=ike_sa.spis.responder,
            virtual_addresses=packed_addresses(record.state),
            peer_keys=peer_keys(record.state),
            data=pack_data(record),
            message_id_initiator=ike_sa.message_id_initiator,
            message_id_responder=ike_sa.message_id_responder,
            counters=encode(record.counters) if record.counters else b"",
        )


def _share_of(ike_sa: IkeSa) -> int:
    names = (ike_sa.remote_identity, ike_sa.remote_eap_identity)
    return zlib.crc32(b"".join([name.data for name in names if name is not None])) & 0xFF


def pack_data(record: ClientRecord) -> Secret:
    """Encode a record for `PackedRecord.data`."""
    bare = msgspec.structs.replace(
        record,
        state=record.state.with_message_ids(initiator=0, responder=0),
        replicas=(),
        counters=(),
    )
    return Secret(encode(bare))
