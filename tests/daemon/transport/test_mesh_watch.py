from functools import partial

import trio
from trio.testing import MockClock

from gossipsa.core.model.effects import Report
from gossipsa.daemon.transport.mesh_watch import watch_mesh


async def test_gateway_that_finds_nobody_says_so_once_and_when_it_is_over(autojump_clock: MockClock) -> None:
    reports: list[Report] = []
    others = 1
    async with trio.open_nursery() as nursery:

        async def watch() -> None:
            await watch_mesh(lambda: others, where="192.0.2.1:7946", report=reports.append)

        nursery.start_soon(watch)
        await trio.sleep(100)
        assert reports == []
        others = 0
        await trio.sleep(20)
        assert reports == []
        await trio.sleep(1000)
        assert [report.event for report in reports] == ["mesh-unreachable"]
        assert "192.0.2.1:7946" in reports[0].detail
        others = 1
        await trio.sleep(10)
        assert [report.event for report in reports] == ["mesh-unreachable", "mesh-reached"]
        nursery.cancel_scope.cancel()


async def test_gateway_without_seeds_may_be_alone_until_a_reload_adds_one(autojump_clock: MockClock) -> None:
    reports: list[Report] = []
    seeds = ""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(watch_mesh, lambda: 0, where=lambda: seeds, report=reports.append))
        await trio.sleep(100)
        seeds = "vpn2:7946 (not resolved)"
        assert reports == []
        await trio.sleep(40)
        assert [report.detail for report in reports] == [f"no other gateway answers; seeds: {seeds}"]
        nursery.cancel_scope.cancel()
