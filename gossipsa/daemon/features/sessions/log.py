"""This gateway's session log. Only its own task and operators' queries ever wait for the disk."""

import math
from collections.abc import Callable
from functools import partial

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.core.model.effects import Report
from gossipsa.daemon.clock import unix_ms
from gossipsa.daemon.features.sessions.database import Database, SessionLogError
from gossipsa.daemon.features.sessions.messages import Answer, Fetch, Find
from gossipsa.daemon.features.sessions.recorder import Recorder
from gossipsa.daemon.features.task import Daemon
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.plain_text import encodable

_INTERVAL_S = 1.0
_UPKEEP_S = 60.0
"""How often the log notes that its owners still run, and deletes old sessions."""
_RETRY_S = 10.0
_SAVE_S = 1.0
_YIELDING_S = 5.0
"""How long writing waits for a failover to finish, so that it takes no processor time from it."""
_CATCHING_UP_S = 0.5
"""How long a query waits for the changes that are queued."""
_WRITTEN_AT_ONCE, _UNPACKED_AT_ONCE = 500, 64
_DAY_MS = 86_400_000


class SessionLog:
    """Writes the recorder's changes, and answers questions."""

    def __init__(self, daemon: Daemon, recorder: Recorder) -> None:
        self._daemon, self._recorder = daemon, recorder
        self._database = Database(daemon.configuration().state_directory)
        self._thread = trio.CapacityLimiter(1)
        self._wake, self._written = trio.Event(), trio.Event()
        self._has_begun = False
        self._problem = ""
        self._upkeep_s = -math.inf

    async def run(self) -> None:
        while True:
            self._wake, written, self._written = trio.Event(), self._written, trio.Event()
            with RequestBoundary("session log", self._daemon.report) as boundary:
                await self._turn()
            written.set()
            until_s = trio.current_time() + (_RETRY_S if self._problem or boundary.failure else _INTERVAL_S)
            while not self._wake.is_set() and trio.current_time() < until_s + self._delay_s():
                with trio.move_on_after(_INTERVAL_S):
                    await self._wake.wait()
                self._recorder.look()

    def _delay_s(self) -> float:
        return _YIELDING_S if self._daemon.is_moving_clients() else 0.0

    async def finish(self) -> None:
        self._upkeep_s = -math.inf
        await self._flush(within_s=_SAVE_S)

    async def _flush(self, *, within_s: float) -> bool:
        """Write what is queued. Returns False if that takes too long."""
        self._wake.set()
        with trio.move_on_after(within_s) as waited:
            await self._written.wait()
        return not waited.cancelled_caught

    async def answer(self, question: Find | Fetch) -> Answer:
        if not self._daemon.configuration().log.session_days:
            return Answer("its session log is turned off")
        try:
            if isinstance(question, Fetch):
                entries = await self._call(partial(self._database.fetch, question.clients))
                return Answer(entries=tuple(map(self._recorder.with_standing, entries)))
            is_current = (self._has_begun and not self._recorder) or await self._flush(
                within_s=_CATCHING_UP_S
            )
            begins_ms, found = await self._call(partial(self._database.find, question))
        except SessionLogError as error:
            self._fail(error)
            return Answer(f"its session log cannot be read: {self._problem}")
        if self._problem:
            problem = f"its session log lacks recent changes: {self._problem}"
        else:
            problem = "" if is_current else "its session log is still being written; ask again"
        return Answer(problem, begins_ms, tuple(found))

    async def _turn(self) -> None:
        days = self._daemon.configuration().log.session_days
        was_on, self._recorder.is_on = self._recorder.is_on, bool(days)
        try:
            if days:
                await self._keep(days)
            elif was_on or self._problem:
                self._has_begun = False
                self._recorder.clear()
                await self._call(self._database.delete)
        except SessionLogError as error:
            self._fail(error)
        else:
            if self._problem:
                self._daemon.report(Report(event="session-log-resumed"))
            self._problem = ""

    async def _keep(self, days: int) -> None:
        if not self._has_begun or self._recorder.has_dropped:
            await self._call(partial(self._database.begin, now_ms=unix_ms()))
            await self._write_queue()
            self._recorder.has_dropped = False
            await self._note_all()
            self._has_begun = True
        # Before the queue is written, so that no owner counts as seen after an end that the log lacks.
        owners = self._recorder.look()
        await self._write_queue()
        if trio.current_time() >= self._upkeep_s + _UPKEEP_S:
            self._upkeep_s = trio.current_time()
            await self._call(partial(self._database.write, (), owners))
            if await self._call(partial(self._database.expire, before_ms=unix_ms() - days * _DAY_MS)):
                self._upkeep_s = -math.inf

    async def _write_queue(self) -> None:
        """Later changes wait for the next turn, so that a busy gateway does not write without a pause."""
        for _ in range(0, len(self._recorder), _WRITTEN_AT_ONCE):
            changes = self._recorder.take(_WRITTEN_AT_ONCE)
            try:
                await self._call(partial(self._database.write, changes, {}))
            except SessionLogError:
                self._recorder.put_back(changes)
                raise

    async def _note_all(self) -> None:
        """Queue all records. There are some only if the log was off or failing."""
        inspection = self._daemon.inspection
        clients = (*(each.client for each in inspection.owned_records()), *inspection.copied_clients())
        async for some in in_turns(clients, _UNPACKED_AT_ONCE):
            for client in some:
                copy = inspection.packed_copy(client)
                if record := inspection.owned_record(client) or (copy and copy.unpack()):
                    self._recorder.stored(record)

    def _fail(self, error: SessionLogError) -> None:
        problem = encodable(str(error))[:512]
        if not self._problem or "damaged" in problem:
            self._daemon.report(Report(event="session-log-failed", detail=problem))
        self._has_begun, self._problem = False, problem

    async def _call[T](self, call: Callable[[], T]) -> T:
        return await trio.to_thread.run_sync(call, limiter=self._thread, abandon_on_cancel=True)
