"""What status says of a client before the death of its gateway is what happens then."""

import pytest

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_TIMEOUT_S = 300
_MOVED_WITHIN_S = 6.0
_LINES_MAX = 60
"""Of one taker in a quarter of a minute, in which it takes over two or three clients."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("movability", timeout_s=_TIMEOUT_S)


def test_clients_move_exactly_if_that_was_said_of_them(findings: Findings) -> None:
    movable = {name for name, client in findings["before"].items() if client["movable"]}
    assert {name for name, gateway in findings["serving"].items() if gateway != "a"} == movable
    assert movable == {"plain", "child-b", "absent-b", "everywhere"}
    slow = {name for name in movable if findings["silence_s"][name] > _MOVED_WITHIN_S}
    expect_in_time(not slow, findings["silence_s"], has_ended=slow <= set(findings["answered"]))


def test_clients_that_one_gateway_lacks_go_to_the_other(findings: Findings) -> None:
    assert findings["serving"]["child-b"] == findings["serving"]["absent-b"] == "c"


def test_reasons_name_gateways_and_what_is_missing(findings: Findings) -> None:
    words = {
        name: {gateway: IneligibleReason.of(reason) for gateway, reason in client["refusals"].items()}
        for name, client in findings["before"].items()
    }
    assert words == {
        "plain": {},
        "everywhere": {},
        "child-b": {"b": IneligibleReason.NO_CHILD},
        "absent-b": {"b": IneligibleReason.NO_CONNECTION},
        "wide": dict.fromkeys("bc", IneligibleReason.TOO_LONG),
        "host": dict.fromkeys("bc", IneligibleReason.TRANSPORT_MODE),
        "renamed": dict.fromkeys("bc", IneligibleReason.NO_CONNECTION),
    }
    assert "renamed" in findings["before"]["renamed"]["refusals"]["b"]


def test_renaming_a_connection_everywhere_is_noticed_while_its_client_lives(findings: Findings) -> None:
    assert findings["at_first"]["renamed"]["movable"]
    assert not findings["before"]["renamed"]["movable"]
    assert findings["lost_right_after_the_reload"].get(IneligibleReason.NO_CONNECTION) == 1


def test_the_operator_is_told_in_few_words(findings: Findings) -> None:
    assert "3 clients are unprotected: " in findings["summary"], findings["summary"]
    assert 'gossipsa_immovable_clients{reason="too-long"} 1\n' in findings["metrics"]
    assert len(findings["immovable_events"]) <= 4


def test_nobody_tries_what_cannot_be_done(findings: Findings) -> None:
    for lines in findings["lines_after_death"].values():
        assert len(lines) <= _LINES_MAX
        assert sum(line.startswith("clients-left-behind") for line in lines) == 1
        assert not [line for line in lines if line.startswith(("client-failed", "record-unusable"))]
