"""The scenarios of the `mass` benchmark with 1,000 clients. They cost no session."""

import pytest

from tests.lab.scenarios.mass import FAULTS

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.mark.parametrize("fault", ["power_cut", "reboot", "redirect", "mesh"])
def test_no_client_is_harmed(run_scenario, fault):
    found = run_scenario(f"mass_{fault}", timeout_s=600)
    assert not {key: found[key] for key in FAULTS if found.get(key)}
    assert bool(found["rekeys"]) == (fault != "reboot")


def test_clients_that_rekey_during_their_import_are_not_harmed(run_scenario):
    found = run_scenario("mass_rekeying", timeout_s=600)
    assert not {key: found[key] for key in FAULTS if found.get(key)}
    assert found["own_rekeys"] >= 50


def test_a_stop_that_cannot_finish_its_drain_says_so_and_ends_no_session(run_scenario):
    found = run_scenario("mass_hasty_reboot", timeout_s=600)
    assert found.pop("not_drained")
    assert found["stop_incomplete"]
    # Those DELETEs are dropped.
    del found["deleted_by_stop"]
    assert not {key: found[key] for key in FAULTS if found.get(key)}


def test_nothing_walks_all_clients_in_one_turn_on_an_ordinary_day(run_scenario):
    found = run_scenario("timed_walks", timeout_s=900)
    assert (found["watched"], found["walks"]) == (2, [])
