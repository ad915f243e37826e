"""Pods of examples/kubernetes, from the images of the Containerfile."""

import shutil

import pytest

from tests.lab import systems
from tests.system.conftest import Findings, RunScenario

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.skipif(
        not (shutil.which("buildah") and shutil.which("crun")), reason="needs buildah and crun"
    ),
    pytest.mark.parametrize("run_scenario", [systems.own().name], indirect=True),
]


@pytest.fixture
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("kubernetes_pods", timeout_s=600)


def test_ha_link_is_guarded(findings: Findings) -> None:
    assert findings["guard"].startswith("the guard is attached")


def test_ha_socket_stays_open_while_either_container_restarts(findings: Findings) -> None:
    assert len(set(findings["ha_socket_inodes"])) == 1
    assert findings["queued_bytes"] > 0
    assert findings["pings_lost_in_restarts"] == {name: [0, 0] for name in findings["clients"]}


def test_restart_in_place_is_refused(findings: Findings) -> None:
    assert "cannot restart in place" in findings["restart"]


def test_clients_fail_over_between_containers(findings: Findings) -> None:
    assert findings["receiving"] == findings["rekeyed"] == sorted(findings["clients"])
    assert findings["new_connections"] == 0
    assert findings["repeated_sequence_numbers"] == []


def test_deleted_pod_is_drained_and_its_successor_is_a_standby(findings: Findings) -> None:
    assert findings["receiving_after_replacement"] == sorted(findings["clients"])
    assert findings["identity_kept"]
    assert not findings["new_pod_is_draining"]


def test_every_capability_is_needed(run_scenario: RunScenario) -> None:
    """A capability that is added to the manifest fails this test until its symptom is listed."""
    symptoms = {
        "ha-guard": {"SYS_ADMIN": "cannot attach the guard", "NET_ADMIN": "cannot attach the guard"},
        "strongswan": {"NET_ADMIN": "CAP_NET_ADMIN", "NET_BIND_SERVICE": "CAP_NET_BIND_SERVICE"},
        "gossipsa": {
            "NET_ADMIN": "CAP_NET_ADMIN is needed",
            "NET_RAW": "CAP_NET_RAW is needed",
            "IPC_LOCK": "keys may be swapped to disk",
        },
    }
    for container, outputs in run_scenario("kubernetes_capabilities", timeout_s=300)["outputs"].items():
        with_all = outputs.pop("")
        assert outputs.keys() == symptoms[container].keys()
        for capability, output in outputs.items():
            assert symptoms[container][capability] in output
            assert symptoms[container][capability] not in with_all
