"""What survived a full collection is not looked at by the next one, if it is very much."""

from __future__ import annotations

import gc
import time
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from gossipsa.daemon import collector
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
def _as_before(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    thresholds = gc.get_threshold()
    monkeypatch.setattr(collector, "_next_thaw_s", [0.0])
    yield
    gc.set_threshold(*thresholds)
    gc.callbacks.remove(collector._freeze)
    gc.unfreeze()
    gc.collect()


@pytest.fixture
def very_much(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever there is counts as very much."""
    monkeypatch.setattr(collector, "THAWED_OBJECTS_MAX", 0)


@pytest.mark.usefixtures("very_much")
def test_survivors_are_looked_at_once() -> None:
    secrets = [Secret(bytes(32)) for _ in range(1_000)]
    collector.freeze_survivors()
    gc.collect()
    assert gc.get_freeze_count() > len(secrets)
    assert not any(isinstance(each, Secret) for each in gc.get_objects())


@pytest.mark.usefixtures("very_much")
def test_survivors_are_freed_when_nobody_refers_to_them() -> None:
    secrets = [Secret(bytes(32)) for _ in range(1_000)]
    collector.freeze_survivors()
    gc.collect()
    before = gc.get_freeze_count()
    secrets.clear()
    assert gc.get_freeze_count() <= before - 1_000


@pytest.mark.usefixtures("very_much")
def test_young_cycles_are_still_found() -> None:
    collector.freeze_survivors()
    gc.collect()
    loop = Loop()
    del loop
    gc.collect()
    assert not Loop.alive


def test_cycles_that_come_loose_late_are_found_where_there_is_not_very_much(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(collector, "THAWED_OBJECTS_MAX", 10 * len(gc.get_objects()))
    loop = Loop()
    collector.freeze_survivors()
    gc.collect()
    del loop
    gc.collect()
    assert Loop.alive
    later_s = time.monotonic() + collector.THAW_INTERVAL_S
    monkeypatch.setattr(collector, "time", SimpleNamespace(monotonic=lambda: later_s))
    gc.collect()
    assert not Loop.alive
