import gc
import weakref
from collections.abc import Callable, Iterable, Sequence

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from gossipsa.core.model.effects import Effect, Report
from gossipsa.core.model.inputs import (
    CountersRead,
    DatagramReceived,
    FrameReceived,
    IkeReceived,
    Input,
    LeaveRequested,
    Started,
    TimerDue,
)
from gossipsa.daemon.gathered_inputs import GatheredInputs
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.daemon.run_loop import RunLoop
from gossipsa.daemon.transport.unread_datagrams import UnreadDatagrams
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import SaCounters
from tests.daemon.loopback import HERE

NS_PER_S = 1_000_000_000


class ScriptedCore:
    """A core that notes what it is fed, and whose deadline the test sets."""

    def __init__(self) -> None:
        self.fed: list[tuple[Input, int]] = []
        self.runs = 0
        self.deadline_ns: int | None = None
        self.effects: tuple[Effect, ...] = ()
        self.on_input: Callable[[Input], None] = lambda event: None

    def handle_all(self, events: Iterable[Input], *, now_ns: int) -> tuple[Effect, ...]:
        self.runs += 1
        for event in events:
            self.fed.append((event, now_ns))
            if isinstance(event, TimerDue):
                self.deadline_ns = None
            self.on_input(event)
        return self.effects

    def next_deadline_ns(self) -> int | None:
        return self.deadline_ns

    def can_wait(self, event: Input) -> bool:
        return isinstance(event, IkeReceived)

    def kinds(self) -> list[type[Input]]:
        return [type(event) for event, _ in self.fed]


def _trio_ns() -> int:
    return round(trio.current_time() * NS_PER_S)


def _unread() -> UnreadDatagrams:
    return UnreadDatagrams(counts=Counts(), clock_ns=lambda: 0)


def _nothing(effects: Sequence[Effect]) -> Sequence[Input]:
    return ()


def _datagram(number: int) -> DatagramReceived:
    return DatagramReceived(source=Endpoint(HERE, 1), data=bytes([number]))


async def test_timer_comes_at_its_deadline(nursery: trio.Nursery, autojump_clock: MockClock) -> None:
    core = ScriptedCore()
    core.deadline_ns = _trio_ns() + 3 * NS_PER_S
    wanted_ns = core.deadline_ns
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    await trio.sleep(10)

    ((event, now_ns),) = core.fed
    assert isinstance(event, TimerDue)
    assert abs(now_ns - wanted_ns) < 1_000_000


async def test_input_that_moves_the_deadline_is_obeyed(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    core = ScriptedCore()
    core.deadline_ns = _trio_ns() + 100 * NS_PER_S

    def hurry(event: Input) -> None:
        if isinstance(event, Started):
            core.deadline_ns = _trio_ns() + NS_PER_S

    core.on_input = hurry
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    await loop.inputs.send(Started())
    await trio.sleep(2)

    assert core.kinds() == [Started, TimerDue]


async def test_deadline_in_the_past_comes_at_once(nursery: trio.Nursery, autojump_clock: MockClock) -> None:
    core = ScriptedCore()
    core.deadline_ns = _trio_ns() - 5 * NS_PER_S
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert core.kinds() == [TimerDue]


@pytest.mark.parametrize(
    ("input_ns", "runs_end_after"),
    [(0, [128, 150]), (40_000, [48, 96, 144, 150]), (300_000, [*range(16, 150, 16), 150])],
)
async def test_waiting_inputs_go_in_order_and_the_more_in_a_run_the_lighter_they_are(
    nursery: trio.Nursery, input_ns: int, runs_end_after: list[int]
) -> None:
    core = ScriptedCore()
    core.effects = (Report(event="seen"),)
    handled_before: list[int] = []

    def carry_out(effects: Sequence[Effect]) -> Sequence[Input]:
        handled_before.append(len(core.fed))
        return ()

    loop = RunLoop(core, unread=_unread(), carry_out=carry_out, clock_ns=lambda: len(core.fed) * input_ns)
    loop.inputs.send_nowait(GatheredInputs(inputs=tuple(_datagram(number) for number in range(50))))
    for number in range(50, 150):
        loop.inputs.send_nowait(_datagram(number))
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert [event for event, _ in core.fed] == [_datagram(number) for number in range(150)]
    # The effects of each run go out before the next one.
    assert handled_before == runs_end_after


@pytest.mark.parametrize(("frame_bytes", "runs_end_after"), [(30_000, [2, 3, 4, 6]), (100, [6])])
async def test_each_long_frame_has_a_run_of_its_own(
    nursery: trio.Nursery, frame_bytes: int, runs_end_after: list[int]
) -> None:
    core = ScriptedCore()
    core.effects = (Report(event="seen"),)
    handled_before: list[int] = []

    def carry_out(effects: Sequence[Effect]) -> Sequence[Input]:
        handled_before.append(len(core.fed))
        return ()

    loop = RunLoop(core, unread=_unread(), carry_out=carry_out, clock_ns=lambda: 0)
    frame = FrameReceived(data=bytes(frame_bytes))
    inputs = [Started(), LeaveRequested(), frame, frame, LeaveRequested(), LeaveRequested()]
    for event in inputs:
        loop.inputs.send_nowait(event)
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert [event for event, _ in core.fed] == inputs
    assert handled_before == runs_end_after


async def test_slow_core_lets_others_have_their_turn(nursery: trio.Nursery) -> None:
    core = ScriptedCore()
    now_ns = 0

    def take_long(event: Input) -> None:
        nonlocal now_ns
        now_ns += NS_PER_S

    core.on_input = take_long
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=lambda: now_ns)
    for number in range(100):
        loop.inputs.send_nowait(_datagram(number))
    nursery.start_soon(loop.run)
    turns = 0
    while len(core.fed) < 100:
        await trio.lowlevel.checkpoint()
        turns += 1

    assert turns >= core.runs == 7


