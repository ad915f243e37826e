"""A client answers a taker so late that it was sent the next request as well by then, and took both."""

from collections.abc import Iterator

from gossipsa.core.model.effects import ActivateClient, Effect, InstallClient, SendIke
from gossipsa.core.model.inputs import ClientInstalled, IkeReceived
from tests.bench.state.linked_cores import LinkedCores
from tests.bench.state.planning import OWNER, TAKER, mesh_with_clients
from tests.core.failover.state.test_redirect import Client

_S = 1_000_000_000


class LateClient:
    """Hears the taker at once, and is heard when it has taken two requests."""

    def __init__(self, cores: LinkedCores) -> None:
        self._cores = cores
        self._answers: list[IkeReceived] = []
        self.client: Client

    def effects(self) -> Iterator[Effect]:
        """What the taker does, once the owner is dead."""
        self._cores.kill(OWNER)
        for step in self._cores.run(for_ns=10 * _S):
            if step.name == TAKER:
                yield from self._carry_out(step.effects)

    def _carry_out(self, effects: tuple[Effect, ...]) -> Iterator[Effect]:
        for effect in effects:
            yield effect
            if isinstance(effect, InstallClient):
                self.client = Client(
                    effect.state, expects=effect.state.ike_sa.message_id_initiator, compares=True
                )
                yield from self._tell(ClientInstalled(client=effect.client, epoch=effect.epoch))
            elif isinstance(effect, SendIke):
                expected = self.client.expects
                answer = self.client.hear(effect.data)
                if answer is not None and self.client.expects > expected:
                    self._answers.append(
                        IkeReceived(source=effect.destination, destination=effect.source, data=answer)
                    )
                    if len(self._answers) == 2:
                        for received in self._answers:
                            yield from self._tell(received)

    def _tell(self, event: ClientInstalled | IkeReceived) -> Iterator[Effect]:
        yield from self._carry_out(self._cores.give(TAKER, event).effects)


def test_ike_daemon_goes_on_above_all_that_the_client_was_sent() -> None:
    """Found with strongSwan: charon asked under a message ID that the client had taken, and was ignored."""
    late = LateClient(mesh_with_clients(1, cost_ns=50_000))
    (activation,) = [effect for effect in late.effects() if isinstance(effect, ActivateClient)]
    assert activation.message_id_initiator == late.client.expects
    assert activation.state.ike_sa.message_id_initiator == late.client.expects
