"""What is told of clients that cannot be moved, and when it is news."""

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.replication.unprotected_clients import UnprotectedClients
from gossipsa.identifiers import ClientId

ONE, TWO = ClientId(b"1" * 16), ClientId(b"2" * 16)


def test_changes_are_told_once_and_what_is_undone_is_none():
    clients = UnprotectedClients()
    clients.note(ONE, None)
    assert not clients.has_news
    clients.note(ONE, IneligibleReason.NO_CHILD)
    clients.note(TWO, IneligibleReason.PPK)
    clients.note(TWO, None)
    assert clients.take_news() == ({IneligibleReason.NO_CHILD: [ONE]}, [])
    clients.note(ONE, IneligibleReason.TOO_LONG)
    assert clients.counts == {IneligibleReason.TOO_LONG: 1}
    assert not clients.has_news, "it could not be moved before either"
    clients.note(ONE, None)
    assert clients.take_news() == ({}, [ONE])
    assert not clients.counts


def test_who_leaves_is_no_news():
    clients = UnprotectedClients()
    clients.note(ONE, IneligibleReason.PPK)
    clients.forget(ONE)
    assert not clients.has_news
    assert len(clients) == 0
