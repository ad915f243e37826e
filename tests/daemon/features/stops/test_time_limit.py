"""How long a stop waits for a slow new owner, and what it does when it gives up."""

from types import SimpleNamespace

import pytest
import trio
from msgspec.structs import replace

from gossipsa.core.inspection.driver_facts import DriverFacts
from gossipsa.core.model.inputs import IkeDaemonStarted
from gossipsa.daemon.features.stops.drain_progress import STOP_LIMIT_MAX_S
from gossipsa.daemon.features.stops.stop_drain import StopDrain
from tests.daemon.doctor.test_mesh_checks import STATUS

pytestmark = pytest.mark.virtual_time


async def stop(nursery, unconfirmed, *, limit_s=STOP_LIMIT_MAX_S):
    """`unconfirmed` maps the time to the number of clients that the new owner has yet to import."""
    found = SimpleNamespace(reports=[], silenced_s=0)

    def status():
        left = max(0, int(unconfirmed(trio.current_time())))
        return replace(STATUS, settled=True, roles={}, addresses=(), unconfirmed=left)

    async def nothing_left(_):
        return SimpleNamespace(left={})

    async def silence(duration_s):
        found.silenced_s = duration_s

    inspection = SimpleNamespace(
        name="a",
        move_targets=lambda: {"b"},
        live_peers=list,
        driver=DriverFacts(),
        watch_final_release=lambda: lambda: True,
    )
    found.drain = drain = StopDrain(
        inspection,
        status=status,
        rehearse=nothing_left,
        limit_s=lambda: limit_s,
        tell=nothing_left,
        waiting_effects=int,
        silence_departed=silence,
        report=found.reports.append,
    )
    drain.follow(IkeDaemonStarted(resumed=False))
    nursery.start_soon(drain.run)
    while not (progress := drain.request(restarting=False)).done:  # noqa: ASYNC110 - the hook polls too
        await trio.sleep(0.5)
    found.left = progress.clients
    return found


async def test_drain_goes_on_while_clients_move(nursery, autojump_clock):
    found = await stop(nursery, lambda now_s: 3_000 - 20 * now_s)
    assert (found.left, found.reports) == (0, [])


@pytest.mark.parametrize("limit_s", [30, 100, STOP_LIMIT_MAX_S])
async def test_progress_does_not_extend_the_limit(nursery, autojump_clock, limit_s):
    found = await stop(nursery, lambda now_s: 9_000 - 20 * now_s, limit_s=limit_s)
    assert limit_s <= trio.current_time() < limit_s + 2
    (report,) = found.reports
    assert (report.event, report.count) == ("stop-incomplete", found.left)
    assert f"time limit of {limit_s} s" in report.detail


async def test_charon_is_silenced_after_a_stalled_drain_until_it_has_restarted(nursery, autojump_clock):
    found = await stop(nursery, lambda _: 3_000)
    assert trio.current_time() < 30
    assert found.silenced_s
    found.drain.follow(IkeDaemonStarted(resumed=False))
    await trio.sleep(0.1)
    assert not found.silenced_s
