"""Service addresses under harder conditions, each of which cost clients their connection without a mend."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SILENCE_S = 10.0
_TIMEOUT_S = 150
_HARM_S = 6.0
_TRAPS = ("trap_untested_path", "trap_roam_events", "trap_path_returns", "trap_route_lingers", "trap_boot")


@pytest.mark.long
@pytest.mark.parametrize("trap", _TRAPS)
class TestTrap:
    """Each way in which an address can cost a living gateway its clients."""

    def test_clients_go_on(self, run_scenario: RunScenario, trap: str) -> None:
        findings = run_scenario(trap, timeout_s=_TIMEOUT_S)
        assert max(findings["silences_s"].values()) < _HARM_S
        assert findings["rekeyed_ike"] == sorted(findings["clients"])
        assert findings["new_connections"] == 0
        assert findings["repeated_sequence_numbers"] == []


@pytest.mark.long
class TestPartition:
    """A living gateway is out of the others' sight, so that two have its address: twice."""

    @pytest.fixture(scope="class")
    def findings(self, run_scenario: RunScenario) -> Findings:
        return run_scenario("address_partition", timeout_s=_TIMEOUT_S)

    def test_clients_whose_packets_go_to_the_new_gateway_are_carried(self, findings: Findings) -> None:
        assert max(findings["silences_s"].values()) < _SILENCE_S

    def test_clients_whose_packets_went_back_go_on_once_all_see_each_other(self, findings: Findings) -> None:
        """The old gateway gives the address up, and the taker tells the router once more."""
        assert findings["served_after_going_back"] == sorted(findings["clients"])
        assert max(findings["silences_after_going_back_s"].values()) < _SILENCE_S

    def test_clients_whose_packets_go_to_the_old_gateway_stay_there(self, findings: Findings) -> None:
        """The other one asks them nothing under their keys: the old one would give them up for the answer."""
        assert max(findings["silences_of_stayers_s"].values()) < _SILENCE_S / 2

    def test_one_gateway_serves_them_when_all_see_each_other_again(self, findings: Findings) -> None:
        clients = sorted(findings["clients"])
        assert findings["rekeyed_children"] == findings["rekeyed_ike"] == clients
        assert max(map(max, findings["pings_lost_afterwards"].values())) == 0
        assert findings["new_connections"] == 0
        assert findings["repeated_sequence_numbers"] == []


def test_replies_stay_off_the_default_route_after_the_old_owner_has_dropped_the_client(run_scenario):
    findings = run_scenario("dropped_in_partition", timeout_s=_TIMEOUT_S)
    assert findings["pings_after"] > 0
    assert "tmpl" not in findings["policies"]
    assert not findings["clear_text"]


class TestThereAndBack:
    """Its gateway dies, comes back with the address on its interface, and gets it again by plan."""

    @pytest.fixture(scope="class")
    def findings(self, run_scenario: RunScenario) -> Findings:
        return run_scenario("address_there_and_back", timeout_s=_TIMEOUT_S)

    def test_a_gateway_that_boots_with_the_address_leaves_it_to_the_taker(self, findings: Findings) -> None:
        assert findings["holders_when_back"] == [findings["taker"]]

    def test_no_charon_tells_its_clients_of_addresses_that_come_and_go(self, findings: Findings) -> None:
        """With `roam_events` it does: they may choose one that is about to be another gateway's."""
        assert findings["address_updates"] == 0

    def test_clients_go_on_both_times(self, findings: Findings) -> None:
        clients = sorted(findings["clients"])
        assert findings["receiving"] == findings["receiving_again"] == clients
        assert findings["holders"] == ["a"]
        assert findings["new_connections"] == 0
        assert findings["rekeyed_children"] == findings["rekeyed_ike"] == clients


@pytest.mark.long
def test_a_route_that_lingers_harms_nobody(run_scenario: RunScenario) -> None:
    """The router knows both, that of the dead gateway until the hold time of BGP ends."""
    findings = run_scenario("address_by_route", timeout_s=_TIMEOUT_S)
    assert findings["receiving"] == sorted(findings["clients"])
    assert max(findings["silences_s"].values()) < _SILENCE_S
    assert findings["new_connections"] == 0
    assert findings["bystander_pings_lost"] == 0


def test_a_host_that_boots_takes_its_address_if_nobody_answers_there(run_scenario: RunScenario) -> None:
    findings = run_scenario("address_at_boot", timeout_s=_TIMEOUT_S)
    assert findings["holders_if_free"] == ["a"]
    assert len(findings["connected"]) == 1
    assert "an IKE daemon already answers on it" in findings["said_if_taken"]
    assert findings["holders_if_taken"] == findings["takers"] != ["a"]


def test_a_server_goes_on_with_tunnel_and_transport_mode(run_scenario: RunScenario) -> None:
    findings = run_scenario("address_transport", timeout_s=_TIMEOUT_S)
    assert findings["silences_s"].keys() == {"ping", "gre", "tcp", "tunnel"}
    assert max(findings["silences_s"].values()) < _SILENCE_S
    assert findings["sas_before"] == 4
    assert findings["moved"] == findings["clients"]
    assert findings["served"] == findings["hosts"]


@pytest.mark.long
def test_nobody_is_left_behind_by_a_server_with_a_thousand_sas(run_scenario: RunScenario) -> None:
    """Its hosts have addresses of their own, which charon sorts into segments."""
    findings = run_scenario("address_thousand", timeout_s=2 * _TIMEOUT_S)
    assert findings["sas_before"] == 1_000
    assert findings["served"] == findings["hosts"] == 500


@pytest.mark.long
def test_a_mobile_node_registers_anew_at_the_same_address(run_scenario: RunScenario) -> None:
    """Its home agent lost power. The other one knew of no binding."""
    findings = run_scenario("address_mobile", timeout_s=_TIMEOUT_S)
    (standby,) = findings["holders"]
    assert findings["bindings"][standby] == [[findings["home"], findings["agent"], findings["care_of"]]]
    assert findings["silence_s"] < _SILENCE_S
    assert findings["acknowledged_after"] > 0
