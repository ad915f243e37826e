"""The damping of tracked checks, and the metadata that publishes them."""

from gossipsa.core.model.effects import RecheckLinks, Report
from gossipsa.core.model.inputs import TrackResult, TrackResults
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.tracking import Tracker

S = 1_000_000_000


def report(tracker: Tracker, problem: str, at_s: int) -> None:
    result = TrackResult(name="link", problem=problem, down_delay_ns=S, up_delay_ns=2 * S)
    tracker.take(TrackResults(results=(result,)), now_ns=at_s * S)


def outage(tracker: Tracker, at_s: int) -> int:
    """Fail the check for 2 s and let it recover. Returns its up delay in seconds."""
    report(tracker, "down", at_s)
    tracker.tick(now_ns=(at_s + 1) * S)
    report(tracker, "", at_s + 2)
    assert tracker.statuses()[0].state == "recovering"
    due_ns = tracker.next_deadline_ns()
    tracker.tick(now_ns=due_ns)
    assert tracker.statuses()[0].state == "passing"
    return due_ns // S - at_s - 2


def test_each_relapse_doubles_the_up_delay_until_the_check_has_been_stable() -> None:
    tracker = Tracker(Outbox())
    assert [outage(tracker, 200 * turn) for turn in range(8)] == [2, 4, 8, 16, 32, 64, 128, 128]
    assert outage(tracker, 3_000) == 2


def test_a_fault_shorter_than_the_down_delay_is_forgotten() -> None:
    tracker = Tracker(Outbox())
    report(tracker, "down", 0)
    assert (tracker.failed, tracker.failing) == (0, 1)
    report(tracker, "", 0)
    assert (tracker.failing, tracker.next_deadline_ns()) == (1, S), "another gateway may still see the fault"
    tracker.tick(now_ns=S)
    assert (tracker.failed, tracker.failing, tracker.next_deadline_ns()) == (0, 0, None)


def test_a_new_fault_of_another_gateway_has_the_links_queried() -> None:
    outbox = Outbox()
    tracker = Tracker(outbox)
    for faults in (0, 1, 1, 0):
        tracker.note_others(faults)
    assert outbox.effects == [RecheckLinks()]


def test_a_fault_without_a_healthier_gateway_is_reported_once_and_drains_nothing() -> None:
    outbox = Outbox()
    tracker = Tracker(outbox)
    for at_s in range(10):
        report(tracker, "down" if at_s < 5 else "", at_s)
        tracker.tick(now_ns=at_s * S)
        tracker.decide([])
        assert not tracker.must_drain
    events = [each.event for each in outbox.effects if isinstance(each, Report)]
    assert events == ["track-failed", "track-held-back", "track-recovered"]
