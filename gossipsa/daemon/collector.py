"""The garbage collector, kept from looking at very many clients over and over again.

A full collection looks at every object that could be part of a cycle, secrets and addresses too. Of a
hundred thousand clients that takes half a second, in which the gateway is silent and taken for dead. What
has survived a young collection is no garbage, and the state of clients has no cycles: later ones need not
look at it.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Mapping
from typing import Any

import trio

THAWED_OBJECTS_MAX = 200_000
"""Up to so many survivors are looked at again now and then: that takes some fifty milliseconds at most."""
THAW_INTERVAL_S = 600.0
_THRESHOLDS = (5_000, 1, 1)


def freeze_survivors() -> None:
    """From now on a collection looks only at what is young. Counting references frees the rest, as ever."""
    if _freeze not in gc.callbacks:
        gc.callbacks.append(_freeze)
    gc.set_threshold(*_THRESHOLDS)


def collect_young() -> None:
    """For whoever has worked for a while.

    The collector counts what was made less what was freed. While new states take the place of old ones it
    sees no reason to run, and then has to look at all of them in one go.
    """
    gc.collect(1)


async def thaw_now_and_then(is_busy: Callable[[], bool]) -> None:
    """Finds cycles that came loose late, until cancelled. Among very many survivors they stay in memory.

    Args:
        is_busy: True while clients wait for this gateway.
    """
    while True:
        await trio.sleep(THAW_INTERVAL_S)
        if not is_busy() and gc.get_freeze_count() <= THAWED_OBJECTS_MAX:
            gc.unfreeze()
            gc.collect()


def _freeze(phase: str, info: Mapping[str, Any]) -> None:
    if phase == "stop" and info["generation"]:
        gc.freeze()
