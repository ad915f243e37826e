"""Gateways that differ are not healthy, and still fail over."""

import pytest

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture
def found(run_scenario):
    return run_scenario("gateways_differ", timeout_s=400)


def test_doctor_compares_the_files_at_once(found):
    assert found["before"] == found["restored"] == found["in step"]["not_compared"] == []
    assert found["in step"]["compared"] == ["b"]
    assert found["edited"] == ["secret ike: secret differs in the files (a versus b)"]


def test_status_names_gateway_and_item_within_a_minute(found):
    assert found["noticed_s"] < 60
    assert "connection one-sa: one-sa-0.local_ts differs (10.7.0.0/16 only on a)" in found["reloaded"]
    assert "secret eap-carol is loaded on b, but not on a" in found["reloaded"]
    assert 'condition="gateways-differ"} 1' in found["texts"]["metrics"][1]
    assert found["texts"]["doctor"][0] == 1
    assert "her-password" not in str(found)


def test_tunnels_that_would_shrink_are_unprotected_and_still_move(found):
    assert found["protection"] == {"untouched": "yes", "one-sa": "narrowed", "two-sas": "narrowed"}
    assert (found["ready"], found["drain"][0]) == ([0, 0], 0)
    assert found["moved"].keys() == found["protection"].keys()
    for fate in found["steps"]["drain"].values():
        assert not any(fate[key] for key in ("is_down", "handshakes", "clear", "reused")), fate
