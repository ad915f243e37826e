from collections.abc import Sequence

from gossipsa.core.model.inputs import DatagramReceived
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.transport.unread_datagrams import WORTH_READING_NS, UnreadDatagrams
from gossipsa.identifiers import Endpoint
from tests.daemon.loopback import HERE


class Clock:
    """Stands still until a test moves it."""

    def __init__(self) -> None:
        self.now_ns = 0

    def __call__(self) -> int:
        return self.now_ns


def _put(unread: UnreadDatagrams, numbers: Sequence[int]) -> None:
    for number in numbers:
        unread.put(DatagramReceived(source=Endpoint(HERE, 1), data=bytes([number])))


def _take(unread: UnreadDatagrams) -> int | None:
    datagram = unread.take()
    return None if datagram is None else datagram.data[0]


def test_newest_datagram_is_taken_first() -> None:
    unread = UnreadDatagrams(counts=Counts(), clock_ns=Clock())
    _put(unread, [1, 2, 3])
    assert [_take(unread) for _ in range(4)] == [3, 2, 1, None]


def test_datagrams_that_waited_too_long_are_dropped() -> None:
    clock, counts = Clock(), Counts()
    unread = UnreadDatagrams(counts=counts, clock_ns=clock)
    _put(unread, [1, 2])
    clock.now_ns = WORTH_READING_NS + 1
    _put(unread, [3])
    assert [_take(unread) for _ in range(3)] == [3, None, None]
    assert counts[Count.DATAGRAMS_STALE] == 2


def test_oldest_datagram_makes_room_for_one_too_many() -> None:
    counts = Counts()
    unread = UnreadDatagrams(counts=counts, clock_ns=Clock())
    _put(unread, [1, 2])
    _put(unread, [3] * 4095)
    assert counts[Count.DATAGRAMS_UNREAD] == 1
    assert [_take(unread) for _ in range(4097)][-3:] == [3, 2, None]


def test_reader_slower_than_what_arrives_stays_near_the_present() -> None:
    """Reading in the order of arrival it would fall behind for ever, and answer nobody in time."""
    clock = Clock()
    unread = UnreadDatagrams(counts=Counts(), clock_ns=clock)
    for number in range(200):
        clock.now_ns += WORTH_READING_NS // 10
        _put(unread, [number] * 3)
        assert _take(unread) == number
