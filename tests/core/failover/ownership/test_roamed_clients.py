"""A client whose gateway is dead is not where its record says: it roamed, or a NAT gives it another port."""

from ipaddress import IPv4Address

import pytest

from gossipsa.core.model.effects import (
    ActivateClient,
    Effect,
    InstallClient,
    RemoveClient,
    SendIke,
)
from gossipsa.core.model.inputs import ClientActivated, ClientInstalled, ClientRemoved, IkeReceived, Input
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import SaCounters
from tests.bench.state.planning import OTHER, OWNER, TAKER, mesh_with_clients
from tests.core.failover.message_ids.test_expected_requests import request
from tests.core.failover.state.test_redirect import Client

_S = 1_000_000_000
ELSEWHERE = Endpoint(IPv4Address("172.16.5.6"), 33_445)


class RoamedClient:
    """Its gateway is dead, and it hears what is sent to where it is.

    Args:
        hears_at: None for where its record says.
        answers_from: None for where it hears.
    """

    def __init__(self, *, hears_at: Endpoint | None = None, answers_from: Endpoint | None = None) -> None:
        self._cores = mesh_with_clients(1, cost_ns=50_000)
        self._hears_at = hears_at
        self._answers_from = answers_from
        self.received: tuple[SaCounters, ...] = ()
        """What the taker's kernel has of it when its SAs are deleted."""
        self.effects: list[Effect] = []
        """Of the taker."""
        self.client: Client
        self._cores.kill(OWNER)

    def lives(self, *, for_s: int) -> None:
        for step in self._cores.run(for_ns=for_s * _S):
            if step.name == TAKER:
                self._carry_out(step.effects)

    def is_given_up(self) -> None:
        """It has heard nothing, and no other replica is left to try it."""
        self.lives(for_s=2)
        self._cores.kill(OTHER)
        self.lives(for_s=16)
        assert not self.of(ActivateClient)
        self.effects.clear()

    def asks(self, data: bytes, *, source: Endpoint) -> None:
        """Says something to the taker by itself."""
        self._tell(IkeReceived(source=source, destination=self._gateway, data=data))

    def of(self, kind: type[Effect]) -> list[Effect]:
        return [effect for effect in self.effects if isinstance(effect, kind)]

    def _carry_out(self, effects: tuple[Effect, ...]) -> None:
        for effect in effects:
            self.effects.append(effect)
            match effect:
                case InstallClient(client=client, epoch=epoch, state=state):
                    if not hasattr(self, "client"):
                        self.state = state
                        self.client = Client(state, expects=state.ike_sa.message_id_initiator)
                        self._hears_at = self._hears_at or state.ike_sa.remote
                        self._gateway = state.ike_sa.local
                    self._tell(ClientInstalled(client=client, epoch=epoch))
                case RemoveClient(client=client, epoch=epoch):
                    self._tell(ClientRemoved(client=client, epoch=epoch, counters=self.received))
                case ActivateClient(client=client, epoch=epoch):
                    self._tell(ClientActivated(client=client, epoch=epoch))
                case SendIke(destination=destination) if destination == self._hears_at:
                    answer = self.client.hear(effect.data)
                    if answer is not None:
                        self.asks(answer, source=self._answers_from or destination)

    def _tell(self, event: Input) -> None:
        self._carry_out(self._cores.give(TAKER, event).effects)


def remotes(effects: list[Effect]) -> list[Endpoint]:
    """Where clients are that are installed or activated."""
    return [
        effect.state.ike_sa.remote for effect in effects if isinstance(effect, InstallClient | ActivateClient)
    ]


def test_held_client_is_told_where_it_speaks_from() -> None:
    roamed = RoamedClient(hears_at=ELSEWHERE)
    roamed.is_given_up()
    roamed.asks(request(roamed.state.ike_sa, roamed.state.ike_sa.message_id_responder), source=ELSEWHERE)
    roamed.lives(for_s=2)
    assert remotes(roamed.effects) == [ELSEWHERE, ELSEWHERE]


def test_client_that_speaks_while_it_is_told_elsewhere_is_told_where_it_is() -> None:
    roamed = RoamedClient(hears_at=ELSEWHERE)
    roamed.lives(for_s=3)
    roamed.asks(request(roamed.state.ike_sa, roamed.state.ike_sa.message_id_responder), source=ELSEWHERE)
    roamed.lives(for_s=4)
    assert remotes(roamed.of(ActivateClient)) == [ELSEWHERE]


def test_client_is_served_where_its_answer_came_from() -> None:
    """A NAT may map it to another port for every gateway."""
    roamed = RoamedClient(answers_from=ELSEWHERE)
    roamed.lives(for_s=4)
    first, last, activated = remotes(roamed.effects)
    assert first != last == activated == ELSEWHERE
    removed, installed = roamed.of(RemoveClient), roamed.of(InstallClient)
    assert [effect.state.ike_sa.remote for effect in removed if isinstance(effect, RemoveClient)] == [first]
    assert roamed.effects.index(removed[0]) < roamed.effects.index(installed[1])


@pytest.mark.parametrize("fault", ["forged", "replayed"])
def test_what_the_client_did_not_say_just_now_leads_nowhere(fault: str) -> None:
    roamed = RoamedClient(hears_at=ELSEWHERE)
    roamed.is_given_up()
    expected = roamed.state.ike_sa.message_id_responder
    data = request(roamed.state.ike_sa, expected if fault == "forged" else expected - 2)
    if fault == "forged":
        data = data[:-1] + bytes([data[-1] ^ 1])
    roamed.asks(data, source=ELSEWHERE)
    roamed.lives(for_s=2)
    assert roamed.of(InstallClient) == []


def test_held_client_is_installed_anew_with_the_numbers_that_were_received_before() -> None:
    """It may have obeyed, unheard, and sent something: none of that is to be taken twice."""
    roamed = RoamedClient(hears_at=ELSEWHERE)
    roamed.lives(for_s=2)
    (child,) = roamed.state.children
    roamed.received = (
        SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=0, received=9_000),
    )
    roamed.is_given_up()
    roamed.asks(request(roamed.state.ike_sa, roamed.state.ike_sa.message_id_responder), source=ELSEWHERE)
    roamed.lives(for_s=2)
    installed = roamed.of(InstallClient)[0]
    assert isinstance(installed, InstallClient)
    assert [numbers.received for numbers in installed.numbers] == [9_000]
