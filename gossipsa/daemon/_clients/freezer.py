"""Carries out the effect `FreezeIke`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import closing, suppress

import trio

from gossipsa.backends.kernel._ike_filter import IkeFilter
from gossipsa.core.model.effects import FreezeIke
from gossipsa.core.model.inputs import IkeFrozen, Input
from gossipsa.errors import KernelError

_PAUSE_S = 0.015
"""Lets changes gather. During a drain, nearly every run of the core makes one."""
_UNUSED_S = 2.0


class Freezer:
    """Writes the latest `FreezeIke` to the kernel, and deletes the filter when it is no longer used."""

    def __init__(self, tell: Callable[[Input], Awaitable[None]]) -> None:
        self._tell = tell
        self._wanted = FreezeIke(number=0, frozen=())
        self._changed = trio.Event()

    def submit(self, effect: FreezeIke) -> None:
        self._wanted = effect
        self._changed.set()

    async def run(self) -> None:
        """Run until cancelled. Freezes outlast that, because their targets may still complete the moves."""
        with closing(await trio.to_thread.run_sync(IkeFilter)) as kernel:
            while True:
                if not self._changed.is_set() and not (self._wanted.frozen or self._wanted.hidden):
                    # A table that stays behind drops nothing once its elements have expired.
                    with suppress(KernelError):
                        await trio.to_thread.run_sync(kernel.delete)
                await self._changed.wait()
                self._changed, effect, problem = trio.Event(), self._wanted, ""
                try:
                    await trio.to_thread.run_sync(kernel.replace, effect.frozen, effect.hidden)
                except KernelError as error:
                    problem = str(error)
                await self._tell(IkeFrozen(number=effect.number, problem=problem))
                await trio.sleep(_PAUSE_S)
                with trio.move_on_after(_UNUSED_S):
                    await self._changed.wait()
