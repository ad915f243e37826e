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
    window, in_flight = 128, InFlight(resend_interval_ns=INTERVAL_NS)
    waiting, stream, sendings, now_ns, free_ns = deque(CLIENTS), deque(), 0, 0, 0
    while waiting or in_flight:
        while stream and stream[0][0] <= now_ns:
            in_flight.acknowledged(stream.popleft()[1], now_ns=now_ns)
        due = in_flight.lost(now_ns=now_ns)
        due += [waiting.popleft() for _ in range(min(len(waiting), window - len(in_flight)))]
        for client in due:
            in_flight.sent(client, now_ns=now_ns)
            free_ns = max(free_ns, now_ns) + each_ms * MS
            stream.append((free_ns + delay_ms * MS, client))
        sendings += len(due)
        now_ns += 50 * MS
    assert sendings <= len(CLIENTS) + 4 * window


def repeated_at_ms(clients):
    in_flight, times_ms = InFlight(resend_interval_ns=INTERVAL_NS), []
    for client in clients:
        in_flight.sent(client, now_ns=0)
    for _ in range(6):
        now_ns = in_flight.next_deadline_ns()
        assert in_flight.lost(now_ns=now_ns - 1) == []
        assert in_flight.lost(now_ns=now_ns) == clients
        for client in clients:
            in_flight.sent(client, now_ns=now_ns)
        times_ms.append(now_ns // MS)
    return times_ms


def test_many_are_repeated_ever_more_rarely_up_to_a_bound_and_few_at_a_steady_pace():
    assert repeated_at_ms(CLIENTS) == [500, 1_500, 3_500, 7_500, 11_500, 15_500]
    assert repeated_at_ms(CLIENTS[:2]) == [500, 1_000, 1_500, 2_000, 2_500, 3_000]


def probing():
    in_flight = InFlight(resend_interval_ns=INTERVAL_NS, probes=True)
    for client in CLIENTS:
        in_flight.sent(client, now_ns=0)
    return in_flight


def repeat(in_flight):
    now_ns = in_flight.next_deadline_ns()
    lost = in_flight.lost(now_ns=now_ns)
    for client in lost:
        in_flight.sent(client, now_ns=now_ns)
    return lost


def test_silent_gateway_gets_one_probe_at_a_time_and_in_the_end_everything():
    in_flight = probing()
    assert [repeat(in_flight) for _ in range(4)] == [CLIENTS[-1:]] * 3 + [CLIENTS]


def test_acknowledged_probe_shows_that_the_others_were_lost():
    in_flight = probing()
    (probe,) = repeat(in_flight)
    in_flight.acknowledged(probe, now_ns=510 * MS)
    assert in_flight.lost(now_ns=510 * MS) == CLIENTS[:-1]
