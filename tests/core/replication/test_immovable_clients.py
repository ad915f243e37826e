"""What is told of clients that cannot be moved, and when it is news."""

from __future__ import annotations

from gossipsa.core.model.obstacles import Obstacle
from gossipsa.core.replication.immovable_clients import ImmovableClients
from gossipsa.identifiers import ClientId

ONE, TWO = ClientId(b"1" * 16), ClientId(b"2" * 16)


def test_changes_are_told_once_and_what_is_undone_is_none():
    clients = ImmovableClients()
    clients.note(ONE, None)
    assert not clients.has_news
    clients.note(ONE, Obstacle.NO_CHILD)
    clients.note(TWO, Obstacle.PPK)
    clients.note(TWO, None)
    assert clients.take_news() == ({Obstacle.NO_CHILD: [ONE]}, [])
    clients.note(ONE, Obstacle.TOO_LONG)
    assert clients.counts == {Obstacle.TOO_LONG: 1}
    assert not clients.has_news, "it could not be moved before either"
    clients.note(ONE, None)
    assert clients.take_news() == ({}, [ONE])
    assert not clients.counts


def test_who_leaves_is_no_news():
    clients = ImmovableClients()
    clients.note(ONE, Obstacle.PPK)
    clients.forget(ONE)
    assert not clients.has_news
    assert len(clients) == 0
