"""Holds `client-connected` back until it can name the virtual IPs, which charon reports after the IKE_SA."""

from collections.abc import Callable

import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import OwnedClientChanged, Report
from gossipsa.core.model.session_facts import SessionFacts
from gossipsa.identifiers import ClientId

_WAIT_S = 0.25
"""A client without a virtual IP is logged after this time."""


class LoginEvents:
    """Passes all events on to `write`. A session's end never overtakes its beginning."""

    def __init__(self, write: Callable[[Report], None]) -> None:
        self._write = write
        self._held: dict[ClientId, Report] = {}
        self._waiting = trio.lowlevel.ParkingLot()

    def report(self, report: Report) -> None:
        if report.client is not None and report.session is not None:
            self._release(report.client)
            if report.event == "client-connected" and not report.session.login.virtual_ips:
                self._held[report.client] = report
                self._waiting.unpark_all()
                return
        self._write(report)

    def follow(self, change: OwnedClientChanged) -> None:
        if change.client in self._held and change.after is not None and change.after.virtual_addresses:
            self._write(replace(self._held.pop(change.client), session=SessionFacts.of(change.after)))

    async def run(self) -> None:
        try:
            while True:
                if not self._held:
                    await self._waiting.park()
                due = tuple(self._held)
                await trio.sleep(_WAIT_S)
                for client in due:
                    self._release(client)
        finally:
            for client in tuple(self._held):
                self._release(client)

    def _release(self, client: ClientId) -> None:
        if (report := self._held.pop(client, None)) is not None:
            self._write(report)
