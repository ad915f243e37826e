"""What has survived is not looked at again, but now and then if it is not very much."""

import gc
from collections.abc import Iterator

import pytest
import trio
from trio.testing import MockClock

from gossipsa.daemon.process import collector
from gossipsa.identifiers import Secret


class Loop:
    """A cycle, and whether it is still there."""

    alive = 0

    def __init__(self) -> None:
        self.itself = self
        Loop.alive += 1

    def __del__(self) -> None:
        Loop.alive -= 1


@pytest.fixture(autouse=True)
def _as_before() -> Iterator[None]:
    thresholds = gc.get_threshold()
    yield
    gc.set_threshold(*thresholds)
    gc.callbacks.remove(collector._freeze)
    gc.unfreeze()
    gc.collect()


def test_survivors_are_looked_at_once() -> None:
    secrets = [Secret(bytes(32)) for _ in range(1_000)]
    collector.freeze_survivors()
    gc.collect()
    assert gc.get_freeze_count() > len(secrets)
    assert not any(isinstance(each, Secret) for each in gc.get_objects())


def test_survivors_are_freed_when_nobody_refers_to_them() -> None:
    secrets = [Secret(bytes(32)) for _ in range(1_000)]
    collector.freeze_survivors()
    gc.collect()
    before = gc.get_freeze_count()
    secrets.clear()
    assert gc.get_freeze_count() <= before - 1_000


def test_young_cycles_are_still_found() -> None:
    collector.freeze_survivors()
    gc.collect()
    loop = Loop()
    del loop
    gc.collect()
    assert not Loop.alive


@pytest.mark.parametrize(
    ("is_very_much", "is_busy", "left"), [(False, False, 0), (True, False, 1), (False, True, 1)]
)
async def test_cycles_that_come_loose_late_are_found_when_that_holds_nobody_up(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock, is_very_much: bool, is_busy: bool, left: int
) -> None:
    monkeypatch.setattr(collector, "THAWED_OBJECTS_MAX", 0 if is_very_much else 10 * len(gc.get_objects()))
    loop = Loop()
    collector.freeze_survivors()
    gc.collect()
    del loop
    gc.collect()
    assert Loop.alive
    with trio.move_on_after(collector.THAW_INTERVAL_S + 1):
        await collector.thaw_now_and_then(lambda: is_busy)
    assert Loop.alive == left
