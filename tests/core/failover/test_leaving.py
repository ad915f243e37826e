"""A gateway that is about to exit begins nothing that it could not finish."""

import pytest

from gossipsa.core.model import effects, inputs
from gossipsa.core.model.replication_messages import RecordVersion
from gossipsa.identifiers import GatewayInstance
from tests.core.failover.armed_mesh import OWNER, ArmedMesh


def parts_of(mesh, name):
    return mesh.cores[name]._clients._parts


@pytest.mark.parametrize("is_leaving", [False, True])
def test_released_client_is_not_taken_over(is_leaving):
    mesh = ArmedMesh("redirect", 1)
    (client,), parts = mesh.states, parts_of(mesh, "b")
    record = parts.store.get(client)
    if is_leaving:
        parts.coordinator.leave(now_ns=mesh.now_ns)
    owner = GatewayInstance(OWNER, record.epoch.boot)
    parts.coordinator.hear_release(owner, (RecordVersion.of(record),), now_ns=mesh.now_ns)
    assert parts.contexts.is_being_taken(client) is not is_leaving


def test_takeover_in_progress_is_ended():
    mesh = ArmedMesh("redirect", 1)
    (client,) = mesh.states
    mesh.silent.add(client)
    mesh.kill(OWNER)
    mesh.wait(3)
    assert parts_of(mesh, "b").contexts.is_being_taken(client)
    mesh.give("b", inputs.LeaveRequested())
    assert not parts_of(mesh, "b").contexts.is_being_taken(client)


@pytest.mark.parametrize("is_leaving", [False, True])
def test_client_that_a_standby_has_given_up_is_not_reclaimed(is_leaving):
    mesh = ArmedMesh("lan", 1)
    (client,), reclaim = mesh.states, parts_of(mesh, OWNER).reclaim
    if is_leaving:
        reclaim.leave()
    reclaim.left_to_us(client, GatewayInstance("b", b"b" * 16), now_ns=mesh.now_ns)
    mesh.wait(2)
    assert bool(mesh.named_in(effects.ActivateClient)) is not is_leaving
