"""What a gateway does for a client that moves to it, beyond its SAs."""

import pytest

from tests.system.conftest import RunScenario

pytestmark = pytest.mark.lab

_TIMEOUT_S = 200
_OF_THE_GATEWAY = ("PLUTO_ME", "PLUTO_REQID", "PLUTO_UNIQUEID", "PLUTO_UDP_ENC")


def test_moved_clients_are_found_on_the_lan(run_scenario: RunScenario) -> None:
    findings = run_scenario("arrivals", timeout_s=_TIMEOUT_S)
    for step in ("before", "after_drain", "after_flush", "after_cut", "after_restart"):
        assert all(findings[step].values()), step
    assert findings["announced"].items() <= findings["owners_after_drain"].items()
    assert findings["resolved"] == findings["owners_after_drain"]
    assert findings["resolved_after_cut"] == findings["owners_after_cut"]
    assert set(findings["resolved_after_disconnect"].values()) == {None}
    assert findings["failures"] == 0


def test_each_up_has_one_down_and_the_variables_of_charon(run_scenario: RunScenario) -> None:
    findings = run_scenario("arrivals", timeout_s=_TIMEOUT_S)

    def calls(gateway: str, verb: str, *, without: tuple[str, ...]) -> list[list[tuple[str, str]]]:
        return sorted(
            [(name, value.removeprefix(verb)) for name, value in call.items() if name not in without]
            for call in findings["calls"][gateway]
            if call["PLUTO_VERB"].startswith(verb)
        )

    last = findings["last"]
    by_charon = calls("a", "up", without=_OF_THE_GATEWAY)
    assert len(by_charon) == len(findings["addresses"])
    assert calls(last, "up", without=_OF_THE_GATEWAY) == sorted(2 * by_charon)
    assert calls("a", "down", without=()) == calls("a", "up", without=())
    assert calls(last, "down", without=("PLUTO_INTERFACE",)) == calls(
        last, "up", without=("PLUTO_INTERFACE",)
    )
    assert set(findings["rules_left"].values()) == {0}


@pytest.mark.long
def test_a_mass_takeover_announces_every_client_and_waits_for_no_script(run_scenario: RunScenario) -> None:
    findings = run_scenario("arrivals_crowd", timeout_s=400)
    assert len(findings["owners"]) == 200
    assert findings["announced"] == findings["owners"]
    assert findings["unreached"] == []
    assert findings["scripts"] == sorted(map(list, findings["owners"].items()))
    (failure,) = findings["failures"]
    assert failure.endswith("timed out after 10 s")
    assert findings["last_s"]["client-activated"] < findings["last_s"]["updown-failed"]


@pytest.mark.long
def test_a_mobile_node_is_reached_without_a_new_binding_update(run_scenario: RunScenario) -> None:
    findings = run_scenario("address_mobile_bindings", timeout_s=_TIMEOUT_S)
    (standby,) = findings["holders"]
    assert findings["learned_from"] == {"a": ["update"], standby: ["attachment"]}
    assert findings["bindings"][standby] == findings["bindings"]["a"]
    assert findings["acknowledged_after"] > 0
