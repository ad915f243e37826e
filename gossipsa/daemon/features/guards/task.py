"""Runs all kinds of guards. The reconciler and the address holder call them before traffic moves."""

from dataclasses import replace
from functools import partial

import msgspec
import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.core.model.effects import (
    NoteClientNetworks,
)
from gossipsa.core.model.inputs import ClientChanged, IkeDaemonStarted
from gossipsa.daemon.features.guards.move_guards import MoveGuards
from gossipsa.daemon.features.guards.network_guards import MESSAGES, NetworkGuards
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import IpNetwork
lazy from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
lazy from gossipsa.backends.kernel.xfrm.routing.guard_tables import has_device
lazy from gossipsa.daemon.features.guards.pool_guards import PoolGuards
lazy from gossipsa.daemon.features.guards.site_guards import SiteGuards
lazy from gossipsa.daemon.features.guards.unseen_moves import guard_unseen_moves


class GuardsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        configuration, inspection = daemon.configuration(), daemon.inspection
        self.moves = MoveGuards(
            daemon.kernel,
            configuration.gateway.addresses,
            is_owned=lambda client: daemon.owned.record(client) is not None,
            copies=inspection.copied_clients,
            report=daemon.report,
        )
        self.networks = NetworkGuards(
            inspection.name,
            daemon.kernel,
            directory=configuration.state_directory,
            read_pools=partial(read_pools, configuration.charon),
            live_peers=inspection.live_peers,
            tell=daemon.tell,
            report=daemon.report,
        )
        self._daemon, self._is_linked = daemon, trio.Event()
        self._sites = None if configuration.xfrm is None else SiteGuards(daemon, self.networks)
        self._attracts_pools = configuration.is_routed or configuration.public_address is not None
        daemon.owned.listen(self.moves.client_changed)
        self.effects[NoteClientNetworks] = self._note
        self.topics[MESSAGES] = self.networks.hear

    async def prepare(self, nursery: trio.Nursery) -> None:
        await nursery.start(self.networks.run)
        nursery.start_soon(self.moves.run)
        if self._sites is not None:
            nursery.start_soon(self._guard_ahead, self._sites)

    def follow(self, event: IkeDaemonEvent) -> None:
        if isinstance(event, IkeDaemonStarted) and not event.obstacle:
            self._is_linked.set()

    async def _guard_ahead(self, sites: SiteGuards) -> None:
        """The daemon starts without the guards' device if charon's files lack the HA link."""
        if not has_device():
            await self._is_linked.wait()
        if isinstance(kernel := self._daemon.kernel, XfrmKernel):
            await kernel.create_guard_device()
            async with trio.open_nursery() as nursery:
                if self._attracts_pools:
                    nursery.start_soon(PoolGuards(self._daemon, kernel).run)
                nursery.start_soon(sites.run, kernel)
                nursery.start_soon(guard_unseen_moves, self._daemon, kernel, self.moves.guard_in_doubt)

    def with_lessor(self, event: IkeDaemonEvent) -> IkeDaemonEvent:
        """Name the other gateway from whose pool a client has its virtual IP, if there is one."""
        if isinstance(event, ClientChanged) and (lessor := self.networks.lessor_of(event.state)):
            return msgspec.structs.replace(event, leased_by=lessor)
        return event

    def _note(self, effect: NoteClientNetworks) -> None:
        self.networks.note(effect)
        self.moves.note(effect)
        if self._sites is not None:
            self._sites.note(effect)


async def read_pools(settings: CharonSettings | None) -> list[IpNetwork] | None:
    """Return the pools of all sources, or None if charon does not answer."""
    if settings is None:
        return []
    commands = ViciCommands(settings.vici_path, timeout_ns=settings.command_timeout_ns)
    try:
        daemon = text(await commands.request("version"), "daemon") or "charon"
        loaded = subsections(await commands.request("get-pools"))
    except IkeDaemonError:
        return None
    finally:
        commands.close()
    files = await trio.to_thread.run_sync(lambda: read_charon_configuration(daemon=daemon))
    pools = (*list_pools(files, loaded={}), *map(_loaded_pool, loaded.values()))
    return [*settings.address_pools, *(network for pool in pools for network in pool.networks)]


def _loaded_pool(fields: ViciMessage) -> Pool:
    size = text(fields, "size")
    pool = Pool(base=text(fields, "base"), size=int(size) if size.isdecimal() else 0)
    if pool.bounds is None or (pool.size + 2).bit_count() != 1:
        return pool
    # VICI leaves out a network's first and last address. With them, one prefix describes the pool.
    length = pool.bounds[0].max_prefixlen - (pool.size + 1).bit_length()
    return replace(pool, addresses=f"{pool.base}/{length}")
