"""Tunnels that charon serves side by side fail over side by side, and obstacles show beforehand."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_TIMEOUT_S = 900
_OUTAGE_MAX_S = 2.0 + 0.4
"""An outage is measured between two echoes, each of which may be 0.2 s from its end of the outage."""
_EXTRA_S = {"bgp": 1.0, "script": 1.5}
"""By the first word of a tunnel's name. Scripts run one after the other, and slowly in this lab."""
_UNHARMED = {"is_down": False, "handshakes": 0, "ike_sas": 1, "clear": 0, "reused": 0, "forbidden": 0}


def _long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.fixture(scope="module", params=[_long("tunnels_vti"), _long("tunnels_xfrm"), "tunnels_nested"])
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(request.param, timeout_s=_TIMEOUT_S)


@pytest.mark.parametrize("step", ["before", "power cut", "a boots", "failback", "charon restarts"])
def test_every_tunnel_survives_as_predicted(findings: Findings, step: str) -> None:
    for name, fate in findings["steps"][step].items():
        assert {key: fate[key] for key in _UNHARMED} == _UNHARMED, name
        limit_s = _OUTAGE_MAX_S + _EXTRA_S.get(name.split("-")[0], 0)
        expect_in_time(fate["outage_s"] <= limit_s, (name, fate), has_ended=not fate["is_down"])
        assert fate["protected"] == "yes" or name == "at-standby", name


def test_no_block_is_left(findings: Findings) -> None:
    assert findings["blocks_left"] == []


@pytest.mark.parametrize(
    ("scenario", "tunnel", "reason"),
    [
        _long("tunnels_xfrm", "any", "no-interface"),
        _long("tunnels_lost_vti", "any", "no-interface"),
        ("tunnels_nested", "branch", "in-use"),
    ],
)
def test_obstacle_shows_while_it_lasts(
    run_scenario: RunScenario, scenario: str, tunnel: str, reason: str
) -> None:
    findings = run_scenario(scenario, timeout_s=_TIMEOUT_S)
    told = findings["obstacle"]
    assert {name: word for name, word in told["clients"].items() if word != "yes"} == {tunnel: reason}
    assert reason in told["rehearse"][1]
    assert told["move"][0] == 1
    assert "was not moved" in told["move"][1]
    assert set(findings["afterwards"].values()) == {"yes"}


@pytest.mark.long
def test_gateway_that_lacks_a_vti_says_so_once(run_scenario: RunScenario) -> None:
    findings = run_scenario("tunnels_lost_vti", timeout_s=_TIMEOUT_S)
    assert [each.count("no VTI has the child's mark") for each in findings["told"]] == [1, 1]
    assert "VTI" not in findings["repaired"]
