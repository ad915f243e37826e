"""Connects the session log to the core's records and events, to the mesh and to the admin socket."""

import trio

from gossipsa.daemon.admin.request import Request
from gossipsa.daemon.admin.session_list import SessionList, SessionSearch
from gossipsa.daemon.features.sessions.exchange import MESSAGES, Exchange
from gossipsa.daemon.features.sessions.log import SessionLog
from gossipsa.daemon.features.sessions.recorder import Recorder
from gossipsa.daemon.features.sessions.search import Search
from gossipsa.daemon.features.task import Daemon, Task


class SessionsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._recorder = Recorder(daemon.inspection, daemon.session_clock)
        self._log = SessionLog(daemon, self._recorder)
        self._exchange = Exchange(daemon, self._log.answer)
        self.events = {
            "client-gone": self._recorder.gone,
            "client-replaced": self._recorder.abandoned,
            "client-given-up": self._recorder.abandoned,
        }
        self.topics[MESSAGES] = self._exchange.hear
        self.requests["sessions"] = self._request

    async def prepare(self, nursery: trio.Nursery) -> None:
        self._daemon.owned.listen(self._recorder.owned_changed)
        self._daemon.inspection.watch_copies(self._recorder.copy_changed)

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._log.run)
        nursery.start_soon(self._exchange.run)

    async def finish(self) -> None:
        await self._log.finish()

    async def _request(self, request: Request) -> SessionList:
        return await Search(self._daemon, self._exchange, request.search or SessionSearch()).run()
