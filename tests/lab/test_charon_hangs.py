"""A charon that hangs: clients of other gateways go where one answers, in the usual time."""

import pytest

from tests.lab.conftest import Findings, RunScenario
from tests.missed_times import expect_in_time

pytestmark = pytest.mark.lab

_NOTICED_S = 5.0
"""One second of silence, on an emulated CPU that others use too."""
_SILENCE_S = 5.0
"""Where clients were taken over into the hung charon first, it was 11 s and more."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("charon_hangs", timeout_s=150)


def test_it_is_noticed(findings: Findings) -> None:
    expect_in_time(findings["noticed_s"] < _NOTICED_S, findings["noticed_s"], has_ended=True)


def test_clients_go_where_charon_answers(findings: Findings) -> None:
    assert findings["clients"]
    assert findings["serving"] == dict.fromkeys(findings["clients"], "c")
    assert findings["serving_at_end"] == findings["serving"]
    silence_s = findings["silence_s"]["greatest"]
    expect_in_time(silence_s < _SILENCE_S, silence_s, has_ended=findings["answered_at_end"])


def test_nothing_of_them_is_in_the_hung_gateway_when_it_goes_on(findings: Findings) -> None:
    held = findings["held_at_end"]
    assert (held["policies"], held["routes"]) == ([], [])
    # Its own two clients have switched over meanwhile.
    assert (held["ike_sas"], held["sas"]) == ([], 0)


def test_no_sequence_number_is_used_twice(findings: Findings) -> None:
    assert findings["repeated_sequence_numbers"] == []
