"""The scenarios of the `mass` benchmark with 1,000 clients. They cost no session."""

import pytest

from tests.lab.scenarios.mass import FAULTS

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.mark.parametrize("fault", ["power_cut", "reboot", "redirect"])
def test_no_client_is_harmed(run_scenario, fault):
    found = run_scenario(f"mass_{fault}", timeout_s=600)
    assert not {key: found[key] for key in FAULTS if found.get(key)}
    assert found["rekeys"]
