"""A hung IKE daemon wakes up with its old message IDs, and reads the responses that arrived meanwhile."""

import pytest

from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import ActivateClient, SendIke
from gossipsa.core.model.inputs import MoveClient
from gossipsa.ikev2.message import peek_header
from tests.core.failover.armed_mesh import OWNER, ArmedMesh


class HungOwner(ArmedMesh):
    is_hung = True

    def _answer(self, name, effect):
        if self.is_hung and name == OWNER and isinstance(effect, ActivateClient):
            return inputs.ClientFailed(effect.client, effect.epoch, "charon does not answer")
        return super()._answer(name, effect)

    def of_owner(self, kind):
        return [each for name, each in self.effects if name == OWNER and isinstance(each, kind)]

    def ids_sent(self):
        return {peek_header(each.data).message_id for each in self.of_owner(SendIke)}


@pytest.mark.parametrize("resumed", [True, False])
def test_a_failed_switchover_uses_its_ids_only_once_the_ike_daemon_has_passed_them(resumed):
    mesh = HungOwner("redirect", 1)
    ((client, state),) = mesh.states.items()
    awaited = state.ike_sa.message_id_initiator
    mesh.give(OWNER, inputs.IkeDaemonStopped(is_hung=True))
    mesh.silent.add(client)
    mesh.give(OWNER, MoveClient(client=client, to="b"))
    assert mesh.wait_for(SendRedirect) == "b"
    mesh.kill("b")
    mesh.silent.clear()
    mesh.wait(5)
    assert awaited not in mesh.ids_sent()

    mesh.effects.clear()
    mesh.is_hung = False
    mesh.give(OWNER, inputs.IkeDaemonStarted(resumed=resumed))
    mesh.wait(1)
    assert awaited in mesh.ids_sent()
    if resumed:
        first = mesh.of_owner(ActivateClient | SendIke)[0]
        assert first.message_id_initiator > max(mesh.ids_sent())
