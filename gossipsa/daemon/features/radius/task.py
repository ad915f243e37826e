"""Runs `RadiusAccounting`."""

from collections.abc import Mapping

import trio
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.core.model.inputs import IkeDaemonStarted
from gossipsa.daemon.features.radius.accounting import RadiusAccounting
from gossipsa.daemon.features.task import Daemon, Task, Topic
from gossipsa.status import GatewayStatus
from gossipsa.wire.relayed import ReportSessions, SeekSessions

MESSAGES = Topic(tagged=(SeekSessions, ReportSessions))
_BUSY_EFFECTS = 32
"""With more effects waiting, a takeover is running, and routine work should yield to it."""


class RadiusTask(Task):
    def __init__(self, accounting: RadiusAccounting) -> None:
        super().__init__()
        self._accounting = accounting
        self.topics[MESSAGES] = accounting.hear

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._accounting.run)

    async def finish(self) -> None:
        await self._accounting.finish()

    def reloaded(self) -> None:
        self._accounting.reread_settings()

    def follow(self, event: IkeDaemonEvent) -> None:
        if isinstance(event, IkeDaemonStarted):
            self._accounting.charon_started(resumed=event.resumed)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        return replace(status, radius=self._accounting.status())

    def counts(self) -> Mapping[str, int]:
        return self._accounting.counts()


def open_radius(daemon: Daemon) -> Task:
    """The task; an idle one if an embedding program has supplied another kernel."""
    configuration = daemon.configuration()
    if configuration.charon is None or not isinstance(daemon.kernel, XfrmKernel):
        return Task()
    accounting = RadiusAccounting(
        configuration.radius,
        configuration.charon,
        directory=configuration.state_directory,
        kernel=daemon.kernel,
        ike=daemon.ike,
        owned=daemon.owned,
        inspection=daemon.inspection,
        tell=daemon.tell,
        report=daemon.report,
        is_busy=lambda: daemon.waiting_effects() > _BUSY_EFFECTS,
    )
    return RadiusTask(accounting)
