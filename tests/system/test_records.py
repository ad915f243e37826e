"""Records agree with charon and the kernel, and a restart of gossipsa leaves quiet clients alone."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("records_agree", timeout_s=300)


@pytest.mark.parametrize(("restart", "segments"), [("with_replica", 0), ("without_replica", 1)])
def test_restart_sends_no_request_and_keeps_virtual_ips(
    findings: Findings, restart: str, segments: int
) -> None:
    assert all(findings["before"].values())
    assert findings[restart] == {"clients": findings["before"], "requests": [], "resyncs": segments}


@pytest.mark.parametrize("step", ["awake", "into_nat", "new_port", "out_of_nat"])
def test_clients_have_traffic(findings: Findings, step: str) -> None:
    assert findings["traffic"][step] == findings["clients"]


def test_idle_clients_are_protected_again_without_traffic(findings: Findings) -> None:
    assert findings["idle"] == findings["before"]


def test_clients_may_sleep_through_the_rekey_after_a_move(findings: Findings) -> None:
    assert findings["overslept"] == {"traffic": findings["clients"], "rekeyed": findings["clients"]}


def test_clients_can_rekey_and_never_reconnect(findings: Findings) -> None:
    assert findings["rekeyed_children"] == findings["clients"]
    assert findings["connections"] == len(findings["clients"])


def test_record_has_the_deadline_for_reauthentication(findings: Findings) -> None:
    assert "gossipsa.reauth" in findings["explained"]
