"""Detects a charon that hangs: its process and sockets exist, but it does not respond.

A charon on a loaded machine also responds late. The difference is that its process is busy.
"""

from pathlib import Path

import trio

from gossipsa.backends.strongswan.errors import CharonUnavailableError
from gossipsa.backends.strongswan.vici.charon_process import CharonProcess, cpu_ticks, wants_processor
from gossipsa.backends.strongswan.vici.vici import ViciConnection

_PAUSE_S = 0.5
_PATIENCE_S = 1.0
"""How long an idle charon may take to respond."""
_WORKING_PATIENCE_NS = 60 * 10**9
"""How long a busy charon may take. Thousands of connecting clients may be queued ahead of the request."""
_LATE_WAKEUP_S = 0.2
"""If gossipsa itself wakes up this late, the response may have arrived without being read yet."""


async def until_silent(path: Path, process: CharonProcess | None, *, timeout_ns: int) -> None:
    """Poll charon over VICI until it fails to respond.

    Args:
        path: charon's VICI socket.
        process: charon's process, or None if it is not visible.
        timeout_ns: the response timeout to use if the process is not visible.

    Raises:
        CharonUnavailableError: always, once charon stops responding.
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
            # A trivial request, which still needs one of charon's threads to be free.
            await connection.request("version")
        except CharonUnavailableError as error:
            failures.append(error)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await _until_idle(process, connection)
        failures.append(
            CharonUnavailableError("charon hangs: its process is idle, but does not answer over VICI")
        )
        nursery.cancel_scope.cancel()
    if failures:
        raise failures[0]


async def _until_idle(process: CharonProcess | None, connection: ViciConnection) -> None:
    """Return once charon has been idle for `_PATIENCE_S`. Never returns if its process is not visible."""
    if process is None:
        await trio.sleep_forever()
    is_at_work = True
    while is_at_work:
        ticks, due_s = cpu_ticks(process), trio.current_time() + _PATIENCE_S
        await trio.sleep_until(due_s)
        is_at_work = (
            trio.current_time() - due_s > _LATE_WAKEUP_S
            or connection.silent_s() < _PATIENCE_S - _LATE_WAKEUP_S
            or cpu_ticks(process) > ticks
            or wants_processor(process)
        )
