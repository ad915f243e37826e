"""Runs the checks of `[track]`, and those of the links that are always tracked."""

from contextlib import closing
from functools import partial

import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import (
    RecheckLinks,
)
from gossipsa.core.model.inputs import FaultsFound
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.daemon.features.tracking.track_watch import TrackWatch
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.features.tracking.link_watch import LinkWatch


class TrackingTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._tell = daemon.tell
        self._checks = TrackWatch(
            lambda: daemon.configuration().track,
            reloaded=daemon.next_reload,
            tell=partial(daemon.track, "tracking"),
        )
        self._links = None if daemon.configuration().xfrm is None else _open_links(daemon)
        self.effects[RecheckLinks] = lambda _: self._checks.recheck_links()

    async def prepare(self, nursery: trio.Nursery) -> None:
        if self._links is not None:
            await self._links.check_first()

    async def start(self, nursery: trio.Nursery) -> None:
        await nursery.start(self._checks.run)
        if self._links is not None:
            nursery.start_soon(self._links.run, self._tell, self._checks.note_interfaces)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        return replace(status, uplink_down=self._is_uplink_down())

    def add_faults(self, faults: FaultsFound) -> FaultsFound:
        return replace(faults, uplink_down=self._is_uplink_down())

    def _is_uplink_down(self) -> bool:
        return bool(self._links and self._links.uplink_problem)


def _open_links(daemon: Daemon) -> LinkWatch:
    return daemon.resources.enter_context(closing(LinkWatch(daemon.configuration)))
