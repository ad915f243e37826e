"""The core's work for each client of a large move does not grow with their number. Nothing is timed."""

from collections import Counter

import pytest

from gossipsa.core.model.effects import ActivateClient, RemoveClient, SendFrame, SendIke
from gossipsa.core.model.inputs import (
    ClientDeleted,
    Deletion,
    DrainRequested,
    ImportsRunning,
    StopDrainRequested,
)
from tests.call_counts import counted_calls
from tests.core.failover.armed_mesh import OWNER, SECOND, STANDBYS, ArmedMesh

FEW, MANY = 300, 1_200


def work_a_client(clients, *, is_planned):
    """Count calls of functions and effects on all gateways, until every client is committed and copied."""
    mesh, work = ArmedMesh("lan", clients), Counter()
    mesh.give(OWNER, DrainRequested(draining=True)) if is_planned else mesh.kill(OWNER)
    with counted_calls() as calls:
        for step in mesh.run(for_ns=9 * SECOND):
            work.update(map(type, step.effects))
            if work[ActivateClient] == clients:
                break
        mesh.give(step.name, ImportsRunning(True))
        work.update(type(each) for step in mesh.run(for_ns=2 * SECOND) for each in step.effects)
    assert work[ActivateClient] == clients
    assert not mesh.status(step.name).copies.get("0")
    work["calls"] = calls.total()
    return {kind: work[kind] / clients for kind in ("calls", SendFrame, SendIke)}


@pytest.mark.parametrize("is_planned", [False, True], ids=["failure", "drain"])
def test_clients_are_released_committed_and_copied_in_batches(is_planned):
    few, many = (work_a_client(each, is_planned=is_planned) for each in (FEW, MANY))
    assert many["calls"] < 1.1 * few["calls"]
    assert many[SendFrame] < 0.5
    assert many[SendIke] < 0.05


def test_commits_wait_for_a_slow_host_and_the_other_clients_stay_in_their_group():
    mesh = ArmedMesh("lan", 2 * FEW)
    mesh.delays_ns[ActivateClient] = 5 * SECOND
    mesh.kill(OWNER)
    holder = mesh.wait_for(ActivateClient)
    mesh.wait(1)
    assert len(mesh.named_in(ActivateClient)) < FEW / 2
    assert mesh.cores[holder]._clients._parts.contexts.deferred


def test_a_charon_that_stops_before_the_last_release_ends_no_session():
    mesh = ArmedMesh("lan", FEW)
    mesh.give(OWNER, StopDrainRequested(draining=True))
    mesh.wait_for(RemoveClient)
    assert mesh.status(OWNER).owned
    for client in mesh.states:
        mesh.give(OWNER, ClientDeleted(client, Deletion.SHUTDOWN))
    mesh.wait(4)
    assert sum(mesh.status(name).owned for name in STANDBYS) == FEW
