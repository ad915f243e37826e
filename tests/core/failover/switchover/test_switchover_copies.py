"""A switchover leaves no client without a copy."""

from gossipsa.core.model.effects import ActivateClient, RemoveClient
from gossipsa.core.model.inputs import DrainRequested
from tests.core.failover.armed_mesh import OWNER, ArmedMesh


def test_drained_gateway_of_a_pair_has_the_copy_when_it_deletes_the_sas():
    mesh = ArmedMesh("redirect", 1)
    mesh.kill("c")
    mesh.wait(3)
    mesh.delays_ns[ActivateClient] = 100_000_000
    mesh.give(OWNER, DrainRequested(draining=True))
    assert mesh.wait_for(RemoveClient) == OWNER
    assert mesh.status(OWNER).roles == {"replica": 1}
