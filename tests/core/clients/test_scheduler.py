"""The scheduler keeps the order and priorities of its table, and the core's tables omit nothing."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import CodeType

import pytest

from gossipsa.core.clients.scheduler import ChangedMember, Entry, Membership, Priority, Scheduler, Step
from gossipsa.identifiers import GatewayName
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule

MEMBER = ChangedMember(GatewayName("g2"))


class Alarm:
    def __init__(self, due_ns):
        self.due_ns = due_ns

    def next_deadline_ns(self):
        return self.due_ns


def test_steps_run_one_after_the_other_each_in_table_order() -> None:
    calls = []

    def entry(name):
        steps = (Step.SEND, Step.PREPARE)
        return Entry(name, {step: lambda now_ns, step=step: calls.append((step, name)) for step in steps})

    Scheduler([entry("a"), entry("b")]).run(Step.PREPARE, Step.SEND, now_ns=0)
    assert calls == [(Step.PREPARE, "a"), (Step.PREPARE, "b"), (Step.SEND, "a"), (Step.SEND, "b")]


@pytest.mark.parametrize(
    ("is_busy", "deadline_ns", "expected"), [(True, 9, [MEMBER]), (False, 5, ["timer at 5", MEMBER])]
)
def test_waiting_part_gets_membership_changes_but_no_timers(is_busy, deadline_ns, expected) -> None:
    calls = []
    rekeys = Entry(
        Alarm(5),
        {Step.TIMER: lambda now_ns: calls.append(f"timer at {now_ns}")},
        {Membership.LOST: calls.append},
        priority=Priority.AFTER_TAKEOVERS,
    )
    table = [Entry(Alarm(None)), rekeys, Entry(Alarm(9))]
    scheduler = Scheduler(table, must_wait={Priority.AFTER_TAKEOVERS: lambda now_ns: is_busy})
    assert scheduler.next_deadline_ns(now_ns=0) == deadline_ns
    scheduler.run(Step.TIMER, now_ns=5)
    scheduler.notify(Membership.LOST, MEMBER)
    assert calls == expected


@pytest.fixture
def core():
    """An idle gateway that has joined a mesh of two."""
    return run_schedule(parse_schedule("g2 c0; 0 stall g2 +1"), 1).cluster.hosts["g1"].process.core


def parts_of(core) -> dict[str, object]:
    """Everything that the gateway constructs, except SWIM and `Clients`, which it drives itself."""
    found = {**vars(core), **vars(core._clients._parts)}
    return {
        name: part for name, part in found.items() if part is not core._swim and part is not core._clients
    }


@contextmanager
def called_functions() -> Iterator[set[CodeType]]:
    called: set[CodeType] = set()
    before = sys.getprofile()
    sys.setprofile(lambda frame, *_: called.add(frame.f_code))
    try:
        yield called
    finally:
        sys.setprofile(before)


def unreached_handlers(core, schedulers) -> set[str]:
    """Return the parts' deadline, timer, end-of-run and membership methods that no scheduler calls."""
    other = core._mesh.instance(MEMBER.name)
    now_ns = core._last_run_ns
    with called_functions() as called:
        for scheduler in schedulers:
            scheduler.next_deadline_ns(now_ns=now_ns)
            scheduler.run(*Step, now_ns=now_ns)
            for change in Membership:
                scheduler.notify(change, ChangedMember(other.gateway, now_ns, 2, other.boot))
    handlers = (
        "next_deadline_ns",
        "tick",
        "finish",
        "flush",
        *(f"gateway_{c.name.lower()}" for c in Membership),
    )
    return {
        f"{type(part).__name__}.{name}"
        for part in parts_of(core).values()
        for name in handlers
        if hasattr(part, name) and getattr(part, name).__code__ not in called
    }


def test_every_handler_of_every_part_is_in_a_table(core) -> None:
    # `MembershipChanges` calls this one itself, and only after this gateway has joined.
    expected = {type(core._trust).__name__ + ".gateway_joined"}
    assert unreached_handlers(core, (core._housekeeping, core._clients._scheduler)) == expected


def test_part_with_a_deadline_and_no_entry_is_noticed(core) -> None:
    core._clients._parts.forgotten = Alarm(1)
    assert "Alarm.next_deadline_ns" in unreached_handlers(
        core, (core._housekeeping, core._clients._scheduler)
    )


def test_no_part_has_two_entries(core) -> None:
    parts = [id(entry.part) for entry in (*core._housekeeping.table, *core._clients._scheduler.table)]
    assert len(parts) == len(set(parts))
