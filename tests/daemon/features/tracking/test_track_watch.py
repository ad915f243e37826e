"""An operator's command as a check. `test_three_gateways` has a whole daemon that reloads its checks."""

import pytest
import trio

from gossipsa.daemon.features.tracking.settings import TrackSettings
from gossipsa.daemon.features.tracking.track_watch import TrackWatch


@pytest.mark.parametrize(
    ("command", "timeout_s", "problem"),
    [
        (("/bin/true", "; false"), 10.0, ""),
        (("/bin/sh", "-c", "echo no uplink >&2; exit 3"), 10.0, "exit status 3: no uplink"),
        (("/bin/sleep", "60"), 0.05, "timed out after 0.05 s"),
        (("/no/such/program",), 10.0, "No such file or directory"),
    ],
)
async def test_a_command_is_run(command, timeout_s, problem, nursery: trio.Nursery) -> None:
    settings = TrackSettings(command=command, interval_s=10.0, timeout_s=timeout_s)
    send, receive = trio.open_memory_channel(9)
    await nursery.start(TrackWatch(lambda: settings, reloaded=trio.sleep_forever, tell=send.send).run)
    (first,) = receive.receive_nowait().results
    assert (first.name, first.problem) == (f"command {command[0]}", "has no result yet")
    assert (first.down_delay_ns, first.up_delay_ns) == (20_400_000_000, 25_000_000_000)
    (second,) = (await receive.receive()).results
    assert second.problem == problem


async def test_without_checks_the_core_is_told_nothing(nursery: trio.Nursery) -> None:
    send, receive = trio.open_memory_channel(9)
    await nursery.start(TrackWatch(TrackSettings, reloaded=trio.sleep_forever, tell=send.send).run)
    with pytest.raises(trio.WouldBlock):
        receive.receive_nowait()
