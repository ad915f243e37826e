"""The messages between owners and replicas: records, counters, eligibility, recovery and audits."""

from collections.abc import Iterator
from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.ineligible_reasons import REASON_CHARACTERS_MAX
from gossipsa.core.model.record import REPLICAS_MAX, ClientRecord, Sequence
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.identifiers import U32, U64, Epoch, GatewayInstance, SentBoot, SentClient
from gossipsa.ipsec.security_association import CHILDREN_MAX, MessageId, SaCounters
from gossipsa.wire.codec import Value

SALT_BYTES = 8
CELLS_MAX = 16_384
"""The maximum number of IBLT cells in one audit: enough for about 10,000 differing records."""
SYMBOLS_A_MESSAGE_MAX = 4_096

Salt = Annotated[bytes, Meta(min_length=SALT_BYTES, max_length=SALT_BYTES)]
Shard = Annotated[int, Meta(ge=0, lt=SHARD_COUNT)]
Shards = Annotated[tuple[Shard, ...], Meta(max_length=SHARD_COUNT)]
CellIndex = Annotated[int, Meta(ge=0, le=CELLS_MAX)]

CLIENTS_A_MESSAGE_MAX = 256
"""Senders split longer lists, so that one message fits a frame and one handler run stays short."""

ListLength = Meta(max_length=CLIENTS_A_MESSAGE_MAX)


def in_parts[Item](
    items: list[Item] | tuple[Item, ...], items_max: int = CLIENTS_A_MESSAGE_MAX
) -> Iterator[tuple[Item, ...]]:
    """Split a list into chunks that each fit into one message."""
    for start in range(0, len(items), items_max):
        yield tuple(items[start : start + items_max])


class LaneGrant(Value, frozen=True):
    """Lanes of one key, granted permanently to the receiving instance."""

    outbound_spi: U32
    lanes: U64
    """Bit i stands for lane i."""


class RecordCopy(Value, frozen=True):
    """A record for one replica, with the lanes that are granted to that replica."""

    record: ClientRecord
    grants: Annotated[tuple[LaneGrant, ...], Meta(max_length=CHILDREN_MAX)] = ()


class PutRecords(Value, frozen=True, tag=2):
    """Owner to replica: store these records."""

    copies: Annotated[tuple[RecordCopy, ...], ListLength]


class LaneShare(Value, frozen=True):
    """Lanes of one key that pass to the receiving instance, and those that the sender still holds."""

    client: SentClient
    outbound_spi: U32
    creator: GatewayInstance
    """As in `KeyNumbers`."""
    given: U64
    """Bit i stands for lane i. May be 0."""
    kept: U64
    floor: U64
    """The given lanes may be used only above this number."""
    wants_answer: bool
    """Set by the owner. The replica answers with a share of its own."""


class ShareLanes(Value, frozen=True, tag=100):
    """Passes lanes between two instances, in either direction. It is never retransmitted."""

    to: SentBoot
    """The recipient's instance ID. Any other instance ignores the message."""
    number: U64
    """Rises with each such message of the sending instance, from 1. Ignored unless above all earlier ones."""
    shares: Annotated[tuple[LaneShare, ...], ListLength]


class RecordVersion(Value, frozen=True):
    """Identifies one version of a client's record."""

    client: SentClient
    epoch: Epoch
    sequence: Sequence

    @classmethod
    def of(cls, record: ClientRecord | Amendment) -> RecordVersion:
        return cls(client=record.client, epoch=record.epoch, sequence=record.sequence)


class AcknowledgeRecords(Value, frozen=True, tag=3):
    """Replica to owner: these versions are stored."""

    versions: Annotated[tuple[RecordVersion, ...], ListLength]


class Amendment(Value, frozen=True):
    """A new version of a record in which only the replica set or the IKE message IDs changed."""

    client: SentClient
    epoch: Epoch
    sequence: Sequence
    """The record's sequence after the change."""
    since: Sequence
    """The oldest sequence to which the amendment can be applied."""
    message_id_initiator: MessageId
    """This and the next field belong to the client's current IKE_SA."""
    message_id_responder: MessageId


class AmendRecords(Value, frozen=True, tag=15):
    """Owner to replica: small changes to stored records. Answered with `AcknowledgeRecords`."""

    replicas: Annotated[tuple[GatewayInstance, ...], Meta(max_length=REPLICAS_MAX)]
    """The replica set of every amended record."""
    amendments: Annotated[tuple[Amendment, ...], ListLength]


