import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from gossipsa.daemon.events.takeover_progress import ProgressWatch
from gossipsa.status import TakeoverProgress


async def test_progress_is_told_each_second_while_clients_come(
    autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    events = {"client-moved": 7}
    roles = {"queued": 90, "installing": 6, "redirecting": 4, "held": 2, "owner": 500}
    is_busy, told = True, []
    watch = ProgressWatch(is_busy=lambda: is_busy, roles=lambda: roles, events=events, report=told.append)
    nursery.start_soon(watch.run)
    await wait_all_tasks_blocked()
    watch.look()

    events["client-moved"] += 40
    await trio.sleep(1.1)
    assert watch.latest == TakeoverProgress(done=40, waiting=100, failed=2, a_second=40)
    events["client-moved"] += 60
    roles.update(queued=0, installing=0)
    await trio.sleep(1)
    assert watch.latest == TakeoverProgress(done=100, waiting=4, failed=2, a_second=60)
    assert [report.detail for report in told] == [
        "40 done, 100 waiting, 2 failed, 40 a second",
        "100 done, 4 waiting, 2 failed, 60 a second",
    ]
    # Rekeys follow, and are no part of it.
    watch.look()
    roles.update(redirecting=0)
    await trio.sleep(1)
    assert watch.latest is None
    is_busy = False
    await trio.sleep(1)
    assert watch.latest is None
    assert len(told) == 2
