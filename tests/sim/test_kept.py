"""Schedules that once broke a promise: none does now, and each comes to what it is kept for."""

from dataclasses import replace
from pathlib import Path

import pytest

from sim.campaigns.kept import Kept, draw_near_kept, kept_schedules, look_through, run_kept
from sim.campaigns.marks import MarkError, marked_lines, watched
from sim.campaigns.standard import run_schedule
from sim.campaigns.standby import is_armed, with_standby
from sim.faults.schedule import parse_schedule
from tests.sim.test_unnamed_ike_sa import RUNS

SCHEDULES = kept_schedules()
SHORT = parse_schedule("g2 c1; 400 oneway c1 g2 ike +2000; 500 divide g1|g2,c1 +2500; 2000 kill g2 +2000")
"""The client speaks to a gateway that has no more than a copy."""


def missed_marks(kept: Kept, *, armed: bool) -> set[str]:
    run = run_kept(replace(kept, schedule=with_standby(kept.schedule, armed=armed)))
    assert run.violation is None, f"{run.violation}\n{run.reproduction}"
    assert run.paths.can_arm == armed
    return set(run.missed)


@pytest.mark.parametrize("kept", SCHEDULES, ids=lambda each: each.path.stem)
def test_schedule_comes_to_its_marks_and_breaks_no_promise(kept: Kept) -> None:
    """Standbys are armed, as by default. Only a schedule for unarmed ones may need those for its marks."""
    assert kept.marks, "list the marks that the schedule is kept for below it"
    missed = missed_marks(kept, armed=True)
    if missed and not is_armed(kept.schedule):
        missed = missed_marks(kept, armed=False)
    assert not missed, "replace the schedule with a direct test of what it was kept for"


@pytest.mark.long
@pytest.mark.parametrize("kept", SCHEDULES, ids=lambda each: each.path.stem)
def test_schedule_breaks_no_promise_with_unarmed_standbys(kept: Kept) -> None:
    assert not missed_marks(kept, armed=False) or is_armed(kept.schedule)


def test_every_mark_in_the_core_belongs_to_a_schedule() -> None:
    unused = set(marked_lines()) - {mark for kept in SCHEDULES for mark in kept.marks} - set(RUNS)
    # See test_connections.py.
    unused -= {"several-records-checked", "rival-without-client", "woken-client-decides"}
    # test_campaign.py skips the first statement, and test_unknown_holder.py reaches the second.
    assert unused == {"copies-stored", "released-before-its-address-came"}


def test_no_run_is_kept_twice() -> None:
    assert len({(kept.seed, str(kept.schedule)) for kept in SCHEDULES}) == len(SCHEDULES)


def test_seed_near_a_kept_schedule_has_its_faults_at_other_times() -> None:
    drawn = draw_near_kept(1)
    assert drawn == draw_near_kept(1) == parse_schedule(str(drawn))
    kinds = [sorted(fault.kind for fault in kept.schedule.faults) for kept in SCHEDULES]
    assert sorted(fault.kind for fault in drawn.faults) in kinds
    assert all(drawn != kept.schedule for kept in SCHEDULES)


def test_unknown_mark_is_refused_with_a_suggestion() -> None:
    with pytest.raises(MarkError, match="'client-astray'"), watched(["client-stray"]):
        pass


def test_mark_that_is_missed_is_said_and_aimed_at_with_other_seeds(tmp_path: Path) -> None:
    def look(mark: str, *, without: str | None = None) -> tuple[int, str]:
        said: list[str] = []
        kept = Kept(path=tmp_path / "stray.schedule", seed=0, schedule=SHORT, marks=(mark,))
        return look_through((kept,), without=without, say=said.append), said[0]

    assert look("client-astray") == (0, "stray: clean")
    assert look("client-restored") == (1, "stray: clean, misses client-restored")


def test_marked_statement_can_be_left_out() -> None:
    kept = next(each for each in SCHEDULES if each.marks == ("client-restored",))
    whole = run_schedule(kept.schedule, kept.seed)
    with watched((), without="client-restored") as reached:
        reduced = run_schedule(kept.schedule, kept.seed)
    assert reached == {"client-restored"}
    assert reduced.cluster.trace.digest() != whole.cluster.trace.digest()
