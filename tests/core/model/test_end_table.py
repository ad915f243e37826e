"""The table of ended sessions keeps the strongest end, and has each change stored."""

from gossipsa.core.model.effects import RememberEnds
from gossipsa.core.model.end_table import EndTable
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.core.model.failover_messages import Ownership
from tests.core.failover.one_gateway import CLIENT, OTHER, record_of


def end_of(kind, counter=2, client=CLIENT):
    return SessionEnd(
        client, kind, None if kind is EndKind.ORDERED else Ownership.of(record_of(counter=counter))
    )


def test_stronger_end_replaces_a_weaker_one_and_never_the_reverse():
    table = EndTable()
    rising = [
        end_of(EndKind.DOUBTFUL, 9),
        end_of(EndKind.CLOSED),
        end_of(EndKind.TERMINATED),
        end_of(EndKind.CLOSED, 3),
        end_of(EndKind.ORDERED),
    ]
    for count, end in enumerate(rising, 1):
        assert table.add(end)
        assert not any(map(table.add, rising[:count]))
        assert [each for kind in EndKind for each in table.newest(kind)] == [end]


def test_closed_sessions_displace_no_order_and_the_file_stays_small(monkeypatch):
    monkeypatch.setattr("gossipsa.core.model.end_table.ENDS_MAX", 1)
    table, order = EndTable(), end_of(EndKind.ORDERED)
    table.restore((order,))
    for number in range(4):
        table.add(end := end_of(EndKind.CLOSED, client=bytes([number]) * 16))
        rewritten = RememberEnds(ends=(order, end), replaces=True)
        assert table.take_unsaved() == (rewritten if number == 2 else RememberEnds(ends=(end,)))


def test_retracted_end_leaves_the_file():
    table, stored, new = EndTable(), end_of(EndKind.CLOSED), end_of(EndKind.ORDERED, client=OTHER)
    table.add(new)
    table.restore((stored,))
    assert table.take_unsaved() == RememberEnds(ends=(new,))
    table.retract(stored)
    assert table.take_unsaved() == RememberEnds(ends=(new,), replaces=True)
    assert table.take_unsaved() is None
