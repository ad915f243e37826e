"""Runs the grid. A row is simulated once, and forks a process at the time of each action."""

import gc
import multiprocessing
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.kinds import Scene, inflict
from sim.faults.schedule import Fault, Schedule
from sim.grid.schedules import CLIENT, REPAIRS, Row
from sim.judge.fates import Fate
from sim.judge.reach import Reach, newest_facts
from sim.scenarios.scenario import WARM_UP_NS, Run, with_fates
from sim.world.client import Client

_REST_S = 2
"""Shorter than in a campaign, because the test of the client's fate follows."""
_REPAIRED_MS = 10_000
"""A repair or a failback begins within this time after the mesh seems to have settled."""
_ENDING_MS = 5_000
"""An ended session has no traffic this long after its end or the fault. One DELETE may be lost."""
_EVENTS = ("address-", "answer-lost", "client", "draining", "moved", "redirect-sent", "takeover-", "host-")
"""The beginnings of the notes that mark the steps of a move or a repair."""
_FORK = multiprocessing.get_context("fork")
_say = partial(print, flush=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """The result of one schedule."""

    reproduction: str
    problem: str
    """A violation, or the fate of a client that has lost its session. Empty if all is well."""
    is_unavoidable: bool
    """The client was lost, and its newest keys or address never reached a surviving gateway.

    Or it was revived, because its gateway died before gossipsa could notice the unanswered DELETE.
    """
    moved_ms: int | None
    """When the client first moved."""
    events_ms: tuple[int, ...]

    @property
    def has_failed(self) -> bool:
        return bool(self.problem) and not self.is_unavoidable


def run_row(row: Row, *, seed: int = 0, is_fine: bool = False) -> list[Cell]:
    """Run the row's fault alone, and with each action at each time."""
    reach, schedule = Reach(), row.schedule
    run = prepare_schedule(
        schedule, row.seed(seed), later={each.kind for each in row.actions(None, is_fine=False)}
    )
    settles_ms = _REPAIRED_MS if row.fault in (*REPAIRS, "failback") else 0
    run.scenario = replace(run.scenario, rest_s=_REST_S)
    with reach.tapped():
        run.advance(0)
        cells = [_in_fork(partial(_finish, run, reach, schedule, settles_ms=settles_ms))]
        if row.ends_session:
            actions = row.ends(cells[0].events_ms, is_fine=is_fine)
        else:
            actions = [(each,) for each in row.actions(cells[0].moved_ms, is_fine=is_fine)]
        for entries in actions:
            run.advance(entries[0].at_ms * MILLISECOND_NS)
            cells.append(_in_fork(partial(_finish, run, reach, schedule, *entries)))
    return cells


def run_grid(
    rows: Sequence[Row], *, seed: int, is_fine: bool, jobs: int, say: Callable[[str], None] = _say
) -> int:
    """Run rows, print every lost client, and return the number of schedules that failed."""
    cells: list[Cell] = []
    with ProcessPoolExecutor(jobs, mp_context=_FORK) as pool:
        for found in pool.map(partial(run_row, seed=seed, is_fine=is_fine), rows):
            cells += found
            for cell in found:
                if cell.problem:
                    verdict = "FAILED" if cell.has_failed else "unavoidable"
                    say(f"{verdict}: {cell.problem}\n  again: {cell.reproduction}")
    failed, unavoidable = sum(cell.has_failed for cell in cells), sum(cell.is_unavoidable for cell in cells)
    say(f"{len(cells)} schedules: {failed} failed, {unavoidable} lost a client unavoidably")
    return failed


def _finish(run: Run, reach: Reach, schedule: Schedule, *action: Fault, settles_ms: int = 0) -> Cell:
    cluster = run.stage.cluster
    client = cluster.clients[CLIENT]
    # What the client had before its action has had the time to reach a standby.
    older = newest_facts(client)
    schedule = Schedule(schedule.gateways, schedule.clients, (*schedule.faults, *action))
    for entry in action:
        inflict(Scene(cluster=cluster, faults=run.stage.faults, schedule=schedule), entry)
    run.scenario = replace(
        run.scenario,
        healed_s=(schedule.healed_ms + settles_ms) / 1_000,
        duration_s=run.scenario.duration_s + sum(each.lasts_ms for each in action) / 1_000,
    )
    run.stage.after(schedule.healed_ms / 1_000, run.stage.faults.heal)
    pending = (
        _pending_in_drain(run, schedule)
        if client.is_terminated and not (client.has_quit and client.is_asleep)
        else ""
    )
    outcome = run.finish()
    events_ms = {_ms(each.at_ns) for each in cluster.trace.notes if each.text.startswith(_EVENTS)}
    outcome = with_fates(outcome)
    fate = outcome.fates.get(CLIENT)
    is_lost = fate not in (None, Fate.SERVED, Fate.TERMINATED)
    has_crash = any(fault.kind == "crash" for fault in schedule.faults)
    moves_ns = (note.at_ns for note in cluster.trace.notes if note.text.startswith("moved from"))
    problem = str(fate if is_lost else outcome.violation or _late_traffic(client, schedule) or pending)
    return Cell(
        reproduction=f"python -m sim replay '{schedule}' --seed {outcome.seed}",
        problem=problem,
        is_unavoidable=bool(problem) and reach.is_end_unnoticed(client)
        if client.is_terminated
        else is_lost and has_crash and not all(map(reach.has_survived, newest_facts(client) - older)),
        moved_ms=next(map(_ms, moves_ns), None),
        events_ms=tuple(sorted(events_ms)),
    )


def _pending_in_drain(run: Run, schedule: Schedule) -> str:
    """Describe a drain that still waits for a session long after its end. This advances the run."""
    due_ms = schedule.faults[-1].at_ms + _ENDING_MS
    if not any(each.kind == "drain" and due_ms < each.at_ms + each.lasts_ms for each in schedule.faults):
        return ""
    run.advance(due_ms * MILLISECOND_NS)
    is_pending = any(each.unconfirmed for each in run.stage.cluster.statuses().values())
    return "ended, but the drain waits for it" if is_pending else ""


def _late_traffic(client: Client, schedule: Schedule) -> str:
    """Describe a session that has had traffic long after its end, although no gateway serves it now."""
    due_ms = _ENDING_MS + max(
        each.at_ms + (0 if each.kind == "drain" else each.lasts_ms) for each in schedule.faults
    )
    last_ms = _ms(max(client.received_ns, client.heard_ns))
    # The client's own DELETE ends nothing before it arrives, and the client sends nothing afterwards.
    is_late = client.is_terminated and not client.has_quit and last_ms > due_ms
    return f"ended, but had traffic at {last_ms} ms" if is_late else ""


def _ms(at_ns: int) -> int:
    return (at_ns - SECOND_NS - WARM_UP_NS) // MILLISECOND_NS


def _in_fork(work: Callable[[], Cell]) -> Cell:
    """Do the work in a copy of this process. If it raises, print its traceback and raise EOFError."""
    reader, writer = _FORK.Pipe(duplex=False)

    def send() -> None:
        gc.disable()
        writer.send(work())

    child = _FORK.Process(target=send)
    with reader:
        with writer:
            child.start()
        try:
            cell: Cell = reader.recv()
        finally:
            child.join()
    return cell
