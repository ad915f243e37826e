"""Failover, the liveness veto, restore, drain and failback work with gateways behind a 1:1 NAT."""

import pytest

from tests.lab import topology
from tests.lab.static_nat import PUBLIC
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_A = {PUBLIC[topology.GATEWAY["a"].address]}
_OTHERS = {PUBLIC[topology.GATEWAY[name].address] for name in "bc"}
_SERVICE = {PUBLIC[topology.GATEWAY["a"].service(4)]}


@pytest.mark.parametrize(
    ("scenario", "expected"),
    [
        ("gateway_nat", {"gossipsa killed": _A, "power cut": _OTHERS}),
        pytest.param(
            "gateway_nat_maintenance",
            {"charon crash": _A, "drain": _OTHERS, "failback": _A},
            marks=pytest.mark.long,
        ),
        pytest.param("gateway_nat_service_address", {"power cut": _SERVICE}, marks=pytest.mark.long),
    ],
)
def test_clients_have_traffic_after_each_step(
    run_scenario: RunScenario, scenario: str, expected: dict[str, set[str]]
) -> None:
    findings: Findings = run_scenario(scenario, timeout_s=170)
    clients = sorted(findings["clients"])
    assert clients
    assert findings["unprotected"] == []
    for step, addresses in expected.items():
        assert sorted(findings["steps"][step]) == clients, step
        assert set(findings["steps"][step].values()) <= addresses, step
    assert [sorted(names) for names in findings["rekeyed"].values()] == [clients, clients]
    assert findings["new_connections"] == 0
    assert findings["repeated_sequence_numbers"] == []
    standbys = [findings["reported"][name] for name in "bc"]
    assert sum(events.get("redirect-sent", 0) for events in standbys) >= len(clients)
    assert not any("send-failed" in events for events in standbys)
