"""Tunes Python's garbage collector to avoid long pauses with many clients.

A full collection visits every object that could be part of a cycle, including secrets and addresses. With
100,000 clients that takes half a second, long enough for the gateway to be declared dead. Client state has no
cycles, so objects that survive a young collection are frozen (`gc.freeze`) and skipped from then on.
"""

import gc
from collections.abc import Callable, Mapping
from typing import Any

import trio

THAWED_OBJECTS_MAX = 200_000
"""Frozen objects are rescanned only if there are at most this many, which takes up to about 50 ms."""
THAW_INTERVAL_S = 600.0
_THRESHOLDS = (5_000, 1, 1)


def freeze_survivors() -> None:
    """Limit future collections to young objects. Reference counting still frees the frozen ones."""
    if _freeze not in gc.callbacks:
        gc.callbacks.append(_freeze)
    gc.set_threshold(*_THRESHOLDS)


def collect_young() -> None:
    """Collect the young generations. Call this after a stretch of work.

    The collector is triggered by allocations minus deallocations. While new states replace old ones it never
    runs, and would later have to scan all of them at once.
    """
    gc.collect(1)


async def thaw_now_and_then(is_busy: Callable[[], bool]) -> None:
    """Periodically collect cycles among frozen objects, unless there are too many, until cancelled.

    Args:
        is_busy: True while clients are waiting for this gateway, which postpones the collection.
    """
    while True:
        await trio.sleep(THAW_INTERVAL_S)
        if not is_busy() and gc.get_freeze_count() <= THAWED_OBJECTS_MAX:
            gc.unfreeze()
            gc.collect()


def _freeze(phase: str, info: Mapping[str, Any]) -> None:
    if phase == "stop" and info["generation"]:
        gc.freeze()
