"""Runs the `DrillRunner`, and serves the admin request `verify`."""

import trio
from msgspec.structs import replace

from gossipsa.daemon.features.drills.exchange import MESSAGES
from gossipsa.daemon.features.drills.runner import DrillRunner
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.status import GatewayStatus


class DrillsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        runner = self._runner = DrillRunner(
            daemon.inspection,
            daemon.kernel,
            daemon.configuration,
            is_busy=daemon.is_moving_clients,
            tell=daemon.tell,
            report=daemon.report,
            accused=daemon.accused,
            examine=daemon.examine,
        )
        self.topics[MESSAGES] = runner.hear
        self.requests["verify"] = lambda request: runner.verify(request.targets, request.about)
        self.hears_traffic = lambda changes: runner.replies.note(changes, trio.current_time())
        self.events["address-held"] = lambda _: runner.note_move(is_address=True)
        for event in ("client-moved", "client-handed-over"):
            self.events[event] = lambda _: runner.note_move(is_address=False)

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._runner.run)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        return replace(status, drills=self._runner.results(), unanswered=self._runner.unanswered())
