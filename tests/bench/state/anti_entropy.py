"""What it costs to find some differing records among many."""

import os
from ipaddress import IPv4Address

from gossipsa.core.model.replication_messages import (
    AcknowledgeRecords,
    AskCells,
    AskVersions,
    AuditShards,
    PutRecords,
    RecordVersion,
    ShardDifference,
)
from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.replication.audit import Audited, Auditor
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch, GatewayInstance, GatewayName
from gossipsa.wire.codec import encode
from gossipsa.wire.sessions import OVERHEAD_BYTES
from tests.bench.state.clients import make_client
from tests.bench.state.figures import AntiEntropy
from tests.core.unobserved import UNOBSERVED

_S = 1_000_000_000
_OWNER = GatewayInstance(GatewayName("owner"), BootId(b"o" * 16))
_REPLICA = GatewayInstance(GatewayName("replica"), BootId(b"r" * 16))
_GATEWAY = Endpoint(IPv4Address("10.0.0.1"), 4500)


def measure_anti_entropy(*, records: int, differences: int) -> AntiEntropy:
    """The replica lost some records that it had acknowledged. One comparison of everything."""
    settings = ReplicationSettings(unacknowledged_records_max=65_536)
    owner = Replicator(me=_OWNER, settings=settings, ledger=LaneLedger(UNOBSERVED))
    store = RecordStore(LaneLedger(UNOBSERVED), UNOBSERVED)
    owner.place(((_REPLICA,),) * SHARD_COUNT, alive=[_REPLICA])
    clients = []
    for index in range(records):
        client, state = make_client(index, gateway=_GATEWAY, draw=os.urandom)
        owner.create(client, state)
        clients.append(client)
    _replicate(owner, store)
    step = records // differences
    for client in clients[: step * differences : step]:
        store.drop(client, Epoch(1, _OWNER.boot))
    return _compare(owner, store, records=records, lost=clients[: step * differences : step])


def _compare(owner: Replicator, store: RecordStore, *, records: int, lost: list[ClientId]) -> AntiEntropy:
    auditor = Auditor(replicator=owner, interval_ns=3_600 * _S, entropy=os.urandom)
    audited = Audited(store)
    auditor.compare_all(_REPLICA)
    now_ns = 100 * _S
    questions: list[AuditShards | AskCells | AskVersions] = []
    # The first ones do not wait for answers.
    while asked := auditor.tick(now_ns=now_ns):
        now_ns += _S // 10
        questions += [question for _, question in asked]
    round_trips = count = sealed_bytes = 0
    while questions:
        round_trips += 1
        count += len(questions)
        further = []
        for question in questions:
            answers = _answers(audited, question)
            sealed_bytes += sum(OVERHEAD_BYTES + len(encode(message)) for message in (question, *answers))
            for answer in answers:
                if isinstance(answer, ShardDifference):
                    further.append(auditor.hear_difference(_REPLICA, answer))
        questions = [question for question in further if question is not None]
    return AntiEntropy(
        records=records,
        differences=len(lost),
        found=auditor.take_differing(),
        questions=count,
        round_trips=round_trips,
        sealed_bytes=sealed_bytes,
    )


def _answers(audited: Audited, question: AuditShards | AskCells | AskVersions) -> list[object]:
    match question:
        case AuditShards():
            difference = audited.hear_audit(_OWNER.gateway, question)
            return [] if difference is None else [difference]
        case AskCells():
            return [audited.hear_ask_cells(_OWNER.gateway, question)]
        case AskVersions():
            return list(audited.hear_ask_versions(_OWNER.gateway, question))


def _replicate(owner: Replicator, store: RecordStore) -> None:
    for _, message in owner.flush(now_ns=_S):
        assert isinstance(message, PutRecords)
        versions = []
        for copy in message.copies:
            store.put(copy)
            record = copy.record
            versions.append(RecordVersion(client=record.client, epoch=record.epoch, sequence=record.sequence))
        owner.hear_acknowledgement(_REPLICA, AcknowledgeRecords(versions=tuple(versions)), now_ns=0)
