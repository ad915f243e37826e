"""Reports when this gateway has seeds but reaches no other gateway, which leaves its clients unprotected."""

from collections.abc import Callable

import trio

from gossipsa.core.model.effects import Report

_PATIENCE_S = 30.0
"""Much longer than joining takes, after a start or a partition."""


async def watch_mesh(
    others: Callable[[], int],
    *,
    where: str | Callable[[], str],
    report: Callable[[Report], None],
    patience_s: float = _PATIENCE_S,
) -> None:
    """Report when there has been no other gateway for a while, and when there is one again.

    Args:
        others: how many other gateways are alive.
        where: the seeds, for the message, or a function that returns the current ones. A gateway without
            seeds is expected to be alone.
    """
    silent_s = trio.current_time()
    is_told = False
    while True:
        await trio.sleep(patience_s / 10)
        if others():
            silent_s = trio.current_time()
            if is_told:
                report(Report(event="mesh-reached"))
            is_told = False
        elif not is_told and trio.current_time() - silent_s >= patience_s:
            if seeds := where if isinstance(where, str) else where():
                report(Report(event="mesh-unreachable", detail=f"no other gateway answers; seeds: {seeds}"))
                is_told = True
            else:
                silent_s = trio.current_time()
