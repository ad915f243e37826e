"""What the ESP counters say about the clients' traffic."""

import socket

import pytest

from gossipsa.daemon.features.drills.replies import ReplyWatch, count_icmp_errors

BOTH_WAYS = {1: (5, 5), 2: (5, 5)}
NO_REPLIES = {1: (5, 0), 2: (5, 0)}


class Gateway:
    def __init__(self):
        self.now_s = self.errors = 0
        self.watch = ReplyWatch(lambda: self.errors)

    def run(self, traffic, seconds, *, errors=0):
        """Return the times at which a drill is called for. `traffic` has each client's packets per second."""
        began_s, drills = self.now_s, []
        for _ in range(seconds):
            self.now_s += 1
            self.errors += errors
            self.watch.note([(spi, *packets) for spi, packets in traffic.items()], self.now_s)
            drills += [self.now_s - began_s] if self.watch.take_suspicion() else []
        return drills

    def unanswered(self, *, only_certain=True):
        return self.watch.unanswered(self.now_s, only_certain=only_certain)


@pytest.mark.parametrize("before_s", range(20, 24))
@pytest.mark.parametrize(
    ("traffic", "errors", "certain", "uncertain"),
    [
        pytest.param(NO_REPLIES, 0, 2, 2, id="dropped"),
        pytest.param({1: (5, 1), 2: (5, 1)}, 2, 0, 2, id="rejected"),
        pytest.param({}, 0, 0, 0, id="not-arriving"),
        pytest.param({1: (0, 3)}, 0, 0, 0, id="only-the-servers-send"),
        pytest.param({1: (5, 0), 2: (5, 5)}, 0, 0, 0, id="one-talks-to-the-gateway"),
    ],
)
def test_an_outage_calls_for_one_drill_at_once(before_s, traffic, errors, certain, uncertain):
    gateway = Gateway()
    assert not gateway.run(BOTH_WAYS, before_s)
    (after_s,) = gateway.run(traffic, 120, errors=errors)
    assert after_s <= 8
    assert (gateway.unanswered(), gateway.unanswered(only_certain=False)) == (certain, uncertain)
    assert not gateway.run(BOTH_WAYS, 8)
    assert not gateway.unanswered(only_certain=False)
    assert gateway.watch.has_replies(gateway.now_s)


def test_an_outage_of_one_address_family_calls_for_a_drill():
    gateway = Gateway()
    gateway.run({**BOTH_WAYS, 3: (5, 5)}, 20)
    assert len(gateway.run({3: (5, 5)}, 60)) == 1


def test_a_minority_without_replies_is_normal():
    assert not Gateway().run({**BOTH_WAYS, 3: (50, 0)}, 600, errors=1)


def test_a_client_that_never_gets_replies_is_no_alarm_and_rarely_a_drill():
    gateway = Gateway()
    assert len(gateway.run({1: (5, 0)}, 590)) == 2
    assert not gateway.unanswered()


def test_clients_that_have_moved_here_are_expected_to_get_replies():
    gateway = Gateway()
    gateway.watch.note_arrival()
    gateway.run(NO_REPLIES, 60)
    assert gateway.unanswered() == 2


def test_the_count_ends_when_the_last_client_has_left():
    gateway = Gateway()
    gateway.run(BOTH_WAYS, 10)
    gateway.run(NO_REPLIES, 10)
    assert not gateway.watch.unanswered(gateway.now_s + 20, only_certain=False)


def test_this_hosts_icmp_errors_are_counted():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as closed:
            closed.bind(("127.0.0.1", 0))
            address = closed.getsockname()
        before = count_icmp_errors()
        sender.sendto(b"", address)
    assert count_icmp_errors() > before
