"""Work in portions: not a turn for each item, and not one turn for very many."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import TypeVar

import trio

AT_ONCE_MAX = 64
"""Then others have their turn."""

T = TypeVar("T")


async def batches(channel: trio.MemoryReceiveChannel[T]) -> AsyncIterator[list[T]]:
    """What waits in a channel, taken together. Yields as soon as there is anything, until it is closed."""
    async for first in channel:
        batch = [first]
        with suppress(trio.WouldBlock, trio.EndOfChannel):
            while len(batch) < AT_ONCE_MAX:
                batch.append(channel.receive_nowait())
        yield batch


async def in_turns(items: Sequence[T], at_once: int) -> AsyncIterator[Sequence[T]]:
    """So many at a time; others have their turn in between."""
    for start in range(0, len(items), at_once):
        if start:
            await trio.lowlevel.checkpoint()
        yield items[start : start + at_once]
