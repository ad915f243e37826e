"""Makes long loops yield to other tasks, so that the daemon's heartbeats are not delayed."""

from collections.abc import AsyncIterator, Iterable

import trio

_ITEMS_AT_ONCE = 128
"""Encoding that many messages takes about 3 ms."""


async def paced[T](items: Iterable[T]) -> AsyncIterator[T]:
    """Iterate over items, and yield to other tasks at regular intervals."""
    for index, item in enumerate(items, start=1):
        yield item
        if index % _ITEMS_AT_ONCE == 0:
            await trio.lowlevel.checkpoint()
