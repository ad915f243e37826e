"""Batching for trio tasks: saves a task switch per item without starving other tasks."""

from collections.abc import AsyncIterator, Sequence, Sized
from contextlib import suppress

import trio

AT_ONCE_MAX = 64
"""The largest batch that `batches` yields."""
_MANY = 1_024


async def batches[T](channel: trio.MemoryReceiveChannel[T]) -> AsyncIterator[list[T]]:
    """Yield batches of the items waiting in a channel until it closes. Never wait for a batch to fill."""
    async for first in channel:
        batch = [first]
        with suppress(trio.WouldBlock, trio.EndOfChannel):
            while len(batch) < AT_ONCE_MAX:
                batch.append(channel.receive_nowait())
        yield batch


async def in_turns[T](items: Sequence[T], at_once: int) -> AsyncIterator[Sequence[T]]:
    """Yield slices of `at_once` items, letting other tasks run in between."""
    for start in range(0, len(items), at_once):
        if start:
            await trio.lowlevel.checkpoint()
        yield items[start : start + at_once]


async def pause_if_many(items: Sized) -> None:
    """Let other tasks run between two passes over thousands of items, so that probes are answered in time."""
    if len(items) > _MANY:
        await trio.lowlevel.checkpoint()
