"""The loop: plans each client that has changed, and runs the planned steps in batches.

Different steps run side by side, so that deleting SAs or lifting a block never waits for the IKE daemon.

A large takeover has one order of work: traffic, then the imports of clients that have sent a request, then
the other imports. Imports run in rounds with one activation each. During a round, the core and the counter
reader put off what can wait, which would otherwise prolong each client's pause.
"""

import heapq
import math
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count, islice

from gossipsa.backends.reconciler import (
    arrival,
    imports,
    live_sas,
    liveness_checks,
    orders,
    plan,
    removal,
    repair,
    requests,
)
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.entry import (
    Empty,
    Entry,
    KernelOnly,
    Retry,
    Serving,
    Staged,
    Step,
    Suspended,
)
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.runtime import Nursery, Signal
from gossipsa.core.model.effects import ActivateClient, InstallClient
from gossipsa.core.model.inputs import ImportsRunning, Input

BATCH_MAX = dict.fromkeys(Step, 256) | {
    Step.INSTALL: 64,
    Step.FORWARD: 128,
    Step.IMPORT: imports.BATCH_MAX,
    Step.REKEY: 64,
    Step.REPLACE_KEYS: 16,
    Step.INSPECT: 1024,
}
_FIRST_INSTALLS = 4
"""The first batch is small, so that its clients are redirected early. Each further one is twice as large."""
_ACTIVATION_DELAY_S = 1.0
"""How long activations yield to clients without traffic. Clients retransmit IKE requests after seconds."""
_READY_PER_STAGED = 4
"""They stop waiting for redirected clients once this many are ready for each, because some never answer."""
_GATHERING_S = 1.0
"""While a large takeover is being committed, clients' requests wait this long, so that they share a round."""
_STALLED_S, _COMMITS_MAX_S = 2.0, 90.0
"""The same as `Loop.quiet_s` and `import_wait_s`, while a large takeover is being committed."""
PRECEDENCE_MAX_S = 5.0
"""How long other work yields to a round without progress, and clients with a request to traffic."""
_ARRIVALS = (InstallClient, ActivateClient)


@dataclass(slots=True)
class _Queue:
    step: Step
    can_wait: bool
    entries: OrderedDict[Entry, None] = field(default_factory=OrderedDict)
    since_s: float = 0.0
    """When the queue was last empty."""

    def take(self, size: int) -> list[Entry]:
        return [self.entries.popitem(last=False)[0] for _ in range(min(size, len(self.entries)))]


