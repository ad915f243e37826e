"""Runs the `StopDrain`, and serves the admin request `drain-for-stop`."""

from __future__ import annotations

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.daemon._admin.request import Request
from gossipsa.daemon._features.stops.checks import missing_hook
from gossipsa.daemon._features.stops.drain_progress import StopProgress
from gossipsa.daemon._features.stops.stop_drain import StopDrain
from gossipsa.daemon._features.stops.stop_notices import MESSAGES
from gossipsa.daemon._features.task import Daemon, Task


class StopsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._drain = StopDrain(
            daemon.inspection,
            status=daemon.status,
            rehearse=daemon.rehearse,
            limit_s=lambda: daemon.configuration().drain_on_stop_s,
            tell=daemon.tell,
            waiting_effects=daemon.waiting_effects,
            report=daemon.report,
        )
        daemon.inspection.stop_obstacle = lambda: self._drain.obstacle() or missing_hook(daemon.findings())
        self.topics[MESSAGES] = self._drain.notices.hear
        self.requests["drain-for-stop"] = self._request

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._drain.run)

    def follow(self, event: IkeDaemonEvent) -> None:
        self._drain.follow(event)

    async def _request(self, request: Request) -> StopProgress:
        return self._drain.request(request.restarting)
