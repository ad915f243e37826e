"""A holder stalls while its clock stands still, and then reads a client's response to the standby."""

import pytest

from gossipsa.core.clients.clients import Clients
from sim.checkers.moves import NoDismissal
from sim.judge.fates import Fate
from sim.judge.play import play


@pytest.mark.parametrize(
    ("faults", "seed"),
    [
        ("0 service route; 400 waver g1 30 +5000; 1400 suspend g1 +1300", 4),
        ("0 service route; 400 waver g1 70 +5000; 1000 suspend g1 +1600", 4),
        ("0 service lan; 400 waver g1 40 +5000; 1300 suspend g1 +1200", 2),
    ],
)
def test_deletion_does_not_end_the_session_that_is_being_taken_over(faults, seed):
    outcome = play(f"g3 c1; {faults}", seed)
    assert any((note.node, note.text) == ("g1", "client-deleted c1") for note in outcome.cluster.trace.notes)
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.SERVED})


@pytest.mark.parametrize(("service", "seed"), [("route", 2), ("lan", 1)])
def test_session_survives_in_a_pair_if_the_route_leads_to_the_deleting_charon(service, seed, monkeypatch):
    """charon deletes before gossipsa runs, which is a known race. The standby must keep the session."""
    schedule = f"g2 c1; 0 service {service}; 400 waver g1 40 +5000; 1300 suspend g1 +1200"
    assert play(schedule, seed).violation.checker == "NoDismissal"
    monkeypatch.setattr(NoDismissal, "observe", lambda *_: None)
    outcome = play(schedule, seed)
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.SERVED})


@pytest.mark.parametrize("how", ["", " gently"])
@pytest.mark.parametrize("at_ms", [1330, 1500])
def test_termination_just_after_a_suspicion_stays_final(at_ms, how, monkeypatch):
    resumed, resume = [], Clients.resume
    monkeypatch.setattr(Clients, "resume", lambda *arguments: resumed.append(resume(*arguments)))
    outcome = play(f"g2 c1; 0 service lan; 1000 suspend g1 +320; {at_ms} terminate c1{how}")
    assert resumed
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.TERMINATED})
