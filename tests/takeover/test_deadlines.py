"""One heap for all that clients wait for."""

from gossipsa.identifiers import ClientId
from gossipsa.takeover.deadlines import Deadlines, Due

ONE, OTHER = ClientId(b"one"), ClientId(b"other")


def test_deadlines_come_by_their_time_whatever_their_name():
    deadlines, done = Deadlines(), []
    for due in Due:
        deadlines.on(due, lambda client, _, due=due: done.append((due, client)))
    deadlines.set(Due.TAKEOVER, ONE, 30)
    deadlines.set(Due.CONTEST, ONE, 5)
    deadlines.set(Due.CONTEST, ONE, 20)
    deadlines.set(Due.UNTAKEN, OTHER, 10)
    deadlines.tick(now_ns=20)
    assert done == [(Due.UNTAKEN, OTHER), (Due.CONTEST, ONE)]
    assert deadlines.next_deadline_ns() == 30


def test_what_is_done_first_cancels_what_was_due_with_it():
    deadlines, done = Deadlines(), []
    deadlines.on(Due.CONTEST, lambda client, _: deadlines.cancel(Due.HANDOVER, client))
    deadlines.on(Due.HANDOVER, lambda client, _: done.append(client))
    deadlines.set(Due.CONTEST, ONE, 1)
    deadlines.set(Due.HANDOVER, ONE, 1)
    deadlines.set(Due.HANDOVER, OTHER, 1)
    deadlines.tick(now_ns=1)
    assert done == [OTHER]


def test_very_many_take_several_turns():
    deadlines, done = Deadlines(), []
    deadlines.on(Due.TAKEOVER, lambda client, _: done.append(client))
    for number in range(1_000):
        deadlines.set(Due.TAKEOVER, ClientId(number.to_bytes(16)), 1)
    deadlines.tick(now_ns=1)
    assert 0 < len(done) < 100
    assert deadlines.next_deadline_ns() == 1
