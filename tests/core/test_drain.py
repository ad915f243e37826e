"""A gateway is emptied as long as there is a reason, whoever has it."""

from gossipsa.core.drain import Drain, DrainReason

ABSENCE_NS = 10


def test_an_ike_daemon_that_stays_away_is_a_reason_until_it_is_back() -> None:
    drain = Drain(absence_ns=ABSENCE_NS)
    drain.ike_daemon_stopped(now_ns=5)
    drain.tick(now_ns=14)
    assert list(drain.reasons) == []
    assert drain.next_deadline_ns() == 15
    drain.tick(now_ns=15)
    assert list(drain.reasons) == [DrainReason.IKE_DAEMON_MISSING]
    assert drain.next_deadline_ns() is None
    drain.ike_daemon_started()
    assert list(drain.reasons) == []


def test_an_ike_daemon_that_is_back_in_time_is_none() -> None:
    drain = Drain(absence_ns=ABSENCE_NS)
    drain.ike_daemon_stopped(now_ns=5)
    drain.ike_daemon_started()
    drain.tick(now_ns=100)
    assert list(drain.reasons) == []


def test_an_ike_daemon_may_be_given_any_time() -> None:
    drain = Drain(absence_ns=0)
    drain.ike_daemon_stopped(now_ns=5)
    drain.tick(now_ns=2**62)
    assert list(drain.reasons) == []


def test_the_operators_reason_outlasts_the_return_of_the_ike_daemon() -> None:
    drain = Drain(absence_ns=ABSENCE_NS)
    drain.ike_daemon_stopped(now_ns=0)
    drain.tick(now_ns=ABSENCE_NS)
    drain.drain(draining=True)
    drain.ike_daemon_started()
    assert list(drain.reasons) == [DrainReason.OPERATOR]
    drain.drain(draining=False)
    assert list(drain.reasons) == []
