"""The cause that the history gives for a move follows from the events before it."""

import pytest

from gossipsa.core.model.effects import Report
from gossipsa.daemon.features.history.ledger import Ledger
from gossipsa.daemon.features.history.recorder import Recorder
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule


@pytest.mark.parametrize(
    ("passed_to", "cause"),
    [("g2", "its service address stopped answering probes"), (None, "failback")],
)
def test_failed_probes_are_the_cause_only_if_they_moved_the_address(passed_to, cause):
    run = prepare_schedule(parse_schedule("g2 c1; 0 service lan"), 1)
    run.advance(SECOND_NS)
    recorder = Recorder(
        run.stage.cluster.hosts["g1"].process.core.inspection,
        now_s=float,
        unix_s=float,
        fails_back=True,
        stored=Ledger(),
        reported=lambda *_: None,
        changed=list,
    )
    for report in (
        Report(event="address-unreachable", gateway=passed_to),
        Report(event="address-left", gateway="g2", detail="192.0.2.100"),
    ):
        recorder.handlers[report.event](report)
    assert [each.cause for each in recorder.take_changes()] == [cause]


def test_standby_that_concedes_an_address_is_not_its_new_holder_and_makes_no_entry():
    run = prepare_schedule(parse_schedule("g3 c1; 0 service lan"), 1)
    run.advance(SECOND_NS)
    recorder = Recorder(
        run.stage.cluster.hosts["g2"].process.core.inspection,
        now_s=float,
        unix_s=float,
        fails_back=False,
        stored=Ledger(),
        reported=lambda *_: 1,
        changed=list,
    )
    for report in (
        Report(event="gateway-failed", gateway="g1"),
        Report(event="address-held", gateway="g1", detail="192.0.2.100"),
        Report(event="address-left", detail="192.0.2.100"),
    ):
        recorder.handlers[report.event](report)
    assert [(each.origin, each.addresses) for each in recorder.take_changes()] == [("g1", ())]