@pytest.mark.parametrize(("clients", "runs"), [(1, 1), (256, 3)])
async def test_counters_of_many_clients_have_a_run_of_their_own(
    nursery: trio.Nursery, clients: int, runs: int
) -> None:
    core = ScriptedCore()
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=lambda: 0)
    counters = (SaCounters(outbound_spi=1, inbound_spi=2, sent=3, received=4),) * clients
    for _ in range(3):
        loop.inputs.send_nowait(CountersRead(counters=counters))
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert (len(core.fed), core.runs) == (3, runs)


async def test_young_cycles_go_after_long_work_though_the_collector_sees_no_reason(
    nursery: trio.Nursery,
) -> None:
    core, now_ns, gone = ScriptedCore(), 0, []

    def leave_a_cycle(event: Input) -> None:
        nonlocal now_ns
        now_ns += NS_PER_S
        cycle = ScriptedCore()
        cycle.fed.append(cycle)
        weakref.finalize(cycle, gone.append, event)

    core.on_input = leave_a_cycle
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=lambda: now_ns)
    gc.disable()
    try:
        nursery.start_soon(loop.run)
        await loop.inputs.send(Started())
        await wait_all_tasks_blocked()
        assert gone == [Started()]
    finally:
        gc.enable()


async def test_answers_that_lie_ready_are_heard_before_anybody_is_blamed(nursery: trio.Nursery) -> None:
    core = ScriptedCore()
    now_ns = 0
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=lambda: now_ns)
    heard = trio.Event()

    async def read_when_woken() -> None:
        await heard.wait()
        await loop.inputs.send(_datagram(1))

    def answer_is_there(event: Input) -> None:
        # As after a stall: the deadline has passed, and the reader of the socket is only just woken.
        nonlocal now_ns
        if isinstance(event, Started):
            heard.set()
            now_ns = 10 * NS_PER_S
        if isinstance(event, DatagramReceived):
            core.deadline_ns = None

    core.on_input = answer_is_there
    core.deadline_ns = NS_PER_S
    nursery.start_soon(read_when_woken)
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()
    await loop.inputs.send(Started())
    await wait_all_tasks_blocked()

    assert core.kinds() == [Started, DatagramReceived]


async def test_answer_behind_more_work_than_fits_a_turn_is_heard_before_anybody_is_blamed(
    nursery: trio.Nursery,
) -> None:
    core = ScriptedCore()
    core.deadline_ns = NS_PER_S
    now_ns = 0
    answer = _datagram(9)

    def take_long(event: Input) -> None:
        nonlocal now_ns
        now_ns += NS_PER_S
        if event == answer:
            core.deadline_ns = None

    core.on_input = take_long
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=lambda: now_ns)
    for number in range(10):
        loop.inputs.send_nowait(_datagram(number))
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert core.kinds() == [DatagramReceived] * 10


