"""The AWS deployment, with real tunnels and moto's EC2 API."""

import pytest

from tests.lab import systems
from tests.system.conftest import RunScenario

pytestmark = pytest.mark.lab


@pytest.mark.parametrize("run_scenario", [systems.own().name], indirect=True)
def test_clients_follow_the_elastic_ip_and_the_routes(run_scenario: RunScenario) -> None:
    findings = run_scenario("aws_zones", timeout_s=400)
    assert findings["receiving"] == sorted(findings["clients"])
    assert [set(targets) for targets in findings["targets"]] == [{owner} for owner in findings["owners"]]
    assert findings["pings_lost_afterwards"] == {name: [0, 0] for name in findings["clients"]}
    assert findings["lost_without_nat"] == 0
    assert findings["new_connections"] == 0
    assert findings["repeated_sequence_numbers"] == []
    assert findings["drills"].startswith("2 of 2 drills passed")
    assert "has moved here only in part" in findings["status"]
