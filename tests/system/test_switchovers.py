"""Freezes, relayed requests and the last resort, with strongSwan on both sides."""

import pytest

from tests.missed_times import expect_in_time

pytestmark = pytest.mark.lab


@pytest.mark.parametrize(
    "scenario", [pytest.param("redirects_among_rekeys", marks=pytest.mark.long), "address_among_rekeys"]
)
def test_sessions_survive_rekeys_and_the_death_of_gossipsa(run_scenario, scenario):
    found = run_scenario(scenario, timeout_s=240)
    assert "freeze-failed" not in found["reported"]["a"]
    assert found["rekeyed_after_drain"] == found["clients"]
    assert found["was_frozen_when_killed"]
    assert found["rekeyed_after_kill"] == found["clients"]
    silence_s = max(found["silences_after_kill"].values())
    expect_in_time(silence_s < 1, silence_s, has_ended=found["answered_at_end"])
    assert found["new_connections"] == 0
    assert found["repeated_sequence_numbers"] == []


@pytest.mark.long
@pytest.mark.parametrize("scenario", ["redirects_among_rekeys", "address_among_rekeys"])
def test_a_drain_among_rekeys_interrupts_traffic_for_less_than_a_second(run_scenario, scenario):
    """This needs an idle processor, which CI does not have."""
    found = run_scenario(scenario, timeout_s=240)
    assert max(found["silences"].values()) < 1


def test_clients_that_cannot_be_moved_reconnect(run_scenario):
    found = run_scenario("last_resort", timeout_s=240)
    for name in ("c000", "c001"):
        steps = [found[step][name] for step in ("start", "reboot", "drain")]
        assert len({each["spi"] for each in steps}) == 3
        assert [each["gateway"] == "a" for each in steps] == [True, True, False]
    assert found["drain_status"] == 0
    assert found["reached"] == ["c000", "c001"]


def test_client_that_roams_without_an_owner_keeps_its_session(run_scenario):
    found = run_scenario("roaming_without_owner", timeout_s=180)
    assert found["stranded"] == found["before"]
    assert found["reached"] == sorted(found["before"])
    assert all(found["after"][name]["spi"] == each["spi"] for name, each in found["before"].items())