class Loop:
    """Runs the steps for the clients of a host.

    Args:
        answer: passes inputs to the core; may block.

    Attributes:
        progress: notified after each batch.
        unanswered: the number of effects that are not finished.
    """

    quiet_s = 0.25
    """Imports that can wait begin once no client has arrived for this long."""
    import_wait_s = 30.0
    """They wait no longer than this, because only the IKE daemon follows a client's NAT mapping."""

    def __init__(self, host: Host, *, answer: Callable[[Sequence[Input]], Awaitable[None]]) -> None:
        self.host = host
        self.answer = answer
        self.progress = Signal(host.runtime)
        self.unanswered = 0
        self._import_rounds = imports.ImportRounds(self._is_awaited)
        self.steps: dict[Step, Callable[[Host, Batch], Awaitable[None]]] = {
            Step.INSTALL: arrival.install,
            Step.FORWARD: arrival.forward,
            Step.ACTIVATE: arrival.activate,
            Step.IMPORT: self._import_rounds,
            Step.CUT_OFF: removal.cut_off,
            Step.CLEAR: removal.clear,
            Step.RENUMBER: live_sas.renumber,
            Step.CLOSE_WINDOW: live_sas.close_windows,
            Step.SET_MESSAGE_ID: requests.set_message_ids,
            Step.EXPECT_REQUEST: requests.expect_requests,
            Step.REKEY: requests.rekey,
            Step.BLOCK: live_sas.block,
            Step.INSPECT: repair.inspect,
            Step.REPLACE_KEYS: repair.replace_keys,
        }
        self._queues = {(step, waits): _Queue(step, waits) for step in Step for waits in (False, True)}
        self._queued: dict[Entry, _Queue] = {}
        self._running: Counter[Step] = Counter()
        self._timers: list[tuple[float, int, Entry]] = []
        self._serials = count()
        self._changed = Signal(host.runtime)
        self._has_started = False
        self._install_size = _FIRST_INSTALLS
        self._arrived_s = self._round_began_s = self._round_ended_s = -math.inf
        self._unsent = 0
        self._has_precedence = self._is_askers_round = False

    @property
    def is_taking_over(self) -> bool:
        """True while many clients are waiting for traffic or for the IKE daemon."""
        if self._has_precedence or self._unsent > imports.BATCH_MAX:
            return True
        return self._has_many and self.host.runtime.now_s() < self._arrived_s + _STALLED_S

    @property
    def is_importing(self) -> bool:
        """True while a round of a large import runs and makes progress."""
        return self._has_precedence and not self._has_room(Step.IMPORT)

    def waiting(self) -> int:
        """Return how much work is in progress or due now, roughly in clients."""
        queued = len(self._queued) - len(self._queues[Step.IMPORT, True].entries)
        return max(self.unanswered, queued + self._running.total()) + len(self.host.answers)

    def submit(self, entry: Entry, effect: orders.ClientEffect) -> None:
        entry.backlog.append(effect)
        self.unanswered += 1
        self.replan(entry)

    def reserve(self, entries: Sequence[Entry], step: Step) -> None:
        """Leave new entries to a step that has its own queue, until `release`."""
        for entry in entries:
            entry.running = step
        self.unanswered += len(entries)
        self._unsent += len(entries)
        self._changed.notify()

    def release(self, batch: Batch) -> None:
        """Take reserved entries back. Those without an error are `Forwarding`."""
        self.unanswered -= len(batch.all)
        self._unsent -= len(batch.all)
        self._arrived_s = self.host.runtime.now_s()
        for entry in batch.all:
            entry.running = None
            if entry.backlog or entry in batch.errors:
                self.replan(entry)
            else:
                self.host.table.note_forwarding(entry)
        self._changed.notify()

    def postpone(self, entry: Entry, step: Step, delay_s: float, *, failures: int) -> None:
        due_s = self.host.runtime.now_s() + delay_s
        entry.retries[step] = Retry(failures, due_s)
        heapq.heappush(self._timers, (due_s, next(self._serials), entry))
        self._changed.notify()

    def retry_now(self) -> None:
        """Plan the clients again that may have been waiting for the IKE daemon."""
        for entry in tuple(self.host.table.entries.values()):
            if entry.retries or self.host.blocks.has(entry):
                for step in (Step.IMPORT, Step.CUT_OFF, Step.CLEAR):
                    entry.retries.pop(step, None)
                self.replan(entry)

    def replan(self, entry: Entry) -> None:
        """Answer a client's finished effects, accept its next one, and queue it for its next step."""
        host = self.host
        if entry.running or not self._has_started or host.table.entries.get(entry.client) is not entry:
            return
        while True:
            if entry.order is None and entry.backlog:
                orders.accept(host, entry, entry.backlog.pop(0))
            step = self._next_step(entry)
            if entry.order is None or plan.delays_answer(entry, step):
                break
            order, entry.order = entry.order, None
            self.unanswered -= 1
            if isinstance(order.effect, _ARRIVALS):
                self._arrived_s = host.runtime.now_s()
            if (answer := orders.answer(host, entry, order)) is not None:
                host.answers.append(answer)
            if not entry.backlog:
                break
        if step is Step.IMPORT:
            liveness_checks.answer_kept_check(host, entry)
        self._enqueue(entry, None if step is None else self._queues[step, plan.can_wait(entry, step)])
        if step is Step.IMPORT and self._has_many and plan.has_request(entry):
            self._queued[entry].entries.move_to_end(entry, last=False)
        host.table.refresh(entry)
        is_gone = step is None and isinstance(entry.phase, Empty)
        if is_gone and not entry.has_stale_routes and not host.blocks.has(entry):
            host.table.close(entry)
        self._changed.notify()

    async def run(self, nursery: Nursery) -> None:
        host, runtime = self.host, self.host.runtime
        self._has_started = True
        for entry in tuple(host.table.entries.values()):
            self.replan(entry)
        while True:
            while self._timers and self._timers[0][0] <= runtime.now_s():
                self.replan(heapq.heappop(self._timers)[2])
            wake_s = self._timers[0][0] if self._timers else math.inf
            for queue in self._queues.values():
                while queue.entries and self._has_room(queue.step):
                    if (due_s := self._due_s(queue)) > runtime.now_s():
                        wake_s = min(wake_s, due_s)
                        break
                    nursery.start_soon(partial(self._run_batch, queue.step, self._take(queue)))
            wake_s = min(wake_s, self._announce_round())
            if host.answers:
                answers = host.answers[:]
                await self.answer(answers)
                del host.answers[: len(answers)]
                continue
            self.progress.notify()
            with runtime.move_on_at(wake_s):
                await self._changed.wait()

    async def perform(self, step: Step, batch: Batch) -> None:
        await self.steps[step](self.host, batch)

    @property
    def _has_many(self) -> bool:
        table = self.host.table
        return len(table.unconfirmed) + len(table.not_imported) + self._unsent > imports.BATCH_MAX

    def _announce_round(self) -> float:
        """Tell the core whether imports have precedence. Return when that ends at the latest."""
        # A client that has roamed is cleared and installed again, and has no traffic meanwhile.
        is_working = not self._has_room(Step.IMPORT) or self._running[Step.CLEAR] > 0
        until_s = max(self._round_began_s, self._import_rounds.progress_s) + PRECEDENCE_MAX_S
        is_large = self._has_many or self._has_precedence
        has_precedence = is_working and is_large and self.host.runtime.now_s() < until_s
        if has_precedence != self._has_precedence:
            self._has_precedence = has_precedence
            self.host.answers.append(ImportsRunning(has_precedence))
        return until_s if has_precedence else math.inf

    def _next_step(self, entry: Entry) -> Step | None:
        for step in plan.steps_for(entry, self.host.blocks):
            if step not in entry.retries or entry.retries[step].due_s <= self.host.runtime.now_s():
                return step
        return None

    def _enqueue(self, entry: Entry, queue: _Queue | None) -> None:
        if self._queued.get(entry) is queue:
            return
        if entry in self._queued:
            del self._queued.pop(entry).entries[entry]
        if queue is not None:
            if not queue.entries:
                queue.since_s = self.host.runtime.now_s()
            queue.entries[entry] = None
            self._queued[entry] = queue

    def _has_room(self, step: Step) -> bool:
        if step in (Step.ACTIVATE, Step.IMPORT):
            # An activation occupies the IKE daemon, which would prolong the pause of suspended clients.
            return not self._running[Step.ACTIVATE] and not self._running[Step.IMPORT]
        # The IKE daemon imports one batch while the kernel gets the keys of the previous one.
        return self._running[step] < (2 if step is Step.INSTALL else 1)

    @property
    def _is_installing(self) -> bool:
        return bool(self._running[Step.INSTALL] or self._queues[Step.INSTALL, False].entries)

    def _due_s(self, queue: _Queue) -> float:
        if (
            queue.step is Step.IMPORT
            and not queue.can_wait
            and self._has_many
            and not self.host.table.suspended
        ):
            if self._unsent:
                return queue.since_s + PRECEDENCE_MAX_S
            if self.host.table.unconfirmed and not self._others_are_due:
                # The core commits only between rounds. It needs that time even if requests never stop coming.
                # On a slow host the rounds are long, and would otherwise leave it ever less of the time.
                took_s = min(self._round_ended_s - self._round_began_s, PRECEDENCE_MAX_S)
                gathered_s = max(queue.since_s, self._round_ended_s) + _GATHERING_S
                return max(gathered_s, self._round_ended_s + took_s) if took_s > 0 else gathered_s
        if not queue.can_wait or (queue.step is Step.IMPORT and self.host.has_few_arrivals):
            return -math.inf
        if queue.step is Step.IMPORT and self.host.table.unconfirmed and self._has_many:
            # Until the core has committed a client, the client has no new copies.
            return min(self._arrived_s + _STALLED_S, queue.since_s + _COMMITS_MAX_S)
        if queue.step is Step.IMPORT:
            return min(max(self._arrived_s, queue.since_s) + self.quiet_s, queue.since_s + self.import_wait_s)
        coming = len(self.host.table.staged) + self._running[Step.FORWARD]
        is_early = self._is_installing or coming * _READY_PER_STAGED > len(queue.entries)
        return queue.since_s + _ACTIVATION_DELAY_S if is_early else -math.inf

    @property
    def _others_are_due(self) -> bool:
        others = self._queues[Step.IMPORT, True]
        return bool(others.entries) and self._due_s(others) <= self.host.runtime.now_s()

    def _is_awaited(self, running: list[Entry]) -> bool:
        """True if a client waits for this round's activation, or for the next round."""
        if self._queues[Step.ACTIVATE, False].entries or self._queues[Step.ACTIVATE, True].entries:
            return True
        clients = (*running, *islice(self._queues[Step.IMPORT, False].entries, 1))
        return any(map(plan.has_request, clients))

    def _begin_round(self) -> list[Entry]:
        self._round_began_s, size = self.host.runtime.now_s(), imports.BATCH_MAX
        askers, others = self._queues[Step.IMPORT, False], self._queues[Step.IMPORT, True]
        # A round that has ended early has put its remaining clients at the end.
        askers.entries = OrderedDict.fromkeys(sorted(askers.entries, key=plan.urgency))
        entries = askers.take(size)
        self._is_askers_round = not self._others_are_due and bool(self.host.table.unconfirmed)
        if self._is_askers_round:
            return entries
        for entry in [
            each for each in islice(others.entries, 2 * size) if self.host.ike.is_imported_last(each.state)
        ]:
            others.entries.move_to_end(entry)
        return entries + others.take(size - len(entries))

    def _take(self, queue: _Queue) -> Batch:
        size = BATCH_MAX[queue.step]
        if queue.step is Step.INSTALL:
            size, self._install_size = self._install_size, min(2 * self._install_size, size)
        is_round = queue.step is Step.IMPORT and (self._has_many or self._has_precedence)
        batch = Batch(self._begin_round() if is_round else queue.take(size))
        for entry in batch.all:
            del self._queued[entry]
            entry.running = queue.step
        self._running[queue.step] += 1
        return batch

    async def _import_rivals_first(self, batch: Batch) -> None:
        """Import the peers' earlier connections, which may be dead. The last import gets the traffic."""
        beside = (entry for entry in batch if isinstance(entry.goal, Staged) and entry.goal.is_beside)
        rivals = [rival for entry in beside for rival in self.host.rivals(entry)]
        rivals = [rival for rival in rivals if isinstance(rival.goal, Serving)]
        for rival in rivals:
            if isinstance(rival.phase, KernelOnly):
                rival.phase.importing.goes_first = True
                self.replan(rival)
        with self.host.runtime.move_on_at(self.host.runtime.now_s() + PRECEDENCE_MAX_S):
            while any(
                isinstance(each.phase, KernelOnly | Suspended) and not each.failures(Step.IMPORT)
                for each in rivals
            ):
                await self.progress.wait()

    async def _run_batch(self, step: Step, batch: Batch) -> None:
        # Every call of a step has a time limit.
        with self.host.runtime.shielded():
            if step is Step.INSTALL:
                await self._import_rivals_first(batch)
            await self.perform(step, batch)
        self._running[step] -= 1
        if step is Step.ACTIVATE and self._is_askers_round:
            # The core has paused, so its silence means nothing.
            self._arrived_s = self._round_ended_s = self.host.runtime.now_s()
            self._is_askers_round = False
        for entry in batch.all:
            entry.running = None
            if entry.order is not None and entry.order.request is step:
                entry.order.request = None
            elif entry in batch.errors:
                failures = entry.failures(step) + 1
                self.postpone(entry, step, plan.retry_delay_s(step, failures), failures=failures)
            elif not (step is Step.INSPECT and entry.is_suspect):
                entry.retries.pop(step, None)
            self.replan(entry)
        if not self._is_installing:
            self._install_size = _FIRST_INSTALLS
