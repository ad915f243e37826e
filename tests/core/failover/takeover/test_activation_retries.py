"""A client whose activation fails is not left passive."""

from gossipsa.core.model import inputs
from gossipsa.core.model.effects import ActivateClient
from tests.core.failover.armed_mesh import OWNER, SECOND, ArmedMesh


def test_activation_is_repeated_when_a_hung_ike_daemon_resumes():
    mesh = ArmedMesh("redirect", 1)
    mesh.delays_ns[ActivateClient] = 100 * SECOND
    mesh.kill(OWNER)
    owner = mesh.wait_for(ActivateClient)
    (first,) = (each for _, each in mesh.effects if isinstance(each, ActivateClient))
    mesh.give(owner, inputs.IkeDaemonStopped())
    mesh.give(owner, inputs.ClientFailed(first.client, first.epoch, "charon does not read HA messages"))
    mesh.wait(2)
    mesh.effects.clear()
    mesh.give(owner, inputs.IkeDaemonStarted(resumed=True))
    mesh.wait(0.1)
    assert mesh.named_in(ActivateClient) == [first.client]
