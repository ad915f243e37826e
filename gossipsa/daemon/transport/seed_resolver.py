"""Keeps the core's list of seeds current: resolves DNS names, and follows reloads."""

from collections.abc import Awaitable, Callable, Iterable
from itertools import chain

import trio

from gossipsa.config_files.seeds import SeedName
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import Input, SeedsChanged
from gossipsa.core.model.settings import SEEDS_MAX
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.transport.seed_lookup import Resolve, SeedLookupError, look_up_seed, system_resolver
from gossipsa.identifiers import Endpoint

_REFRESH_S = 60
_RETRY_S = 5
"""The interval while a lookup fails or no other gateway is alive."""
_NAMED_MAX = 8


class SeedResolver:
    """Resolves each name in a task of its own, so that a slow lookup delays neither startup nor other names.

    Args:
        configuration: returns the daemon's current configuration.
        reloaded: returns after the next reload.
        has_peers: whether another gateway is alive.
        tell: passes an input to the core.
    """

    def __init__(
        self,
        configuration: Callable[[], Configuration],
        *,
        reloaded: Callable[[], Awaitable[None]],
        has_peers: Callable[[], bool],
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
        resolve: Resolve | None = None,
    ) -> None:
        self._configuration = configuration
        self._reloaded = reloaded
        self._has_peers = has_peers
        self._tell = tell
        self._report = report
        self._resolve = resolve or system_resolver()
        self._found: dict[SeedName, tuple[Endpoint, ...]] = {}
        self._told = SeedsChanged(configured=configuration().gateway.seeds)
        self._telling = trio.Lock()

    async def run(self) -> None:
        """Run until cancelled. The core must have started."""
        lookups: dict[SeedName, trio.CancelScope] = {}
        async with trio.open_nursery() as nursery:
            while True:
                configuration = self._configuration()
                for name in lookups.keys() - configuration.seed_names:
                    lookups.pop(name).cancel()
                    self._found.pop(name, None)
                for name in configuration.seed_names:
                    if name not in lookups:
                        lookups[name] = trio.CancelScope()
                        nursery.start_soon(self._follow, name, lookups[name])
                await self._update_core()
                if self._configuration() is configuration:
                    await self._reloaded()

    def describe(self) -> str:
        """The seeds other than this gateway, for a message. Empty if there are none."""
        configuration = self._configuration()
        seeds = list(map(str, self._others(configuration.gateway.seeds)))
        for name in configuration.seed_names:
            if name not in self._found:
                seeds.append(f"{name} (not resolved)")
            elif others := self._others(self._found[name]):
                seeds.append(f"{name} ({_listed(others)})")
        return _listed(seeds)

    async def _follow(self, name: SeedName, scope: trio.CancelScope) -> None:
        """Resolve one name periodically. Only changes are reported, and a failure keeps the last result."""
        failure = ""
        with scope:
            while True:
                listen = self._configuration().listen.address
                try:
                    found = await look_up_seed(name, listen=listen, resolve=self._resolve)
                except SeedLookupError as error:
                    if str(error) != failure:
                        self._report(Report(event="seed-lookup-failed", detail=str(error)))
                    failure = str(error)
                else:
                    if failure or found != self._found.get(name):
                        self._report(Report(event="seed-resolved", detail=f"{name.host}: {_listed(found)}"))
                    failure, self._found[name] = "", found
                    await self._update_core()
                for _ in range(_REFRESH_S // _RETRY_S):
                    await trio.sleep(_RETRY_S)
                    if failure or not self._has_peers():
                        break

    async def _update_core(self) -> None:
        async with self._telling:
            configuration = self._configuration()
            found = chain.from_iterable(self._found.get(name, ()) for name in configuration.seed_names)
            seeds = SeedsChanged(
                configured=configuration.gateway.seeds, resolved=self._others(found)[:SEEDS_MAX]
            )
            if seeds != self._told:
                await self._tell(seeds)
                self._told = seeds

    def _others(self, seeds: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
        """Drop this gateway itself. Debian resolves a host's own name to the loopback address 127.0.1.1."""
        own = self._configuration().gateway.mesh_endpoint
        return tuple(
            seed
            for seed in dict.fromkeys(seeds)
            if seed != own and (own.address.is_loopback or not seed.address.is_loopback)
        )


def _listed(items: Iterable[object]) -> str:
    texts = list(map(str, items))
    more = len(texts) - _NAMED_MAX
    return ", ".join(texts[:_NAMED_MAX]) + (f" and {more} more" if more > 0 else "")
