"""Runs the `Verifier`, and serves the admin request `verify`."""

from __future__ import annotations

import trio
from msgspec.structs import replace

from gossipsa.daemon.features.drills.exchange import MESSAGES
from gossipsa.daemon.features.drills.runner import Verifier
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.status import GatewayStatus


class VerifyTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        verifier = self._verifier = Verifier(
            daemon.inspection,
            daemon.kernel,
            daemon.configuration,
            is_busy=daemon.is_moving_clients,
            tell=daemon.tell,
            report=daemon.report,
            accused=daemon.accused,
            examine=daemon.examine,
        )
        self.topics[MESSAGES] = verifier.hear
        self.requests["verify"] = lambda request: verifier.verify(request.targets, request.about)
        self.hears_traffic = lambda changes: verifier.replies.note(changes, trio.current_time())
        self.events["address-held"] = lambda _: verifier.note_move(is_address=True)
        for event in ("client-moved", "client-handed-over"):
            self.events[event] = lambda _: verifier.note_move(is_address=False)

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._verifier.run)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        return replace(status, drills=self._verifier.results(), unanswered=self._verifier.unanswered())
