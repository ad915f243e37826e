"""A record as a replica keeps it: encoded, in a fifth of the memory that the decoded one takes.

What is asked of records without looking into them, or changes more often than they do, stands beside the
bytes.
"""

from __future__ import annotations

import zlib
from collections import OrderedDict

import msgspec

from gossipsa.core.model.record import ClientRecord, KeyNumbers, Version, follows, newer_counters, received_by
from gossipsa.core.replication.interning import Interned
from gossipsa.core.replication.peer_index import PeerKeys, packed_addresses, peer_keys
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress, Secret
from gossipsa.ipsec.security_association import IkeSa, SaCounters
from gossipsa.wire.codec import Decoder, encode

_SHARED_MAX = 8_192


class _StateOutline(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The parts of a `ClientState`, as they are encoded."""

    ike_sas: msgspec.Raw
    children: msgspec.Raw


class Outline(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The first fields of a packed `ClientRecord`: decodes in a tenth of the time that all of it takes."""

    client: msgspec.Raw
    owner: msgspec.Raw
    epoch: msgspec.Raw
    sequence: msgspec.Raw
    state: _StateOutline
    """But for message IDs."""
    keys: tuple[KeyNumbers, ...]


_OUTLINE = Decoder[Outline](Outline).decode
_DECODE = Decoder[ClientRecord](ClientRecord).decode
_DECODE_COUNTERS = Decoder[tuple[SaCounters, ...]](tuple[SaCounters, ...]).decode


class PackedRecord(msgspec.Struct, gc=False):
    """One record. Mutable, and the store's own: it cannot be part of a cycle."""

    owner: GatewayName
    epoch: Epoch
    sequence: int
    replicas: tuple[GatewayInstance, ...]
    address: IpAddress
    """To which the client speaks."""
    share: int
    """0 to 255, and the same for all connections of a peer: replicas that divide clients go by it."""
    parts: int
    """`ClientRecord.parts`."""
    responder_spi: bytes
    """Of the client's current IKE_SA. By this and the next two the record is found."""
    virtual_addresses: tuple[bytes, ...]
    peer_keys: PeerKeys
    data: Secret
    """The record, but for what stands beside it and can change by itself."""
    message_id_initiator: int
    """Of the client's current IKE_SA."""
    message_id_responder: int
    counters: bytes = b""
    """Encoded, if there are any."""
    activity: int = 0
    """Higher for a client whose owner told later of something that it had sent."""
    demands: int = 0
    """Of the client to whoever takes it over, as they were when it was last found out whether we could; 0 for
    never. See `movability.fitness`."""
    obstacle: str = ""
    """Why we could not; an empty text if we could, as far as we know."""

    @property
    def version(self) -> Version:
        return (self.epoch, self.sequence)

    @property
    def received(self) -> int:
        """Sum of the highest numbers received on the client's SAs."""
        return received_by(self.read_counters())

    def is_found_as(self, other: PackedRecord) -> bool:
        """True if one can take the place of the other in all indexes."""
        return (
            self.owner == other.owner
            and self.responder_spi == other.responder_spi
            and self.virtual_addresses == other.virtual_addresses
            and self.peer_keys == other.peer_keys
        )

    def unpack(self) -> ClientRecord:
        """The record as it stands."""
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
        """All that the record is made of: what changes is another object, or another number."""
        return (
            self.data,
            self.sequence,
            self.replicas,
            self.counters,
            self.message_id_initiator,
            self.message_id_responder,
        )

    def outline(self) -> Outline:
        """What it says of keys, and by what it differs from another one."""
        return _OUTLINE(self.data)

    def count(self, counters: tuple[SaCounters, ...]) -> bool:
        """Takes newer counters, as `ClientRecord.with_counters`. True if more was received than before."""
        before = self.read_counters()
        if follows(before, counters):
            self.counters = encode(counters)
            return before[0].received < counters[0].received
        known = {entry.outbound_spi: entry for entry in before}
        if all(entry.outbound_spi in known for entry in counters):
            merged = newer_counters(known, counters)
        else:
            # Only the record tells whether it has such an SA.
            merged = self.unpack().with_counters(counters).counters
        self.counters = encode(merged) if merged else b""
        return received_by(before) < received_by(merged)

    def read_counters(self) -> tuple[SaCounters, ...]:
        return _DECODE_COUNTERS(self.counters) if self.counters else ()


class LatelyRead:
    """Records as they were read last: while its client moves, one is read several times.

    Args:
        records_max: of more, the one that was read first is forgotten.
    """

    def __init__(self, records_max: int) -> None:
        self._records_max = records_max
        self._records: OrderedDict[ClientId, tuple[tuple[object, ...], ClientRecord]] = OrderedDict()

    def unpack(self, client: ClientId, kept: PackedRecord) -> ClientRecord:
        """The record as it stands: what has changed since is seen, and nobody has to tell of it."""
        known = self._records.get(client)
        if known is not None and known[0][0] is kept.data and known[0] == kept.parts_by_themselves():
            return known[1]
        record = kept.unpack()
        self.note(client, kept, record)
        return record

    def note(self, client: ClientId, kept: PackedRecord, record: ClientRecord) -> None:
        """A record that was just packed need not be read soon."""
        self._records.pop(client, None)
        self._records[client] = (kept.parts_by_themselves(), record)
        if len(self._records) > self._records_max:
            self._records.popitem(last=False)

    def forget(self, client: ClientId) -> None:
        """Its record is here no more."""
        self._records.pop(client, None)

    def forget_oldest(self, count: int) -> None:
        for _ in range(min(count, len(self._records))):
            self._records.popitem(last=False)


class Packer:
    """Packs records; equal owners, epochs and sets of replicas become one."""

    def __init__(self) -> None:
        self._epochs: Interned[tuple[GatewayName, Epoch]] = Interned(_SHARED_MAX)
        self._replicas: Interned[tuple[GatewayInstance, ...]] = Interned(_SHARED_MAX)
        self._addresses: Interned[IpAddress] = Interned(_SHARED_MAX)

    def replicas(self, replicas: tuple[GatewayInstance, ...]) -> tuple[GatewayInstance, ...]:
        """The same, as records share it."""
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
    """`PackedRecord.data` of a record."""
    bare = msgspec.structs.replace(
        record,
        state=record.state.with_message_ids(initiator=0, responder=0),
        replicas=(),
        counters=(),
    )
    return Secret(encode(bare))
