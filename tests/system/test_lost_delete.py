"""A strongSwan client that still sends with a replaced CHILD_SA keeps its traffic."""

import pytest

pytestmark = pytest.mark.lab

SILENCE_MAX_S = {"restart_charon": 2, "drain": 1, "power_cut": 2}


def test_replaced_child_sa_is_accepted_until_its_delete(run_scenario):
    findings = run_scenario("lost_delete", timeout_s=400)
    assert findings["faults"].keys() == SILENCE_MAX_S.keys()
    for name, found in findings["faults"].items():
        assert found["before"] == [["INSTALLED", "REKEYED"]] * 2, name
        assert found["silence_s"] <= SILENCE_MAX_S[name], name
        assert found["after"] == [["INSTALLED"]] * 2, name
    assert not findings["new_connections"]
    assert not findings["repeated_sequence_numbers"]
