"""Finds out that a charon hangs: it lives, its sockets are open, and it answers nothing.

A loaded machine makes charon slow as well. What tells the two apart is whether it is at work.
"""

from __future__ import annotations

from pathlib import Path

import trio

from gossipsa.strongswan.charon_process import CharonProcess, cpu_ticks, wants_processor
from gossipsa.strongswan.errors import CharonUnavailableError
from gossipsa.strongswan.vici import ViciConnection

_PAUSE_S = 0.5
_PATIENCE_S = 1.0
"""With an idle charon that does not answer."""
_WORKING_PATIENCE_NS = 60 * 10**9
"""With one that is at work: thousands who connect at once come before us."""
_OVERSLEPT_S = 0.2
"""If we were that late ourselves, the answer may be there and not read yet."""


async def until_silent(path: Path, process: CharonProcess | None, *, timeout_ns: int) -> None:
    """Ask charon for a sign of life again and again; end when there is none.

    Args:
        path: of its VICI socket.
        process: None if it cannot be seen.
        timeout_ns: how long one whose process cannot be seen may take to answer.

    Raises:
        CharonUnavailableError: always.
    """
    connection = await ViciConnection.connect(
        path, timeout_ns=timeout_ns if process is None else _WORKING_PATIENCE_NS
    )
    try:
        while True:
            await _ask(connection, process)
            await trio.sleep(_PAUSE_S)
    finally:
        connection.close()


async def _ask(connection: ViciConnection, process: CharonProcess | None) -> None:
    failures: list[CharonUnavailableError] = []

    async def ask() -> None:
        try:
            # Costs charon nothing, and one of its threads.
            await connection.request("version")
        except CharonUnavailableError as error:
            failures.append(error)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await _until_idle(process)
        failures.append(
            CharonUnavailableError("charon hangs: its process is idle, but does not answer over VICI")
        )
        nursery.cancel_scope.cancel()
    if failures:
        raise failures[0]


async def _until_idle(process: CharonProcess | None) -> None:
    """Return when charon had time to answer, and did nothing with it. Never, if that cannot be seen."""
    if process is None:
        await trio.sleep_forever()
    is_at_work = True
    while is_at_work:
        ticks, due_s = cpu_ticks(process), trio.current_time() + _PATIENCE_S
        await trio.sleep_until(due_s)
        is_at_work = (
            trio.current_time() - due_s > _OVERSLEPT_S
            or cpu_ticks(process) > ticks
            or wants_processor(process)
        )
