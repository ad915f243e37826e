"""Stores the failover history, and exchanges it with the other gateways."""

import logging
import math
import time

import trio
from msgspec.structs import replace

from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import SayToGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.admin.request import Request
from gossipsa.daemon.features.history import ledger
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.daemon.features.history.recorder import Recorder
from gossipsa.daemon.features.task import Daemon, Task, Topic
from gossipsa.identifiers import GatewayName
from gossipsa.key_files import replace_file
from gossipsa.status import GatewayStatus

_TOPIC = "history"
_INTERVAL_S = 1.0
_GATHERING_S = 0.2
_SENDING_S = 0.2
"""The time that a message gets to leave before the daemon stops."""
_REPEAT_S = 300.0
"""Messages are not acknowledged, so all accounts are repeated to one gateway after the other."""
_PEERS_MAX = 256
_RELAYED_TO = 8
"""The nearest gateways also get the accounts of other authors, which may be gone for good."""
_CLOCKS_S = 60.0

logger = logging.getLogger(__name__)


class HistoryTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._file = daemon.configuration().state_directory / "history"
        self._ledger = ledger.Ledger()
        self._ledger.add(ledger.read(self._file))
        self._is_unsaved = self._has_warned = False
        self._saving = trio.Lock()
        self._informed: dict[GatewayName, object] = {}
        """The instances that were sent the stored accounts, the longest ago first."""
        self._shared_s = -math.inf
        self._waiting = trio.lowlevel.ParkingLot()
        self._recorder = Recorder(
            daemon.inspection,
            now_s=trio.current_time,
            unix_s=time.time,
            fails_back=bool(daemon.configuration().gateway.takeover.return_after_ns),
            last_holder=self._ledger.last_holder,
            changed=self._waiting.unpark_all,
        )
        self.events = self._recorder.handlers
        self.topics[Topic(_TOPIC)] = self._hear
        self.requests["history"] = self._request

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)
        nursery.start_soon(self._repeat)

    async def before_stop(self) -> None:
        # Only this gateway knows why its clients left, and it may never return.
        await self._share()
        await trio.sleep_until(self._shared_s + _SENDING_S)

    async def finish(self) -> None:
        self._is_unsaved |= self._ledger.add(self._recorder.take_changes())
        await self._save()

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        # An entry from a clock that ran ahead must not hide all later ones.
        until_s = time.time() + _CLOCKS_S
        past = [each for each in reversed(self._ledger.entries()) if each.time < until_s]
        unplanned = (each for each in past if not each.planned)
        return replace(status, last_move=next(iter(past), None), last_failover=next(unplanned, None))

    async def _request(self, _: Request) -> FailoverHistory:
        return FailoverHistory(self._ledger.entries())

    def _hear(self, heard: HeardFromGateway) -> None:
        assert isinstance(heard.message, AskGateway)
        self._is_unsaved |= self._ledger.add(ledger.decode(heard.message.body))

    async def _run(self) -> None:
        while True:
            with trio.move_on_after(_INTERVAL_S):
                await self._waiting.park()
            await trio.sleep(_GATHERING_S)
            await self._share()
            await self._save()

    async def _repeat(self) -> None:
        while True:
            await trio.sleep(_REPEAT_S)
            if self._informed:
                del self._informed[next(iter(self._informed))]

    async def _share(self) -> None:
        if changes := self._recorder.take_changes():
            self._is_unsaved |= self._ledger.add(changes)
        inspection = self._daemon.inspection
        peers = {
            name: inspection.standby(name)
            for name in inspection.live_peers()[:_PEERS_MAX]
            if inspection.serves_clients(name)
        }
        self._informed = {name: it for name, it in self._informed.items() if (name, it) in peers.items()}
        for rank, (name, instance) in enumerate(peers.items()):
            accounts = changes
            if name not in self._informed:
                self._informed[name] = instance
                accounts = [it for it in self._ledger if rank < _RELAYED_TO or it.author == inspection.name]
            for body in ledger.in_messages(accounts):
                message = AskGateway(number=0, topic=_TOPIC, body=body)
                self._shared_s = trio.current_time()
                await self._daemon.tell(SayToGateway(to=name, message=message))

    async def _save(self) -> None:
        async with self._saving:
            if not self._is_unsaved:
                return
            self._is_unsaved = False
            try:
                await trio.to_thread.run_sync(replace_file, self._file, ledger.encode(self._ledger))
            except OSError as error:
                if not self._has_warned:
                    logger.warning("cannot write %s: %s; retrying", self._file, error.strerror)
                self._is_unsaved = self._has_warned = True
            else:
                self._has_warned = False
