"""The daemon's reconciler keeps every invariant, wherever a fault interrupts it."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.install.step_faults import PROCEDURES

_CAUSES = {
    "install": "0 defer off; 100 crash g1 +4000",
    "forward": "0 service lan; 0 forward 64; 0 defer 100; 0 arm; 100 crash g1 +4000",
    "activate": "0 defer off; 100 crash g1 +4000",
    "remove": "100 drain g1 +4000",
    "restore": "100 charon g1 +100; 100 drift g1 0 +4000",
    "import": "0 defer 1000; 100 crash g1 +4000",
    "renumber": "0 oneway g2,g3 c1 ike +6000; 100 drain g1 +6000",
}
"""Faults that make a procedure run."""
_STEPS = {**PROCEDURES, "import": PROCEDURES["import"] - 1}
"""The import of a client with one CHILD_SA does not read its SAs first."""
_QUICK = {
    ("import", 6, "charon"),
    ("restore", 8, "kill"),
    ("install", 4, "charon"),
    ("install", 2, "hang"),
    ("import", 4, "hang"),
    ("restore", 8, "fail"),
    ("renumber", 4, "fail"),
    ("activate", 3, "fail"),
    ("remove", 3, "crash"),
}
_CASES = [
    pytest.param(name, step, fault, marks=() if (name, step, fault) in _QUICK else pytest.mark.long)
    for name in _CAUSES
    for step in range(1, _STEPS[name] + 1)
    for fault in ("kill", "charon", "crash", "stall", "hang", "fail")
]


def _interrupt(procedure: str, step: int, fault: str, *, is_site: bool) -> None:
    schedule = (
        f"g3 c1; 0 steps 500 +4000; 0 interrupt any {procedure} {step} {fault} +300; {_CAUSES[procedure]}"
    )
    # With seed 1, the client is a site. With seed 2, it has a virtual IP.
    outcome = run_schedule(parse_schedule(schedule), 1 if is_site else 2)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.cluster.trace.counts["interrupted"] == 1, "the procedure did not reach this step"


@pytest.mark.parametrize(("procedure", "step", "fault"), _CASES)
def test_fault_before_a_step_breaks_no_invariant(procedure: str, step: int, fault: str) -> None:
    _interrupt(procedure, step, fault, is_site=procedure != "forward")


@pytest.mark.long
@pytest.mark.parametrize(
    ("procedure", "step", "fault"), [each for each in _CASES if "forward" in each.values]
)
def test_fault_while_an_armed_site_is_installed_breaks_no_invariant(
    procedure: str, step: int, fault: str
) -> None:
    _interrupt(procedure, step, fault, is_site=True)


@pytest.mark.parametrize(
    "faults",
    [
        "0 interrupt any import 6 kill +3000; 0 defer 1000; 100 crash g1 +4000",
        pytest.param("0 interrupt any restore 8 kill +3000; 100 charon g1 +100", marks=pytest.mark.long),
        pytest.param(
            "0 service lan; 0 defer off; 0 interrupt any install 4 kill +3000; 100 crash g1 +4000",
            marks=pytest.mark.long,
        ),
    ],
)
def test_sas_without_a_replay_window_deliver_nothing_while_gossipsa_is_down(faults: str) -> None:
    outcome = run_schedule(parse_schedule(f"g2 c1; {faults}; 2500 replay c1"), 1)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.cluster.trace.counts["interrupted"] == 1
