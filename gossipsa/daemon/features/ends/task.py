"""Carries out the core's effects on ended sessions, and serves the request `disconnect`."""

import logging
import math
from functools import partial

import trio

from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.backends.strongswan.exporting.stop_marker import STOP_MARKER
from gossipsa.core.model.effects import RememberEnds, Report, TerminateClient
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.inputs import EndsRestored
from gossipsa.daemon.admin.request import Request
from gossipsa.daemon.admin.session_search import search_texts
from gossipsa.daemon.admin.sessions import Disconnection
from gossipsa.daemon.features.ends.disconnect import disconnect, follow_up
from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import GatewayName
from gossipsa.ikev2.header import decode_header

logger = logging.getLogger(__name__)

_SAVE_S = 0.5


class EndsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._nursery: trio.Nursery | None = None
        self._file = EndFile(daemon.configuration().state_directory, report=daemon.report)
        wanted, self._terminations = trio.open_memory_channel[TerminateClient](math.inf)
        self.effects = {RememberEnds: self._file.keep, TerminateClient: wanted.send_nowait}
        self.requests["disconnect"] = self._disconnect
        if isinstance(daemon.ike, Charon):
            marker = daemon.configuration().admin_socket.with_name(STOP_MARKER)
            daemon.ike.follower.deletions.stop_marker = marker
            self.events = {"radius-session-expired": partial(_note_expiry, daemon.ike)}
            requests = daemon.ike.follower.requests
            requests.is_followed = True
            self.hears_clients = lambda datagram: requests.hear(decode_header(datagram.data))

    async def start(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        await self._daemon.tell(EndsRestored(ends=tuple(self._file.ends)))
        nursery.start_soon(self._file.run)
        nursery.start_soon(self._terminate)

    async def finish(self) -> None:
        with trio.move_on_after(_SAVE_S):
            await self._file.saved.wait()

    async def _disconnect(self, request: Request) -> Disconnection:
        result = await disconnect(self._daemon, request)
        # Without a virtual IP, one session cannot be told from the user's others.
        user = {each.casefold() for each in search_texts((request.about or "").strip())}
        distinct = [each for each in result.remaining if each.virtual_ips or each.identity.casefold() in user]
        for name in result.unasked.keys() - {self._daemon.inspection.name}:
            if self._nursery and (sessions := [each for each in distinct if each.gateway == name]):
                self._nursery.start_soon(follow_up, self._daemon, GatewayName(name), sessions)
        return result

    async def _terminate(self) -> None:
        """The core removes a client itself if this does not end it."""
        async for effect in self._terminations:
            try:
                if isinstance(self._daemon.ike, Charon):
                    await self._daemon.ike.terminate(effect.client)
            except IkeDaemonError as error:
                logger.info("charon has not terminated client %s: %s", effect.client.hex(), error)


def _note_expiry(charon: Charon, report: Report) -> None:
    if report.client is not None:
        charon.intend((charon.follower.table.ike_sa_of(report.client),), EndReason.EXPIRED)
