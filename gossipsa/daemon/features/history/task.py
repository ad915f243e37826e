"""Stores the failover history, and exchanges it with the other gateways."""

import logging
import math
import time
from functools import partial

import trio

from gossipsa.core.model.effects import HeardFromGateway, Report
from gossipsa.core.model.inputs import SayToGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.admin.request import Request
from gossipsa.daemon.features.absences import Absences
from gossipsa.daemon.features.history import ledger
from gossipsa.daemon.features.history.client_counts import ClientCounts
from gossipsa.daemon.features.history.entries import FailoverHistory, with_last_entries
from gossipsa.daemon.features.history.recorder import Recorder
from gossipsa.daemon.features.history.serving_mark import ServingMark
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
_JOINING_S = 5.0
"""After a start, the other gateways get this long to send their accounts of this gateway's failure."""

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
        self._counts = ClientCounts(daemon, topic=_TOPIC)
        self._absences = Absences(daemon)
        self._mark = ServingMark(self._file.with_name("serving"), daemon.inspection.boot)
        self._started_s = trio.current_time()
        self._recorder = Recorder(
            daemon.inspection,
            now_s=trio.current_time,
            unix_s=time.time,
            fails_back=bool(daemon.configuration().gateway.takeover.return_after_ns),
            stored=self._ledger,
            reported=self._counts.reported,
            changed=self._waiting.unpark_all,
        )
        self.events = {**self._recorder.handlers, "client-adopted": self._client_adopted}
        self.topics[Topic(_TOPIC)] = self._hear
        self.requests["history"] = self._request

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)
        nursery.start_soon(self._repeat)
        nursery.start_soon(self._counts.run)
        nursery.start_soon(partial(self._absences.watch, is_needed=lambda: bool(self._recorder.unrecorded())))

    async def before_stop(self) -> None:
        # Only this gateway knows why its clients left, and it may never return.
        await self._share()
        await trio.sleep_until(self._shared_s + _SENDING_S)

    async def finish(self) -> None:
        self._is_unsaved |= self._ledger.add(self._recorder.take_changes())
        await self._save(has_clients=False)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        # An entry from a clock that ran ahead must not hide all later ones.
        until_s = time.time() + _CLOCKS_S
        return with_last_entries(status, [each for each in self._ledger.entries() if each.time < until_s])

    async def _request(self, _: Request) -> FailoverHistory:
        return FailoverHistory(self._ledger.entries())

    def _hear(self, heard: HeardFromGateway) -> None:
        assert isinstance(heard.message, AskGateway)
        if heard.message.subject:
            self._counts.hear(heard.sender, heard.message)
        else:
            self._is_unsaved |= self._ledger.add(ledger.decode(heard.message.body))

    def _client_adopted(self, _: Report) -> None:
        self._mark.left = None

    def _record_unseen_failures(self) -> None:
        """Record the failures that begin no takeover, because no gateway with copies has outlived them."""
        for name in self._absences.failed().intersection(self._recorder.unrecorded()):
            self._recorder.record_silence(name)
        has_joined = trio.current_time() - self._started_s >= _JOINING_S
        if self._mark.left and has_joined and self._daemon.inspection.has_settled:
            (instance, since), self._mark.left = self._mark.left, None
            # IKEv1 peers that charon has kept are not adopted.
            if not self._daemon.inspection.driver.ikev1_peers():
                self._recorder.record_restart(instance, since=since)

    async def _run(self) -> None:
        while True:
            with trio.move_on_after(_INTERVAL_S):
                await self._waiting.park()
            await trio.sleep(_GATHERING_S)
            self._record_unseen_failures()
            await self._share()
            await self._save(has_clients=bool(self._counts.own()))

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
        self._counts.set_peers({name: name in self._informed for name in peers})
        for rank, (name, instance) in enumerate(peers.items()):
            accounts = changes
            if name not in self._informed:
                self._informed[name] = instance
                accounts = [it for it in self._ledger if rank < _RELAYED_TO or it.author == inspection.name]
            for body in ledger.in_messages(accounts):
                message = AskGateway(number=0, topic=_TOPIC, body=body)
                self._shared_s = trio.current_time()
                await self._daemon.tell(SayToGateway(to=name, message=message))

    async def _save(self, *, has_clients: bool) -> None:
        async with self._saving:
            is_unsaved, self._is_unsaved = self._is_unsaved, False
            try:
                if is_unsaved:
                    await trio.to_thread.run_sync(replace_file, self._file, ledger.encode(self._ledger))
                if self._mark.left is None:
                    await self._mark.set(has_clients=has_clients)
            except OSError as error:
                if not self._has_warned:
                    logger.warning("cannot write to %s: %s; retrying", self._file.parent, error.strerror)
                self._is_unsaved = self._has_warned = True
            else:
                self._has_warned = False
