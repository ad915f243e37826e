"""Runs the checks of `[track]`, and passes their results to the core."""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial

import trio

from gossipsa.backends.packets.hosts import check_ping, check_tcp
from gossipsa.backends.programs import run_program
from gossipsa.core.model.inputs import TrackResult, TrackResults
from gossipsa.daemon.clock import NS_PER_S
from gossipsa.daemon.features.tracking.links import follow_links
from gossipsa.daemon.features.tracking.settings import TrackSettings
from gossipsa.errors import KernelError

_UNCHECKED = "has no result yet"
"""A check starts as failing. Otherwise a restarted gateway would look healthier than the others."""

_Probe = Callable[[], Awaitable[str]]


class TrackWatch:
    """Runs the checks, and restarts them when a reload changes their settings.

    Args:
        settings: returns the settings in effect.
        reloaded: returns after the next reload.
        tell: passes the results to the core; may block.
    """

    def __init__(
        self,
        settings: Callable[[], TrackSettings],
        *,
        reloaded: Callable[[], Awaitable[None]],
        tell: Callable[[TrackResults], Awaitable[None]],
    ) -> None:
        self._current_settings = settings
        self._reloaded = reloaded
        self._tell = tell
        self._settings = settings()
        self._problems: dict[str, str] = {}
        self._watched: dict[str, str] = {}
        """The results of `LinkWatch`, by the name of the check."""
        self._prompt, self._prompts = trio.open_memory_channel[None](1)

    def recheck_links(self) -> None:
        """Have the links and routes queried, as if the kernel had announced a change. Never blocks."""
        with suppress(trio.WouldBlock):
            self._prompt.send_nowait(None)

    async def note_interfaces(self, problems: Mapping[str, str]) -> None:
        """Add the problem of each interface that `LinkWatch` checks to the results."""
        watched = {f"interface {name}": problem for name, problem in problems.items()}
        if watched != self._watched:
            self._watched = watched
            await self._report()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled. It counts as started once the core has been told which checks there are."""
        if _link_names(self._settings) or _probes(self._settings):
            await self._apply(self._settings)
        task_status.started()
        while True:
            settings = self._settings
            async with trio.open_nursery() as nursery:
                if settings.interfaces or settings.routes:
                    nursery.start_soon(
                        follow_links,
                        settings.interfaces,
                        settings.routes,
                        self._note_links,
                        self._prompts.receive,
                    )
                for name, probe in _probes(settings).items():
                    nursery.start_soon(self._repeat, name, probe)
                while self._current_settings() == settings:
                    await self._reloaded()
                nursery.cancel_scope.cancel()
            await self._apply(self._current_settings())

    async def _apply(self, settings: TrackSettings) -> None:
        self._settings = settings
        names = (*_link_names(settings), *_probes(settings))
        self._problems = {name: self._problems.get(name, _UNCHECKED) for name in names}
        await self._report()

    async def _repeat(self, name: str, probe: _Probe) -> None:
        while True:
            due_s = trio.current_time() + self._settings.interval_s
            await self._note({name: await probe()})
            await trio.sleep_until(due_s)

    async def _note_links(self, problems: list[str]) -> None:
        await self._note(dict(zip(_link_names(self._settings), problems, strict=True)))

    async def _note(self, problems: Mapping[str, str]) -> None:
        if not problems.items() <= self._problems.items():
            self._problems.update(problems)
            await self._report()

    async def _report(self) -> None:
        settings, links = self._settings, (*_link_names(self._settings), *self._watched)
        results = []
        for name in self._problems | self._watched:
            problem = self._problems.get(name) or self._watched.get(name, "")
            # Another gateway may run the same check up to one interval later, and then wait for the timeout.
            runs = 0 if name in links else 1
            down_s = settings.down_delay_s + runs * (settings.fall - 1) * settings.interval_s
            up_s = settings.up_delay_s + runs * 2 * settings.interval_s
            results.append(
                TrackResult(
                    name=name,
                    problem=problem,
                    down_delay_ns=round(down_s * NS_PER_S),
                    up_delay_ns=round(up_s * NS_PER_S),
                )
            )
        await self._tell(TrackResults(results=tuple(results)))


def _link_names(settings: TrackSettings) -> list[str]:
    return [
        *(f"interface {name}" for name in settings.interfaces),
        *(f"route {address}" for address in settings.routes),
    ]


def _probes(settings: TrackSettings) -> dict[str, _Probe]:
    """The checks that are run periodically, by name."""
    timeout_s = settings.timeout_s
    probes: dict[str, _Probe] = {
        **{f"ping {each}": partial(check_ping, each, timeout_s=timeout_s) for each in settings.ping},
        **{f"tcp {each}": partial(check_tcp, each, timeout_s=timeout_s) for each in settings.tcp},
    }
    if settings.command:
        # The arguments may contain a password, so the name has only the program.
        probes[f"command {settings.command[0]}"] = partial(_check_command, settings.command, timeout_s)
    return probes


async def _check_command(command: tuple[str, ...], timeout_s: float) -> str:
    try:
        return await run_program(command, timeout_s=timeout_s) or ""
    except KernelError as error:
        return str(error)
