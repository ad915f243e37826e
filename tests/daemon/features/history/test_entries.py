"""Accounts of several gateways become one entry, and survive damage to their file."""

import pytest

from gossipsa.cli.common.outcomes import describe_failover
from gossipsa.daemon.features.history.entries import RESTARTED, Account, join
from gossipsa.daemon.features.history.ledger import ACCOUNTS_MAX, Ledger, decode, encode


def account(author, time=100.0, origin="a", settled=True, **fields):
    return Account(author=author, origin=origin, time=time, settled=settled, **fields)


@pytest.mark.parametrize(
    ("accounts", "counts"),
    [
        ([account("b", expected=5, moved=2), account("c", moved=2)], (4, 1, 0)),
        ([account("b", expected=5, moved=2, settled=False)], (2, 0, 3)),
        ([account("a", expected=5, target="b")], (0, 0, 5)),
        ([account("a", expected=5, stayed=1, target="b"), account("b", moved=4)], (4, 2, 0)),
        ([account("a", stayed=4)], (0, 4, 0)),
        ([account("a", stayed=4), account("b", expected=4, moved=1)], (1, 3, 0)),
    ],
)
def test_each_client_is_counted_once_as_moved_lost_or_unconfirmed(accounts, counts):
    (entry,) = join(accounts)
    assert (entry.moved, entry.lost, entry.unconfirmed) == counts


def test_old_owner_knows_the_cause_even_if_its_clock_is_ahead():
    (entry,) = join(
        [account("b", cause="handed over", planned=True), account("a", 103, cause="check failed")]
    )
    assert (entry.cause, entry.planned) == ("check failed", False)


def test_ledger_is_bounded_and_keeps_the_latest_version():
    ledger = Ledger()
    assert ledger.add(account("b", time, version=2, moved=1) for time in range(ACCOUNTS_MAX + 9))
    assert not ledger.add([account("b", 0), account("b", 100, version=1)])
    assert [each.moved for each in ledger.entries()] == [1] * ACCOUNTS_MAX


@pytest.mark.parametrize("damage", [b"\0\xff", b'{"author":"b","or', encode([account("b", 1e300)])])
def test_damaged_line_costs_no_other(damage):
    assert list(decode(damage + b"\n" + encode([account("b")]))) == [account("b")]


@pytest.mark.parametrize(
    ("accounts", "lost", "is_complete"),
    [
        ([account("b", instance="1", reported=9, expected=5, moved=5)], 4, True),
        ([account("b", instance="1", reported=9)], 9, True),
        ([account("b", instance="1", reported=4, expected=5, moved=3), account("c", moved=1)], 1, True),
        ([account("b", instance="1", reported=9, moved=5, settled=False)], 0, False),
        ([account("b", instance="1", reported=9, moved=5, returned=True)], 0, False),
        ([account("b", instance="1", reported=5, moved=5, returned=True)], 0, True),
        ([account("b", expected=5, moved=4)], 1, False),
        ([account("a", instance="1", cause=RESTARTED)], 0, False),
        ([account("b", instance="1", reported=9), account("a", 900, instance="1", cause=RESTARTED)], 9, True),
    ],
)
def test_lost_clients_follow_from_the_last_report_or_are_unknown(accounts, lost, is_complete):
    (entry,) = join(accounts)
    assert (entry.lost, entry.lost_is_complete) == (lost, is_complete)
    assert describe_failover(entry).split(", ")[-1 - bool(entry.unconfirmed)] == (
        f"{lost} lost" if is_complete else f"at least {lost} lost" if lost else "number lost unknown"
    )


def test_verdict_that_moved_and_lost_nothing_is_no_entry_even_from_the_previous_release():
    assert join([account("b", cause="stopped answering")]) == ()


def test_account_that_the_previous_release_relays_does_not_displace_the_whole_one():
    whole, relayed = account("b", instance="1", reported=9, moved=5), account("b", moved=5)
    for accounts in ([whole, relayed], [relayed, whole]):
        ledger = Ledger()
        ledger.add(accounts)
        assert list(ledger) == [whole]