async def test_refusals_come_back_as_inputs(nursery: trio.Nursery) -> None:
    core = ScriptedCore()
    core.effects = (Report(event="do it"),)
    refusals: list[Input] = [LeaveRequested()]

    def carry_out(effects: Sequence[Effect]) -> Sequence[Input]:
        refused = refusals.copy()
        refusals.clear()
        return refused

    loop = RunLoop(core, unread=_unread(), carry_out=carry_out, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    await loop.inputs.send(Started())
    await wait_all_tasks_blocked()

    assert core.kinds() == [Started, LeaveRequested]


async def test_timer_is_not_starved_by_inputs(nursery: trio.Nursery) -> None:
    core = ScriptedCore()
    core.deadline_ns = 0
    loop = RunLoop(core, unread=_unread(), carry_out=_nothing, clock_ns=lambda: 1)

    async def flood() -> None:
        while True:
            await loop.inputs.send(_datagram(0))

    nursery.start_soon(flood)
    nursery.start_soon(loop.run)
    for _ in range(200):
        await trio.lowlevel.checkpoint()
    nursery.cancel_scope.cancel()

    assert TimerDue in core.kinds()


async def test_datagrams_that_are_too_old_when_they_are_read_hold_up_no_timer(nursery: trio.Nursery) -> None:
    core, now_ns = ScriptedCore(), 0
    unread = UnreadDatagrams(counts=Counts(), clock_ns=lambda: now_ns)
    loop = RunLoop(core, unread=unread, carry_out=_nothing, clock_ns=lambda: now_ns)
    is_late = trio.Event()

    async def read_and_stall() -> None:
        nonlocal now_ns
        await is_late.wait()
        for number in range(10):
            unread.put(_datagram(number))
        now_ns += 10 * NS_PER_S

    def stall(event: Input) -> None:
        nonlocal now_ns
        if isinstance(event, Started):
            now_ns = 10 * NS_PER_S
            is_late.set()

    core.on_input = stall
    core.deadline_ns = NS_PER_S
    nursery.start_soon(read_and_stall)
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()
    await loop.inputs.send(Started())
    with trio.fail_after(5):
        await wait_all_tasks_blocked()

    assert core.kinds() == [Started, TimerDue]


async def test_datagram_goes_before_a_thousand_inputs_that_wait(nursery: trio.Nursery) -> None:
    core, unread = ScriptedCore(), _unread()
    now_ns = 0
    loop = RunLoop(core, unread=unread, carry_out=_nothing, clock_ns=lambda: now_ns)

    def take_a_while(event: Input) -> None:
        nonlocal now_ns
        now_ns += NS_PER_S // 1000
        if len(core.fed) == 1:
            unread.put(_datagram(1))
            loop.wake()

    core.on_input = take_a_while
    loop.inputs.send_nowait(GatheredInputs(inputs=(LeaveRequested(),) * 1000))
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert len(core.fed) == 1001
    # After the run in which it came.
    assert core.kinds().index(DatagramReceived) == 16


async def test_datagrams_without_end_leave_time_for_other_inputs(nursery: trio.Nursery) -> None:
    core, unread = ScriptedCore(), _unread()
    now_ns = 0
    loop = RunLoop(core, unread=unread, carry_out=_nothing, clock_ns=lambda: now_ns)

    def send_another(event: Input) -> None:
        nonlocal now_ns
        now_ns += NS_PER_S // 1000
        if len(core.fed) < 100:
            unread.put(_datagram(1))

    core.on_input = send_another
    unread.put(_datagram(1))
    loop.inputs.send_nowait(Started())
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert core.kinds().index(Started) <= 5


async def test_single_datagram_is_handled_by_whoever_brings_it(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    core, unread = ScriptedCore(), _unread()
    core.deadline_ns = _trio_ns() + NS_PER_S
    loop = RunLoop(core, unread=unread, carry_out=_nothing, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    def answer(event: Input) -> None:
        if isinstance(event, DatagramReceived):
            core.deadline_ns = _trio_ns() + 5 * NS_PER_S

    core.on_input = answer
    unread.put(_datagram(1))
    loop.wake()
    assert core.kinds() == [DatagramReceived]
    # The deadline that it moved holds, and no other.
    await trio.sleep(4)
    assert core.kinds() == [DatagramReceived]
    await trio.sleep(2)
    assert core.kinds() == [DatagramReceived, TimerDue]


async def test_what_follows_from_a_single_datagram_is_done_at_once(nursery: trio.Nursery) -> None:
    core, unread = ScriptedCore(), _unread()
    refusals: list[Input] = [LeaveRequested()]
    core.effects = (Report(event="do it"),)

    def carry_out(effects: Sequence[Effect]) -> Sequence[Input]:
        refused = refusals.copy()
        refusals.clear()
        return refused

    loop = RunLoop(core, unread=unread, carry_out=carry_out, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()
    unread.put(_datagram(1))
    loop.wake()
    await wait_all_tasks_blocked()

    assert core.kinds() == [DatagramReceived, LeaveRequested]


async def test_newest_of_several_datagrams_is_handled_at_once_by_a_busy_loop(nursery: trio.Nursery) -> None:
    core, unread = ScriptedCore(), _unread()
    loop = RunLoop(core, unread=unread, carry_out=_nothing, clock_ns=lambda: len(core.fed) * NS_PER_S // 1000)
    loop.inputs.send_nowait(GatheredInputs(inputs=(LeaveRequested(),) * 1000))
    nursery.start_soon(loop.run)
    while not core.fed:
        await trio.lowlevel.checkpoint()

    unread.put(_datagram(1))
    unread.put(_datagram(2))
    loop.wake()

    assert len(core.fed) < 1000
    assert core.fed[-1][0] == _datagram(2)


async def test_busy_loop_fetches_a_datagram_that_the_reader_has_yet_to_see(nursery: trio.Nursery) -> None:
    core, unread, in_socket = ScriptedCore(), _unread(), [_datagram(1)]

    def poll() -> None:
        while in_socket and core.fed:
            unread.put(in_socket.pop())

    loop = RunLoop(
        core, unread=unread, carry_out=_nothing, clock_ns=lambda: len(core.fed) * NS_PER_S // 1000, poll=poll
    )
    loop.inputs.send_nowait(GatheredInputs(inputs=(LeaveRequested(),) * 1000))
    nursery.start_soon(loop.run)
    await wait_all_tasks_blocked()

    assert core.kinds().index(DatagramReceived) == 16


CHECK = IkeReceived(source=Endpoint(HERE, 1), destination=Endpoint(HERE, 2), data=b"")


@pytest.mark.parametrize(("gap_s", "runs", "longest_s"), [(0.5, 100, 0.1), (0.013, 13, 0.1)])
async def test_checks_wait_only_a_moment_for_each_other(nursery, autojump_clock, gap_s, runs, longest_s):
    core, sent_ns = ScriptedCore(), []
    loop = RunLoop(core, carry_out=_nothing, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    for _ in range(100):
        await trio.sleep(gap_s)
        sent_ns.append(_trio_ns())
        await loop.inputs.send(CHECK)
        loop.wake()
    await trio.sleep(1)
    waits_s = [(fed_ns - each) / NS_PER_S for (_, fed_ns), each in zip(core.fed, sent_ns, strict=True)]
    assert (core.runs, max(waits_s)) == (runs, pytest.approx(longest_s))


@pytest.mark.parametrize("last", [LeaveRequested, TimerDue])
async def test_held_checks_delay_no_other_input_and_stay_ahead_of_it(nursery, autojump_clock, last):
    core = ScriptedCore()
    core.deadline_ns = 40_000_000 if last is TimerDue else None
    loop = RunLoop(core, carry_out=_nothing, clock_ns=_trio_ns)
    nursery.start_soon(loop.run)
    for _ in range(3):
        await trio.sleep(0.01)
        await loop.inputs.send(CHECK)
    await trio.sleep(0.01)
    if last is not TimerDue:
        await loop.inputs.send(GatheredInputs(inputs=(CHECK, last())))
    await trio.sleep(1)
    assert core.kinds() == [IkeReceived] * (3 if last is TimerDue else 4) + [last]
    assert core.fed[-1][1] == 40_000_000
