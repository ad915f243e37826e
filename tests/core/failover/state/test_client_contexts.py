"""One heap for all that clients wait for."""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Deadlines, Due
from gossipsa.identifiers import ClientId

ONE, OTHER = ClientContext(ClientId(b"one")), ClientContext(ClientId(b"other"))


def test_deadlines_come_by_their_time_whatever_their_name():
    deadlines, done = Deadlines(), []
    for due in Due:
        deadlines.on(due, lambda context, _, due=due: done.append((due, context)))
    deadlines.set(Due.STATE, ONE, 30)
    deadlines.set(Due.CONTEST, ONE, 5)
    deadlines.set(Due.CONTEST, ONE, 20)
    deadlines.set(Due.UNTAKEN, OTHER, 10)
    deadlines.tick(now_ns=20)
    assert done == [(Due.UNTAKEN, OTHER), (Due.CONTEST, ONE)]
    assert deadlines.next_deadline_ns() == 30


def test_what_is_done_first_cancels_what_was_due_with_it():
    deadlines, done = Deadlines(), []
    deadlines.on(Due.CONTEST, lambda context, _: deadlines.cancel(Due.STATE, context))
    deadlines.on(Due.STATE, lambda context, _: done.append(context))
    deadlines.set(Due.CONTEST, ONE, 1)
    deadlines.set(Due.STATE, ONE, 1)
    deadlines.set(Due.STATE, OTHER, 1)
    deadlines.tick(now_ns=1)
    assert done == [OTHER]


def test_very_many_take_several_turns():
    deadlines, done = Deadlines(), []
    deadlines.on(Due.STATE, lambda context, _: done.append(context))
    for number in range(1_000):
        deadlines.set(Due.STATE, ClientContext(ClientId(number.to_bytes(16))), 1)
    deadlines.tick(now_ns=1)
    assert 0 < len(done) < 100
    assert deadlines.next_deadline_ns() == 1
