"""A client that refuses rekeys keeps its traffic under one key, and gets a new one when numbers run out."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("refused_rekeys", timeout_s=560)


def test_one_key_lasts_for_ten_reboots_and_an_upgrade(findings: Findings) -> None:
    assert findings["served"] == [True] * 10
    assert findings["spis"]["after_night"] == findings["spis"]["first"]


def test_no_number_is_sent_twice(findings: Findings) -> None:
    assert findings["esp_packets"]
    assert findings["repeated_sequence_numbers"] == []


def test_client_without_numbers_is_listed_and_gets_a_new_child_sa(findings: Findings) -> None:
    assert "no-lane" in findings["listing_without_lanes"]
    assert findings["recovered"]
    assert findings["spis"]["last"]["ike"] == findings["spis"]["first"]["ike"]
