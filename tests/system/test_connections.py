"""A peer that connected anew keeps what it has, and one with several IKE_SAs is taken over as a whole."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SILENCE_MAX_S = 1.5
_MOVE_MAX_S = 10.0
"""On a busy machine, with detection."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("reconnections", timeout_s=150)


class TestReconnections:
    """Three sites left a gateway for another one: before its death, during the takeover, and after it."""

    def test_each_is_where_it_connected_last(self, findings: Findings) -> None:
        assert findings["serving"] == {"before-b": "b", "during-b": "b", "after-b": "b"}

    @pytest.mark.parametrize("site", ["before", "during", "after"])
    def test_its_traffic_goes_on_while_its_old_record_is_there(self, findings: Findings, site: str) -> None:
        silence_s = findings["silence_s"][site]
        expect_in_time(silence_s < _SILENCE_MAX_S, silence_s, has_ended=findings["answered_at_end"])


class TestTwins:
    """One peer has two IKE_SAs, with one identity and one virtual address."""

    def test_one_gateway_takes_both_and_keeps_them(self, findings: Findings) -> None:
        serving = findings["twins"]["serving"]
        assert serving.keys() == {"twin1", "twin2"}
        (standby,) = set(serving.values())
        assert standby != "a"
        assert not [event for event in findings["events"] if "contested" in event]

    def test_traffic_goes_on(self, findings: Findings) -> None:
        silence_s = findings["twins"]["silence_s"]
        expect_in_time(silence_s < _MOVE_MAX_S, silence_s, has_ended=findings["answered_at_end"])
        later_s = findings["twins"]["silence_later_s"]
        expect_in_time(later_s < _SILENCE_MAX_S, later_s, has_ended=findings["answered_at_end"])
