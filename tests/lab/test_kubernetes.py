"""Pods of examples/kubernetes, from the images of the Containerfile."""

import shutil

import pytest

from tests.lab import systems
from tests.lab.conftest import Findings, RunScenario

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
