"""What gateways have yet to drop."""

from gossipsa.core.model.replication_messages import DropRecords, RecordVersion, ReleaseRecords
from gossipsa.core.replication.drops import Drops
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayName

HOLDER = GatewayName("holder")
_SECOND_NS = 1_000_000_000


def version(sequence: int) -> RecordVersion:
    return RecordVersion(client=ClientId(bytes(16)), epoch=Epoch(1, BootId(bytes(16))), sequence=sequence)


def test_word_that_an_old_version_was_dropped_does_not_stand_for_a_newer_one() -> None:
    """Found by the simulator: the holder got the newer one in between, and kept it for ever."""
    drops = Drops(repeat_ns=1)
    drops.add(HOLDER, version(15))
    assert drops.take_due({HOLDER}, now_ns=0) == [(HOLDER, DropRecords(versions=(version(15),)))]
    drops.add(HOLDER, version(17))
    drops.acknowledged(HOLDER, (version(15),), now_ns=1)
    assert drops.take_due({HOLDER}, now_ns=2) == [(HOLDER, DropRecords(versions=(version(17),)))]
    drops.acknowledged(HOLDER, (version(17),), now_ns=3)
    assert drops.take_due({HOLDER}, now_ns=4) == []


def test_gateway_that_is_back_is_told_at_once() -> None:
    drops = Drops(repeat_ns=1_000)
    drops.add(HOLDER, version(3))
    assert drops.take_due(set(), now_ns=0) == []
    assert drops.take_due({HOLDER}, now_ns=1) == [(HOLDER, DropRecords(versions=(version(3),)))]
    assert drops.take_due({HOLDER}, now_ns=2) == []


def test_drops_that_come_one_by_one_are_told_at_once_and_not_all_again_for_each() -> None:
    """Found by draining a gateway: with a second between word and answer, each was told hundreds of times."""
    drops = Drops(repeat_ns=10 * _SECOND_NS)
    many, told = 200, 0
    for number in range(many):
        new = RecordVersion(client=ClientId(number.to_bytes(16, "big")), epoch=version(1).epoch, sequence=1)
        drops.add(HOLDER, new)
        ((_, message),) = drops.take_due({HOLDER}, now_ns=number * _SECOND_NS // many)
        assert new in message.versions
        told += len(message.versions)
    assert told == many


def test_release_of_a_client_that_nobody_takes_is_repeated_for_a_minute() -> None:
    drops, released = Drops(repeat_ns=_SECOND_NS), {version(1).client: 0}
    drops.add(HOLDER, version(1))
    told = {
        second: drops.take_due({HOLDER}, released=released, now_ns=second * _SECOND_NS)
        for second in range(100)
    }
    release = [(HOLDER, ReleaseRecords(versions=(version(1),)))]
    assert {second: due for second, due in told.items() if due} == dict.fromkeys(range(10, 61, 5), release)
    assert drops.next_deadline_ns() is None
