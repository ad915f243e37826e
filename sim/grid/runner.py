"""Runs the grid. A row is simulated once, and forks a process at the time of each action."""

from __future__ import annotations

import gc
import multiprocessing
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

from sim.fates import Fate
from sim.fault_kinds import Scene, inflict
from sim.grid.schedules import CLIENT, Row
from sim.reach import Reach, newest_facts
from sim.scenarios.scenario import WARM_UP_NS, Run, with_fates
from sim.schedule import Fault, Schedule
from sim.standard import prepare_schedule
from sim.virtual_clock import MILLISECOND_NS, SECOND_NS

_REST_S = 2
"""Shorter than in a campaign, because the test of the client's fate follows."""
_FORK = multiprocessing.get_context("fork")
_say = partial(print, flush=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """The result of one schedule."""

    reproduction: str
    problem: str
    """A violation, or the fate of a client that has lost its session. Empty if all is well."""
    is_unavoidable: bool
    """The client was lost, and its newest keys or address never reached a surviving gateway."""
    moved_ms: int | None
    """When the client first moved."""

    @property
    def has_failed(self) -> bool:
        return bool(self.problem) and not self.is_unavoidable


def run_row(row: Row, *, seed: int = 0, is_fine: bool = False) -> list[Cell]:
    """Run the row's fault alone, and with each action at each time."""
    reach, schedule = Reach(), row.schedule
    run = prepare_schedule(
        schedule, row.seed(seed), later={each.kind for each in row.actions(None, is_fine=False)}
    )
    run.scenario = replace(run.scenario, healed_s=schedule.healed_ms / 1_000, rest_s=_REST_S)
    with reach.tapped():
        run.advance(0)
        cells = [_in_fork(partial(_finish, run, reach, schedule))]
        for action in row.actions(cells[0].moved_ms, is_fine=is_fine):
            run.advance(action.at_ms * MILLISECOND_NS)
            cells.append(_in_fork(partial(_finish, run, reach, schedule, action)))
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


def _finish(run: Run, reach: Reach, schedule: Schedule, action: Fault | None = None) -> Cell:
    cluster = run.stage.cluster
    client = cluster.clients[CLIENT]
    # What the client had before its action has had the time to reach a standby.
    older = newest_facts(client)
    if action is not None:
        schedule = Schedule(schedule.gateways, schedule.clients, (*schedule.faults, action))
        inflict(Scene(cluster=cluster, faults=run.stage.faults, schedule=schedule), action)
        longer_s = action.lasts_ms / 1_000
        run.scenario = replace(
            run.scenario, healed_s=schedule.healed_ms / 1_000, duration_s=run.scenario.duration_s + longer_s
        )
    run.stage.after(schedule.healed_ms / 1_000, run.stage.faults.heal)
    outcome = with_fates(run.finish())
    fate = outcome.fates.get(CLIENT)
    is_lost = fate not in (None, Fate.SERVED)
    has_crash = any(fault.kind == "crash" for fault in schedule.faults)
    moves_ns = (note.at_ns for note in cluster.trace.notes if note.text.startswith("moved from"))
    return Cell(
        reproduction=f"python -m sim replay '{schedule}' --seed {outcome.seed}",
        problem=str(fate if is_lost else outcome.violation or ""),
        is_unavoidable=is_lost
        and has_crash
        and not all(map(reach.has_survived, newest_facts(client) - older)),
        moved_ms=next(((at_ns - SECOND_NS - WARM_UP_NS) // MILLISECOND_NS for at_ns in moves_ns), None),
    )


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
