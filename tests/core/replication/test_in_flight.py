"""What is sent again to a gateway, and when."""

from collections import deque

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.replication.in_flight import InFlight
from gossipsa.identifiers import ClientId

MS = 1_000_000
INTERVAL_NS = 500 * MS
CLIENTS = [ClientId(number.to_bytes(16, "big")) for number in range(1_000)]


@given(delay_ms=st.integers(0, 3_000), each_ms=st.integers(1, 10))
def test_slow_gateway_is_not_buried_under_repetitions(delay_ms, each_ms):
    """It reads its stream in order. Only until its first answers it is taken for one that hears nothing."""
    window, under_way = 128, InFlight(resend_interval_ns=INTERVAL_NS)
    waiting, stream, sendings, now_ns, free_ns = deque(CLIENTS), deque(), 0, 0, 0
    while waiting or under_way:
        while stream and stream[0][0] <= now_ns:
            under_way.acknowledged(stream.popleft()[1], now_ns=now_ns)
        due = under_way.lost(now_ns=now_ns)
        due += [waiting.popleft() for _ in range(min(len(waiting), window - len(under_way)))]
        for client in due:
            under_way.sent(client, now_ns=now_ns)
            free_ns = max(free_ns, now_ns) + each_ms * MS
            stream.append((free_ns + delay_ms * MS, client))
        sendings += len(due)
        now_ns += 50 * MS
    assert sendings <= len(CLIENTS) + 4 * window


def repeated_at_ms(clients):
    under_way, times_ms = InFlight(resend_interval_ns=INTERVAL_NS), []
    for client in clients:
        under_way.sent(client, now_ns=0)
    for _ in range(6):
        now_ns = under_way.next_deadline_ns()
        assert under_way.lost(now_ns=now_ns - 1) == []
        assert under_way.lost(now_ns=now_ns) == clients
        for client in clients:
            under_way.sent(client, now_ns=now_ns)
        times_ms.append(now_ns // MS)
    return times_ms


def test_many_are_repeated_ever_more_rarely_up_to_a_bound_and_few_at_a_steady_pace():
    assert repeated_at_ms(CLIENTS) == [500, 1_500, 3_500, 7_500, 11_500, 15_500]
    assert repeated_at_ms(CLIENTS[:2]) == [500, 1_000, 1_500, 2_000, 2_500, 3_000]


def probing():
    under_way = InFlight(resend_interval_ns=INTERVAL_NS, probes=True)
    for client in CLIENTS:
        under_way.sent(client, now_ns=0)
    return under_way


def repeat(under_way):
    now_ns = under_way.next_deadline_ns()
    lost = under_way.lost(now_ns=now_ns)
    for client in lost:
        under_way.sent(client, now_ns=now_ns)
    return lost


def test_silent_gateway_gets_one_probe_at_a_time_and_in_the_end_everything():
    under_way = probing()
    assert [repeat(under_way) for _ in range(4)] == [CLIENTS[-1:]] * 3 + [CLIENTS]


def test_acknowledged_probe_shows_that_the_others_were_lost():
    under_way = probing()
    (probe,) = repeat(under_way)
    under_way.acknowledged(probe, now_ns=510 * MS)
    assert under_way.lost(now_ns=510 * MS) == CLIENTS[:-1]
