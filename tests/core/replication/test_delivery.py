"""How many records are under way to one replica."""

import pytest

from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.replication.delivery import Delivery
from gossipsa.identifiers import ClientId

CLIENTS = [ClientId(number.to_bytes(16, "big")) for number in range(2_000)]


def test_few_records_wait_in_a_stream_before_claims_and_all_go_in_the_end():
    settings = ReplicationSettings()
    delivery = Delivery(settings)
    for client in CLIENTS:
        delivery.add(client)
    first = delivery.take_due(is_beside_claims=True, now_ns=0)
    assert first == CLIENTS[:128]
    assert delivery.take_due(is_beside_claims=True, now_ns=1) == []
    assert delivery.next_deadline_ns() == settings.resend_interval_ns
    for client in first[:32]:
        delivery.acknowledged(client, now_ns=2)
    assert delivery.take_due(is_beside_claims=True, now_ns=2) == CLIENTS[128:160]
    assert delivery.take_due(now_ns=3) == CLIENTS[160 : 32 + settings.unacknowledged_records_max]


def test_a_little_room_is_not_used_at_once_while_many_wait():
    delivery = Delivery(ReplicationSettings())
    for client in CLIENTS:
        delivery.add(client)
    sent = delivery.take_due(now_ns=0)
    frames = []
    for now_ns, client in enumerate(sent[:70], start=1):
        delivery.acknowledged(client, now_ns=now_ns)
        frames.append(len(delivery.take_due(now_ns=now_ns)))
    assert [size for size in frames if size] == [32, 32]
    assert len(delivery.take_due(now_ns=delivery.next_deadline_ns())) == 6


@pytest.mark.parametrize(
    ("whole", "frames"), [((), [256, 256]), ((0,), [32, 256, 256]), ((40,), [41, 256, 256])]
)
def test_many_more_amendments_than_records_fill_a_frame(whole, frames):
    delivery = Delivery(ReplicationSettings())
    delivery.add(CLIENTS[-1])
    assert delivery.take_due(now_ns=0)
    sizes = []
    for number, client in enumerate(CLIENTS[:600]):
        delivery.add(client, is_whole=number in whole)
        sizes.append(len(delivery.take_due(now_ns=1)))
    assert [size for size in sizes if size] == frames
    # The rest waits no longer than any record.
    assert delivery.next_deadline_ns() == 20_000_001
    assert len(delivery.take_due(now_ns=20_000_001)) == 600 - sum(frames)


def test_record_that_has_changed_while_it_was_lost_is_sent_once():
    settings = ReplicationSettings()
    delivery = Delivery(settings)
    delivery.add(CLIENTS[0])
    assert delivery.take_due(now_ns=0) == CLIENTS[:1]
    delivery.add(CLIENTS[0])
    assert delivery.take_due(now_ns=settings.resend_interval_ns) == CLIENTS[:1]
