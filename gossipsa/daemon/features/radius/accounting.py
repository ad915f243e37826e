"""Runs RADIUS accounting for moved clients: connects the `Accountant` to charon, the kernel and the mesh."""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import islice
from pathlib import Path

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.ike_daemon import IkeDaemon
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.kernel.xfrm.sad.traffic import TrafficLedger, TrafficMeter
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.charon_run import charon_run
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.attachments import AttachmentError
from gossipsa.core.model.effects import HeardFromGateway, OwnedClientChanged, OwnershipCause, Report
from gossipsa.core.model.inputs import Input, SayToGateway
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.features.radius.accountant import Accountant
from gossipsa.daemon.features.radius.capture import Datagram, capture
from gossipsa.daemon.features.radius.charon_sas import CharonSas
from gossipsa.daemon.features.radius.observer import Observer
from gossipsa.daemon.features.radius.packet import StatusType
from gossipsa.daemon.features.radius.sender import AccountingSender
from gossipsa.daemon.features.radius.served import Now
from gossipsa.daemon.features.radius.servers import PluginSettings, read_plugin_settings
from gossipsa.daemon.features.radius.session import ATTACHMENT
from gossipsa.daemon.features.radius.session_file import (
    SavedSession,
    SavedState,
    read_state,
    write_state,
)
from gossipsa.daemon.features.radius.settings import RadiusSettings
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import ClientId, GatewayName
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.status import RadiusStatus
from gossipsa.wire.codec import encode
from gossipsa.wire.relayed import SESSIONS_A_MESSAGE_MAX, ReportSessions, SeekSessions

_TICK_S = 0.5
_SETTINGS_S = 30.0
_UNCLAIMED_S = 20.0
"""How long after its start the daemon expects to find the clients of the previous instance."""
_AT_ONCE, _SCANNED_AT_ONCE = 256, 1_024
_REKEYS_A_TICK = 16
_COPIES_MAX = 131_072
_MESSAGES_MAX = 1_024
_STAGGER_S, _STAGGER_MAX = 2.0, 5
"""Gateways wait longer by the order of their names, so that only one of them sends a Stop."""
_SAVED_A_SECOND = 200
"""Limits how often a large session file is written."""


