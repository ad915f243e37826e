"""Runs the `StopDrain`, and serves the admin request `drain-for-stop`."""

from functools import partial

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.daemon.admin.request import Request
from gossipsa.daemon.features.stops.checks import missing_hook
from gossipsa.daemon.features.stops.drain_progress import StopProgress
from gossipsa.daemon.features.stops.stop_drain import StopDrain
from gossipsa.daemon.features.stops.stop_notices import MESSAGES
from gossipsa.daemon.features.task import Daemon, Task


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
            silence_departed=partial(_silence_departed, daemon),
            report=daemon.report,
        )
        self._findings = daemon.findings
        self.topics[MESSAGES] = self._drain.notices.hear
        self.requests["drain-for-stop"] = self._request

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._drain.run)

    def follow(self, event: IkeDaemonEvent) -> None:
        self._drain.follow(event)

    def stop_obstacle(self) -> str:
        return self._drain.obstacle() or missing_hook(self._findings())

    async def _request(self, request: Request) -> StopProgress:
        return self._drain.request(request.restarting)


async def _silence_departed(daemon: Daemon, duration_s: float) -> None:
    """Drop the IKE messages of charon's clients that another gateway owns, or whose address it holds."""
    if not isinstance(daemon.ike, Charon):
        return
    follower = daemon.ike.follower
    own, holders = daemon.inspection.name, daemon.inspection.address_holders()
    departed = [
        state.ike_sa.spis
        for client in (follower.table.clients() if duration_s else ())
        if (state := follower.table.state(client)) is not None
        if daemon.owned.record(client) is None or holders.get(state.ike_sa.local.address, own) != own
    ]
    await daemon.silence(departed, duration_s)
