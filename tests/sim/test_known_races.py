"""Schedules of docs/internals/known-races.md. If one ends better than it says here, update that page."""

from sim.judge.fates import Fate
from sim.judge.play import play


def test_response_that_a_flapping_route_gives_to_the_other_holder_ends_the_session():
    outcome = play("g2 c1; 0 service lan; 0 divide g1|g2 +4000; 148 waver g1 40 +3500", 2)
    assert outcome.violation.checker == "NoDismissal"


def test_late_import_of_a_ticket_costs_no_session():
    settings = "0 tickets 0; 0 defer off; 0 timers short; 0 steps 50 +12643"
    outcome = play(f"g4 c4; {settings}; 421 interrupt any install 2 hang +1575; 860 pause g1 +3266", 62653024)
    assert any(note.text == "late import" for note in outcome.cluster.trace.notes)
    assert outcome.violation is None
    assert set(outcome.fates.values()) == {Fate.SERVED}


def test_client_whose_route_visits_the_other_site_in_a_partition_gets_no_replies():
    outcome = play(
        "g2 c1; 0 service sites; 0 converge 12000; 2391 crash g1 +2000; 15730 divide g1|g2 +7800", 38
    )
    assert outcome.violation.checker == "RepliesArrive"
