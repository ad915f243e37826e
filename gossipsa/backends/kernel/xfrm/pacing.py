"""Makes long loops yield to other tasks, so that the daemon's heartbeats are not delayed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import TypeVar

import trio

T = TypeVar("T")

_ITEMS_AT_ONCE = 128
"""Encoding that many messages takes about 3 ms."""


async def paced(items: Iterable[T]) -> AsyncIterator[T]:
    """Iterate over items, and yield to other tasks at regular intervals."""
    for index, item in enumerate(items, start=1):
        yield item
        if index % _ITEMS_AT_ONCE == 0:
            await trio.lowlevel.checkpoint()
