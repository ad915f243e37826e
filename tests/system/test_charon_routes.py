"""With charon's own routes. The scenario fails by itself if a packet leaves in the clear."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("charon_routes", timeout_s=240)


def test_every_owner_reaches_the_site_itself(findings: Findings) -> None:
    assert [name for name, step in findings["steps"].items() if not step["owner_reaches_site"]] == []


def test_only_the_owner_has_a_route_in_charons_table(findings: Findings) -> None:
    for name, step in findings["steps"].items():
        assert step["in_table_220"] == [step["owner"]], name


def test_former_owner_follows_the_inner_network_after_its_charon_died(findings: Findings) -> None:
    assert findings["is_routed_inside"]


def test_metric_falls_with_each_change_of_owner(findings: Findings) -> None:
    steps = ("drained", "returned", "left a dead charon", "failed over")
    metrics = [metric for step in steps for metric in findings["steps"][step]["metrics"]]
    assert len(metrics) == len(steps)
    assert metrics == sorted(set(metrics), reverse=True)
