"""A thousand invented clients go through all that can be done with those of a gateway."""

import pytest

from tests.system.conftest import RunScenario

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_each_client_moves_when_it_has_to_and_comes_home(run_scenario: RunScenario) -> None:
    findings = run_scenario("upkeep_1000", timeout_s=600)
    # Invented clients cannot rekey, and so a few may have no sequence numbers left for the return.
    assert findings["at_home"] == 1_000 - findings["without_lanes"] >= 950
    assert findings["moves"] == 1_000 + findings["at_home"] + findings["steps"]["drain"]["clients"]
