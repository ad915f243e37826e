"""The garbage collector, kept from looking at very many clients over and over again.

A full collection looks at every object that could be part of a cycle, secrets and addresses too. Of a
hundred thousand clients that takes half a second, in which the gateway is silent and taken for dead. What
has survived one is no garbage, and the state of clients has no cycles: later ones need not look at it.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Mapping
from typing import Any

THAWED_OBJECTS_MAX = 200_000
"""Up to so many survivors are looked at again now and then: that takes some fifty milliseconds at most."""
THAW_INTERVAL_S = 60.0
"""While clients come by thousands there are several full collections a second; even to count takes time."""
_THRESHOLDS = (5_000, 2, 3)
"""Full collections come as often as by default. What a batch of clients needs is gone before a young one."""

_next_thaw_s = [0.0]


def freeze_survivors() -> None:
    """From now on a full collection looks only at what came since the one before.

    Counting references frees what survived, as ever. Only with more than THAWED_OBJECTS_MAX survivors do
    cycles that come loose later stay in memory.
    """
    if _freeze not in gc.callbacks:
        gc.callbacks.append(_freeze)
    gc.set_threshold(*_THRESHOLDS)


def _freeze(phase: str, info: Mapping[str, Any]) -> None:
    if info["generation"] != 2:
        return
    if phase == "stop":
        gc.freeze()
    elif time.monotonic() >= _next_thaw_s[0]:
        _next_thaw_s[0] = time.monotonic() + THAW_INTERVAL_S
        if gc.get_freeze_count() <= THAWED_OBJECTS_MAX:
            gc.unfreeze()
