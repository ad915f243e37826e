"""A gateway is emptied as long as there is a reason, whoever has it."""

from __future__ import annotations

from gossipsa.core.drain import Drain, DrainReason

ABSENCE_NS = 10


def test_an_ike_daemon_that_stays_away_is_a_reason_until_it_is_back() -> None:
    emptying = Drain(absence_ns=ABSENCE_NS)
    emptying.ike_daemon_stopped(now_ns=5)
    emptying.tick(now_ns=14)
    assert list(emptying.reasons) == []
    assert emptying.next_deadline_ns() == 15
    emptying.tick(now_ns=15)
    assert list(emptying.reasons) == [DrainReason.IKE_DAEMON_MISSING]
    assert emptying.next_deadline_ns() is None
    emptying.ike_daemon_started()
    assert list(emptying.reasons) == []


def test_an_ike_daemon_that_is_back_in_time_is_none() -> None:
    emptying = Drain(absence_ns=ABSENCE_NS)
    emptying.ike_daemon_stopped(now_ns=5)
    emptying.ike_daemon_started()
    emptying.tick(now_ns=100)
    assert list(emptying.reasons) == []


def test_an_ike_daemon_may_be_given_any_time() -> None:
    emptying = Drain(absence_ns=0)
    emptying.ike_daemon_stopped(now_ns=5)
    emptying.tick(now_ns=2**62)
    assert list(emptying.reasons) == []


def test_the_operators_reason_outlasts_the_return_of_the_ike_daemon() -> None:
    emptying = Drain(absence_ns=ABSENCE_NS)
    emptying.ike_daemon_stopped(now_ns=0)
    emptying.tick(now_ns=ABSENCE_NS)
    emptying.drain(draining=True)
    emptying.ike_daemon_started()
    assert list(emptying.reasons) == [DrainReason.OPERATOR]
    emptying.drain(draining=False)
    assert list(emptying.reasons) == []
