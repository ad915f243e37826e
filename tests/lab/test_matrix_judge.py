"""The fault matrix's judge finds each kind of violation, and the manual lists each fault. Needs no kernel."""

import re
from dataclasses import replace

import pytest

from tests.lab.acceptance.manual import DOCS
from tests.lab.acceptance.matrix.cell import Phase, Record
from tests.lab.acceptance.matrix.faults import CELLS, FAULTS
from tests.lab.acceptance.matrix.judge import has_only_missed_times, violations
from tests.lab.acceptance.matrix.mesh import HEALTHY, OFF, Status
from tests.lab.acceptance.traffic import Loss

FAULT = Phase(
    began_s=0, silent_flows=[], status={"a": Status(OFF), "b": Status("degraded")}, admits_newcomer=True
)
REPAIR = replace(FAULT, began_s=10, status=dict.fromkeys("ab", Status(HEALTHY)))
GOOD = Record(
    victim="a",
    phases={"fault": FAULT, "repair": REPAIR},
    has_recovered=True,
    losses=[Loss("laptop > server", 1, 15, 1.6)],
    esp_packets=100,
)


def test_a_short_outage_is_allowed_only_for_an_owner():
    assert not list(violations(CELLS["power-cut.owner"], GOOD))
    assert list(violations(CELLS["power-cut.standby"], GOOD))


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"error": "timed out"}, "timed out"),
        ({"has_recovered": False}, "not healthy"),
        ({"losses": [Loss("laptop > server", 11, 20, 2.1)]}, "repair: laptop"),
        ({"losses": [Loss("server > bystander", 1, 1, 0.2)]}, "fault: server > bystander"),
        ({"reconnects": ["laptop"]}, "sessions lost"),
        ({"clear_text": {"10.0.8.80 > 10.99.1.1 protocol 1": 1}}, "clear text"),
        ({"repeated_sequence_numbers": 1}, "used twice"),
        ({"esp_packets": 0}, "no ESP"),
        ({"phases": {"fault": replace(FAULT, admits_newcomer=False)}}, "new client"),
        (
            {"phases": {"fault": replace(FAULT, status={"a": Status(OFF), "b": Status(HEALTHY)})}},
            "shows the fault",
        ),
        ({"phases": {"repair": replace(REPAIR, silent_flows=["laptop > server"])}}, "reports health"),
    ],
)
def test_each_violation_is_found(change, text):
    (found,) = violations(CELLS["power-cut.owner"], replace(GOOD, **change))
    assert text in found
    is_retried = has_only_missed_times(CELLS["power-cut.owner"], replace(GOOD, **change))
    assert is_retried == (text == "repair: laptop")


def test_the_manual_has_a_row_for_each_fault():
    names = re.findall(r"\| `([a-z-]+)` \|$", (DOCS / "faults.md").read_text(), re.MULTILINE)
    assert names == [fault.name for fault in FAULTS]


def test_the_manual_has_the_limit_of_each_fault():
    limits = re.findall(r"\| (\d+|none) \| (?:both|pair|sites) \|", (DOCS / "faults.md").read_text())
    assert limits == ["none" if fault.is_unsafe else f"{fault.outage_max_s:g}" for fault in FAULTS]
