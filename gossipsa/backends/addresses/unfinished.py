"""Completes the moves in which the provider has moved an address, but not all that belongs to it."""

import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from gossipsa.core.model.effects import Report
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import IpAddress

Finish = Callable[[], Awaitable[str | None]]
"""One attempt. Returns what is still wrong, or None."""

_FIRST_PAUSE_S = 1.0
_LONGEST_PAUSE_S = 30.0


@dataclass(slots=True)
class _Move:
    address: IpAddress
    finish: Finish
    problem: str | None
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)

    def __str__(self) -> str:
        return f"{self.address} has moved here only in part: {self.problem}"


class UnfinishedMoves:
    """Repeats the rest of each such move, until it succeeds or the address moves again."""

    def __init__(self, report: Callable[[Report], None]) -> None:
        self._report = report
        self._moves: dict[IpAddress, _Move] = {}
        self._new, self._to_finish = trio.open_memory_channel[_Move](math.inf)

    def problems(self) -> tuple[str, ...]:
        """One line for each unfinished move."""
        return tuple(str(move) for move in self._moves.values() if move.problem is not None)

    def add(self, address: IpAddress, problem: str, finish: Finish) -> None:
        """Report an unfinished move, and start the attempts to finish it."""
        self.discard(address)
        move = self._moves[address] = _Move(address, finish, problem)
        self._report(Report(event="address-failed", detail=str(move)))
        self._new.send_nowait(move)

    def discard(self, address: IpAddress) -> None:
        """End the attempts for an address, including one that is running."""
        if (move := self._moves.pop(address, None)) is not None:
            move.scope.cancel()

    async def run(self) -> None:
        """Make the attempts until cancelled."""
        async with trio.open_nursery() as nursery:
            async for move in self._to_finish:
                nursery.start_soon(_finish, move)


async def _finish(move: _Move) -> None:
    pause_s = _FIRST_PAUSE_S
    with move.scope:
        while move.problem is not None:
            await trio.sleep(pause_s)
            try:
                move.problem = await move.finish()
            except GossipsaError as error:
                move.problem = str(error)
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
