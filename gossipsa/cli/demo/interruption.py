"""Runs the demo or the playground so that its daemons are stopped however it ends."""

import signal
from collections.abc import Awaitable, Callable

import trio

from gossipsa.errors import GossipsaError


def run_interruptibly[T](work: Callable[[], Awaitable[T]]) -> T:
    """Like `trio.run`, but SIGINT, SIGTERM and SIGHUP cancel the work, which lets it clean up.

    Raises:
        KeyboardInterrupt: one of those signals arrived.
        GossipsaError, BrokenPipeError: the first that a task raised, unwrapped from trio's exception groups.
    """
    try:
        results = trio.run(_until_signal, work)
    except BaseExceptionGroup as group:
        if group.split((GossipsaError, BrokenPipeError))[1] is not None:
            raise
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from None
    if not results:
        raise KeyboardInterrupt
    return results[0]


async def _until_signal[T](work: Callable[[], Awaitable[T]]) -> list[T]:
    results: list[T] = []

    async def run() -> None:
        results.append(await work())
        nursery.cancel_scope.cancel()

    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM, signal.SIGHUP) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            async for _ in signals:
                nursery.cancel_scope.cancel()
    return results
