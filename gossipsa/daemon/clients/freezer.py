"""Carries out the effect `FreezeIke`."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress

import trio

from gossipsa.backends.kernel.ike_filter import IkeFilter
from gossipsa.core.model.effects import FreezeIke
from gossipsa.core.model.inputs import IkeFrozen, Input
from gossipsa.daemon.clock import NS_PER_S
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import IkeSpis

_PAUSE_S = 0.015
"""Lets changes gather. During a drain, nearly every run of the core makes one."""
_UNUSED_S = 2.0
_WRITTEN_S = 2.0


class Freezer:
    """Writes the latest `FreezeIke` to the kernel, and deletes the filter when it is no longer used.

    Args:
        after_reports: passes an answer to the core behind all that the IKE daemon has reported so far.
    """

    def __init__(
        self,
        tell: Callable[[Input], Awaitable[None]],
        after_reports: Callable[[IkeFrozen], Awaitable[None]] | None = None,
    ) -> None:
        self._after_reports = after_reports
        self._tell = tell
        self._wanted = FreezeIke(number=0, frozen=())
        self._changed, self._written = trio.Event(), trio.Event()
        self._silenced: Sequence[IkeSpis] = ()
        self._silenced_until_s = 0.0

    def submit(self, effect: FreezeIke) -> None:
        self._wanted = effect
        self._changed.set()

    async def silence(self, ike_sas: Sequence[IkeSpis], duration_s: float) -> None:
        """Freeze these IKE_SAs too, instead of those of the last call, and wait briefly for the kernel."""
        if ike_sas or self._silenced:
            self._silenced, self._silenced_until_s = ike_sas, trio.current_time() + duration_s
            self._changed.set()
            with trio.move_on_after(_WRITTEN_S):
                await self._written.wait()

    def _frozen(self) -> list[tuple[IkeSpis | IpAddress, int]]:
        frozen = dict(self._wanted.frozen)
        if (left_ns := int((self._silenced_until_s - trio.current_time()) * NS_PER_S)) > 0:
            frozen.update((each, left_ns) for each in self._silenced)
        return list(frozen.items())

    async def run(self) -> None:
        """Run until cancelled. Freezes outlast that, because their targets may still complete the moves."""
        with closing(await trio.to_thread.run_sync(IkeFilter)) as kernel:
            while True:
                if not self._changed.is_set() and not self._frozen():
                    # A table that stays behind drops nothing once its elements have expired.
                    with suppress(KernelError):
                        await trio.to_thread.run_sync(kernel.delete)
                await self._changed.wait()
                self._changed, effect, problem = trio.Event(), self._wanted, ""
                written, self._written = self._written, trio.Event()
                try:
                    await trio.to_thread.run_sync(kernel.replace, self._frozen())
                except KernelError as error:
                    problem = str(error)
                written.set()
                await self._answer(effect, problem)
                await trio.sleep(_PAUSE_S)
                with trio.move_on_after(_UNUSED_S):
                    await self._changed.wait()

    async def _answer(self, effect: FreezeIke, problem: str) -> None:
        if effect.awaits_reports and self._after_reports is not None:
            with suppress(IkeDaemonError):
                await self._after_reports(
                    IkeFrozen(number=effect.number, problem=problem, follows_reports=True)
                )
                return
        await self._tell(IkeFrozen(number=effect.number, problem=problem))
