import trio

from gossipsa.agent.waking_clock import WakingTimer, waking_ns


def test_who_waits_is_woken_at_the_time_and_not_before() -> None:
    async def wait() -> None:
        timer = WakingTimer()
        for wait_ns in (20_000_000, -1, 10_000_000):
            deadline_ns = waking_ns() + wait_ns
            with trio.fail_after(10):
                await timer.wait_until(deadline_ns)
            assert waking_ns() >= deadline_ns
        timer.close()

    trio.run(wait)