class RadiusAccounting:
    """Idle, and without sockets, until charon's configuration names a RADIUS server.

    Args:
        directory: the state directory.
        is_busy: returns True while many clients wait for the kernel or charon. Routine work then pauses.
    """

    def __init__(
        self,
        settings: RadiusSettings,
        charon: CharonSettings,
        *,
        directory: Path,
        kernel: XfrmKernel,
        ike: IkeDaemon,
        owned: OwnedClients,
        inspection: Inspection,
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
        is_busy: Callable[[], bool],
    ) -> None:
        self._settings, self._charon, self._directory = settings, charon, directory
        self._kernel, self._ike = kernel, ike
        self._owned, self._inspection = owned, inspection
        self._tell, self._report, self._is_busy = tell, report, is_busy
        self._plugin = PluginSettings()
        self._daemon = "charon-systemd"
        """The section of strongswan.conf that charon reads first. This guess includes the other one."""
        self._reread = trio.Event()
        self._is_active = False
        self._capture_problem = ""
        self._unknown = 0
        self._ledger = TrafficLedger()
        self._observer = Observer()
        self._sas = CharonSas(charon, connected=self._connected)
        self._sender = AccountingSender(lambda: self._plugin.servers, report=report)
        self._saved = read_state(directory)
        self._accountant = Accountant(
            self._ledger,
            self._saved.sessions if self._saved.charon == charon_run(charon.vici_path) else (),
            submit=self._sender.submit,
            report=report,
            stop_delay_s=self._stop_delay_s,
        )
        self._copies: deque[PackedRecord] = deque(maxlen=_COPIES_MAX)
        """Copies whose sessions may be unserved, and that have not been decoded yet."""
        self._held: set[ClientId] = set()
        """The clients in a takeover that has failed at least once."""
        self._last_live: dict[GatewayName, Now] = {}
        """When each other gateway was last known to be alive. Its abandoned sessions end then."""
        self._heard, self._to_answer = trio.open_memory_channel[HeardFromGateway](_MESSAGES_MAX)

    def status(self) -> RadiusStatus | None:
        """None if charon uses no RADIUS server."""
        if not self._plugin.servers:
            return None
        sessions = self._accountant.served.values()
        unresolved = [server.host for server in self._plugin.servers if not server.addresses]
        return RadiusStatus(
            servers=tuple(server.host for server in self._plugin.servers),
            sessions=len(sessions),
            continued=sum(not served.session.is_charons for served in sessions),
            unknown=self._unknown,
            unserved=len(self._accountant.unserved),
            waiting=len(self._sender),
            capture_problem=f"cannot resolve {unresolved[0]}" if unresolved else self._capture_problem,
            server_problem=self._sender.problem,
        )

    def counts(self) -> dict[str, int]:
        """Counters for the metrics."""
        requests = {
            f"radius_requests_{n}": self._sender.counts[n] for n in ("answered", "unanswered", "dropped")
        }
        return {**requests, "radius_packets_unverified": self._observer.unverified}

    def reread_settings(self) -> None:
        self._reread.set()

    def charon_started(self, *, resumed: bool) -> None:
        self.reread_settings()
        if not resumed:
            self._observer.observations.clear()
            self._accountant.charon_restarted(now=_now())

    def hear(self, heard: HeardFromGateway) -> None:
        """Take a `SeekSessions` or `ReportSessions`. Never blocks. A dropped question is repeated."""
        if isinstance(heard.message, ReportSessions):
            self._accountant.unserved.hear(heard.message, now_s=trio.current_time())
        elif self._is_active:
            with suppress(trio.WouldBlock):
                self._heard.send_nowait(heard)

    async def run(self) -> None:
        """Follow charon's settings, and work while they name a server, until cancelled."""
        async with trio.open_nursery() as nursery:
            listening, endpoints = trio.CancelScope(), frozenset[object]()
            while True:
                self._reread = trio.Event()
                self._plugin = await trio.to_thread.run_sync(
                    read_plugin_settings, self._daemon, self._plugin, abandon_on_cancel=True
                )
                self._observer.use(self._plugin.servers)
                wanted = frozenset(each for server in self._plugin.servers for each in server.endpoints())
                if wanted != endpoints or self._capture_problem:
                    listening.cancel()
                    listening, endpoints = trio.CancelScope(), wanted
                    nursery.start_soon(self._capture, listening)
                if self._plugin.servers and not self._is_active:
                    self._activate(nursery)
                with trio.move_on_after(_SETTINGS_S):
                    await self._reread.wait()

    async def finish(self) -> None:
        """Store the sessions for the next instance."""
        if self._is_active:
            self._learn()
            await self._save()

    def _activate(self, nursery: trio.Nursery) -> None:
        try:
            meter = self._kernel.traffic_meter(self._ledger)
        except KernelError as error:
            self._fail(str(error))
            return
        self._is_active = True
        for request in self._saved.requests:
            self._sender.submit(request)
        for record in self._owned.records():
            cause = OwnershipCause.ADOPTED
            self._client_changed(
                OwnedClientChanged(client=record.client, before=None, after=record, cause=cause)
            )
        self._owned.listen(self._client_changed)
        self._inspection.watch_orphaned_copies(self._copies.append)
        for task in (
            meter.run,
            self._sas.run,
            self._sender.run,
            self._answer,
            self._command_charon,
            self._keep,
        ):
            nursery.start_soon(task)
        nursery.start_soon(self._account, meter)

    def _client_changed(self, change: OwnedClientChanged) -> None:
        self._accountant.client_changed(change, now=_now())

    def _connected(self, daemon: str) -> None:
        if daemon and daemon != self._daemon:
            self._daemon = daemon
            self.reread_settings()

    async def _capture(self, scope: trio.CancelScope) -> None:
        def take(datagram: Datagram) -> None:
            self._observer.hear(datagram, now_s=trio.current_time())

        endpoints = frozenset(each for server in self._plugin.servers for each in server.endpoints())
        with scope:
            try:
                async with trio.open_nursery() as nursery:
                    if endpoints:
                        await nursery.start(capture, endpoints, take)
                    self._capture_problem = ""
            except* OSError as errors:
                self._fail(f"cannot use a packet socket: {errors.exceptions[0]}")

    def _fail(self, problem: str) -> None:
        if problem != self._capture_problem:
            self._report(Report(event="radius-capture-failed", detail=problem))
        self._capture_problem = problem

    async def _account(self, meter: TrafficMeter) -> None:
        accountant = self._accountant
        while True:
            await trio.sleep(_TICK_S)
            self._last_live |= dict.fromkeys(self._inspection.live_peers(), _now())
            self._learn()
            await self._review_unlearned()
            accountant.finish_departures(now=_now())
            if not self._is_busy():
                due: list[ClientId] = []
                async for clients in in_turns(tuple(accountant.served), _SCANNED_AT_ONCE):
                    due += accountant.updates_due(clients, now=_now())
                sessions = accountant.to_read(due)
                # `CounterReader` reports a kernel that does not answer.
                with suppress(KernelError):
                    await meter.read([sa for served in sessions.values() for sa in served.sas])
                    accountant.were_read(sessions, now=_now())
                await self._replicate()
                self._review_copies()
            await self._seek()

    def _learn(self) -> None:
        now, observations = _now(), self._observer.observations
        for port, heard in tuple(observations.items()):
            sa = self._sas.by_id.get(port)
            if sa is not None and self._accountant.learn(heard, sa, self._plugin, now=now):
                del observations[port]
        self._observer.expire(now_s=now.steady_s)

    async def _review_unlearned(self) -> None:
        unknown, now = 0, _now()
        async for clients in in_turns(self._accountant.unlearned(), _SCANNED_AT_ONCE):
            unknown += self._accountant.review_unlearned(clients, self._sas.by_spis, self._plugin, now=now)
        self._unknown = unknown

    async def _replicate(self) -> None:
        changed = self._accountant.changed
        for client in tuple(islice(changed, 2 * _AT_ONCE)):
            changed.pop(client, None)
            if (served := self._accountant.served.get(client)) is not None:
                with suppress(AttachmentError):
                    await self._owned.attach(client, ATTACHMENT, encode(served.snapshot(_now())))

    def _review_copies(self) -> None:
        """Seek the sessions of clients whose takeover has failed, or whose copy was dropped."""
        inspection = self._inspection
        held = inspection.held_copies()
        self._copies.extend(copy for client, copy in held.items() if client not in self._held)
        self._held = set(held)
        for _ in range(min(_AT_ONCE, len(self._copies))):
            copy = self._copies.popleft()
            has_left = inspection.has_left(copy.owner)
            ended = None if has_left else self._last_live.get(copy.owner)
            self._accountant.copy_unserved(copy.unpack(), has_owner_left=has_left, now=_now(), ended=ended)

    async def _seek(self) -> None:
        unserved, now_s = self._accountant.unserved, trio.current_time()
        stops = unserved.stops(now_s=now_s)
        for key, stop in stops.items():
            self._sender.submit(stop)
            self._report(Report(event="radius-session-stopped", client=key.client))
            self._accountant.is_unsaved = True
        async for keys in in_turns(tuple(stops), SESSIONS_A_MESSAGE_MAX):
            await self._tell_all(ReportSessions(stopped=tuple(keys)))
        async for sessions in in_turns(unserved.questions(now_s=now_s), SESSIONS_A_MESSAGE_MAX):
            await self._tell_all(SeekSessions(sessions=tuple(sessions)))

    async def _answer(self) -> None:
        async for heard in self._to_answer:
            assert isinstance(heard.message, SeekSessions)
            answer = self._accountant.answer(heard.message, is_pending=self._is_pending)
            if answer != ReportSessions():
                await self._tell(SayToGateway(to=heard.sender, message=answer))

    def _is_pending(self, client: ClientId) -> bool:
        """True during this gateway's first attempt to take a client over."""
        return client not in self._held and self._inspection.takeover_state(client) is not None

    async def _tell_all(self, message: SeekSessions | ReportSessions) -> None:
        for name in self._inspection.live_peers():
            await self._tell(SayToGateway(to=name, message=message))

    def _stop_delay_s(self) -> float:
        rank = sum(name < self._inspection.name for name in self._inspection.live_peers())
        return self._settings.stop_delay_s + _STAGGER_S * min(rank, _STAGGER_MAX)

    async def _command_charon(self) -> None:
        """End expired sessions and request rekeys, apart from `_account` because charon may be slow."""
        accountant = self._accountant
        while True:
            await trio.sleep(_TICK_S)
            # An expired session is tried again, and the follower of charon reports its absence.
            expired: dict[IkeSpis, bool] = {}
            async for clients in in_turns(tuple(accountant.served), _SCANNED_AT_ONCE):
                expired |= accountant.expired(clients, now=_now())
            with suppress(IkeDaemonError):
                await self._sas.terminate(expired)
            for client in () if self._is_busy() else tuple(islice(accountant.to_rekey, _REKEYS_A_TICK)):
                spis, served = accountant.to_rekey.pop(client, None), accountant.served.get(client)
                if spis is not None and served is not None and served.state.ike_sa.spis == spis:
                    try:
                        await self._ike.rekey_ike_sa(client)
                    except IkeDaemonError:
                        accountant.to_rekey[client] = spis

    async def _keep(self) -> None:
        """Write the session file whenever it is outdated."""
        accountant, began_s, has_stops = self._accountant, trio.current_time(), bool(self._saved.requests)
        while True:
            await trio.sleep(max(1.0, len(accountant.served) / _SAVED_A_SECOND))
            if self._owned.has_settled and trio.current_time() - began_s > _UNCLAIMED_S:
                is_same = self._saved.charon == charon_run(self._charon.vici_path)
                accountant.close_unclaimed(is_same_charon=is_same, now=_now())
            if accountant.is_unsaved or (has_stops and not self._sender):
                has_stops = await self._save()

    async def _save(self) -> bool:
        """Write the session file. Returns whether it has requests."""
        self._accountant.is_unsaved = False
        charon = charon_run(self._charon.vici_path)
        sessions: list[SavedSession] = self._accountant.unclaimed if charon == self._saved.charon else []
        async for some in in_turns(self._accountant.to_save(), _AT_ONCE):
            sessions += (served.save(client, self._ledger, _now()) for client, served in some)
        requests = tuple(it for it in self._sender.unanswered() if it.status is not StatusType.INTERIM_UPDATE)
        state = SavedState(charon=charon, sessions=tuple(sessions), requests=requests)
        try:
            await trio.to_thread.run_sync(write_state, self._directory, state)
        except OSError as error:
            self._report(Report(event="state-write-failed", detail=f"{self._directory}: {error.strerror}"))
        return bool(requests)


def _now() -> Now:
    return Now(trio.current_time(), time.time())
