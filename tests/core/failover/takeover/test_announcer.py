"""Who is told when that a client has another owner: what they have of it they drop then."""

from random import Random

from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.model.replication_messages import AcknowledgeRecords, PutRecords, RecordVersion
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.identifiers import BootId, ClientId, GatewayInstance, GatewayName
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

ME, KEEPER = (GatewayInstance(GatewayName(name), BootId(name.encode() * 16)) for name in "mk")
FORMER = GatewayName("former")
CLIENT = ClientId(bytes(16))
SECOND = 10**9


class NewOwner:
    """It has taken a client from FORMER, and KEEPER is to keep a copy."""

    def __init__(self) -> None:
        shared = make_shared(ME, peers=AllLive())
        self.outbox, self.replicator = shared.outbox, shared.replicator
        self.announcer = Announcer(shared)
        self.replicator.place(((KEEPER,),) * SHARD_COUNT, alive=(KEEPER,))
        owned = self.replicator.create(CLIENT, make_client_state(Random(1)))
        owned.former = (FORMER,)

    def told(self, now_ns: int) -> list[GatewayName]:
        self.outbox.messages.clear()
        self.announcer.flush(now_ns=now_ns)
        return [to for to, _ in self.outbox.messages]


def test_former_holder_hears_when_there_is_a_copy() -> None:
    owner = NewOwner()
    owner.announcer.tell_former(CLIENT)
    assert owner.told(SECOND) == []
    ((_, put),) = owner.replicator.flush(now_ns=SECOND)
    assert isinstance(put, PutRecords)
    record = put.copies[0].record
    version = RecordVersion(client=CLIENT, epoch=record.epoch, sequence=record.sequence)
    owner.replicator.hear_acknowledgement(KEEPER, AcknowledgeRecords(versions=(version,)), now_ns=SECOND)
    assert owner.told(SECOND + SECOND // 10) == [FORMER]


def test_former_holder_hears_after_a_while_even_if_there_is_no_copy() -> None:
    owner = NewOwner()
    owner.announcer.tell_former(CLIENT)
    assert owner.told(SECOND) == []
    assert owner.told(3 * SECOND) == []
    assert owner.told(5 * SECOND) == [FORMER]


def test_whoever_claims_the_client_hears_at_once() -> None:
    owner = NewOwner()
    owner.announcer.tell_former(CLIENT)
    owner.announcer.tell(FORMER, CLIENT)
    assert owner.told(SECOND) == [FORMER]


def test_further_client_without_copies_does_not_have_all_others_looked_at_again() -> None:
    """Of a thousand clients that come one after the other, each would look at all before it."""
    owner = NewOwner()
    owner.announcer.tell_former(CLIENT)
    assert owner.told(SECOND) == []
    due_ns = owner.announcer.next_deadline_ns()
    further = owner.replicator.create(ClientId(bytes(15) + b"2"), make_client_state(Random(2)))
    further.former = (FORMER,)
    owner.announcer.tell_former(further.record.client)
    assert due_ns is not None
    assert owner.announcer.next_deadline_ns() == due_ns > SECOND
