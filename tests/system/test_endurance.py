"""Nothing wears out: the last faults are got over as the first ones were."""

import pytest

from tests.system.conftest import RunScenario

pytestmark = [pytest.mark.lab, pytest.mark.long]

_SILENCE_S = 10.0


def test_ten_minutes_of_faults(run_scenario: RunScenario) -> None:
    findings = run_scenario("endurance", timeout_s=900)
    rounds = findings["rounds"]
    assert findings["clients_at_end"] == 100
    for each in rounds:
        assert each["silence_s"] < _SILENCE_S, each
        assert each["new_connections"] == each["repeated_sequence_numbers"] == 0, each
    for measure, growth in (("resident_kb", 1.1), ("descriptors", 1.2), ("log_bytes", 2.0)):
        assert findings["later"][measure] <= growth * findings["at_first"][measure], measure