class DropRecords(Value, frozen=True, tag=4):
    """Owner to former replica: delete these copies, because the client is gone or has another replica."""

    versions: Annotated[tuple[RecordVersion, ...], ListLength]


class AcknowledgeDrops(Value, frozen=True, tag=14):
    """Replica to owner: these copies are deleted."""

    versions: Annotated[tuple[RecordVersion, ...], ListLength]


class CounterUpdate(Value, frozen=True):
    """The ESP sequence numbers of one client."""

    client: SentClient
    epoch: Epoch
    counters: Annotated[tuple[SaCounters, ...], Meta(max_length=CHILDREN_MAX)]


class UpdateCounters(Value, frozen=True, tag=5):
    """Owner to replica: the current ESP sequence numbers of these clients."""

    updates: Annotated[tuple[CounterUpdate, ...], ListLength]
    number: U64 = 0
    """Identifies this message in `AcknowledgeCounters`."""


class AcknowledgeCounters(Value, frozen=True, tag=16):
    """Replica to owner: the `UpdateCounters` message with this number was applied."""

    number: U64


class EligibilityVerdict(Value, frozen=True):
    """Whether a replica could take a client over."""

    client: SentClient
    epoch: Epoch
    """The epoch of the record that was checked."""
    reason: Annotated[str, Meta(max_length=REASON_CHARACTERS_MAX)]
    """Empty if the takeover is possible, otherwise a reason from ineligible_reasons.py."""
    is_unchecked: bool = False
    """True if the replica could not check yet. It keeps the copy, which does not count as protection."""


class TellVerdicts(Value, frozen=True, tag=60):
    """Replica to owner: reports which of the owner's clients the replica could take over.

    A copy for which no verdict was reported counts as protection.
    """

    number: U64
    """Identifies this message in `AcknowledgeVerdicts`."""
    verdicts: Annotated[tuple[EligibilityVerdict, ...], ListLength]
    has_new_capabilities: bool = False
    """True if the replica's capabilities changed, so that the owner may send refused and dropped copies
    again."""


class AcknowledgeVerdicts(Value, frozen=True, tag=61):
    """Owner to replica: the `TellVerdicts` message with this number was applied."""

    number: U64


class RequestRecords(Value, frozen=True, tag=11):
    """A restarted gateway asks another gateway for the records of the clients that it owned."""

    shard: Shard = 0
    """The first shard to return: 0, or `following` of the previous response."""


class ReturnRecords(Value, frozen=True, tag=12):
    """Response to `RequestRecords`: records that the requester owns, or owned before a takeover."""

    records: Annotated[tuple[ClientRecord, ...], ListLength]
    last: bool
    """True in the last message of the response."""
    following: Annotated[int, Meta(ge=0, le=SHARD_COUNT)] = 0
    """The shard at which the next request continues. 256 if none is left, 0 if the message is unsolicited."""


class ReleaseRecords(Value, frozen=True, tag=13):
    """Owner to replica: the owner does not serve these clients, as after a restart. Take them over."""

    versions: Annotated[tuple[RecordVersion, ...], ListLength]


class AuditShards(Value, frozen=True, tag=20):
    """Owner to replica: the expected fingerprints of shards. A mismatch is answered with
    `ShardDifference`."""

    salt: Salt
    shards: Shards
    fingerprints: Annotated[bytes, Meta(max_length=8 * SHARD_COUNT)]
    """8 bytes per shard: the `audit.fingerprint` of the copies that the replica should have."""


class ShardDifference(Value, frozen=True, tag=21):
    """Replica to owner: the shards whose fingerprints differ, and IBLT cells of all records in them."""

    salt: Salt
    shards: Shards
    first: CellIndex
    cells: bytes
    """Encoded `iblt.Cells`, starting at the index `first`."""


class AskCells(Value, frozen=True, tag=22):
    """Owner to replica: requests more IBLT cells, because those received do not decode the difference."""

    salt: Salt
    shards: Shards
    first: CellIndex
    count: CellIndex


class AskVersions(Value, frozen=True, tag=23):
    """Owner to replica: asks which records belong to symbols that only the replica has."""

    salt: Salt
    shards: Shards
    symbols: Annotated[tuple[U64, ...], Meta(max_length=SYMBOLS_A_MESSAGE_MAX)]


class TellVersions(Value, frozen=True, tag=24):
    """Response to `AskVersions`."""

    versions: Annotated[tuple[RecordVersion, ...], Meta(max_length=SYMBOLS_A_MESSAGE_MAX)]
