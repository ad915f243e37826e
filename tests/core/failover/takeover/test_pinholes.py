"""Gateways and a client whose NAT lets nobody in but those at whom its helper knocks."""

from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest

from gossipsa.core.failover.takeover.pinholes import OPEN_NS, PINHOLES_MAX
from gossipsa.core.model.effects import ActivateClient, Effect, SendIke
from gossipsa.core.model.inputs import ClientChanged, PinholeKeepaliveReceived
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, decode_answer
from gossipsa.identifiers import ClientId, Endpoint, GatewayName
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.status import ClientStatus
from tests.bench.state.linked_cores import LinkedCores
from tests.bench.state.planning import OTHER, OWNER, TAKER, mesh_with_clients
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_roamed_clients import ELSEWHERE, RoamedClient, remotes

_S = 1_000_000_000


class MasqueradedClient(RoamedClient):
    """Hears nothing but at `ELSEWHERE`, which no record names."""

    def __init__(self) -> None:
        super().__init__(hears_at=ELSEWHERE)

    def keepalives(self, source: Endpoint = ELSEWHERE) -> None:
        (status,) = self._cores.cores[TAKER].status(now_ns=self._cores.now_ns).clients
        self._tell(PinholeKeepaliveReceived(source=source, destination=at(TAKER), keepalive=knock_of(status)))


def knock_of(status: ClientStatus) -> PinholeKeepalive:
    initiator, responder = (bytes.fromhex(word[:16]) for word in status.ike_spis.split())
    return PinholeKeepalive(IkeSpis(initiator, responder), int(status.inbound_spis[-1], 16))


def at(name: GatewayName) -> Endpoint:
    """Where the IKE daemon of a gateway listens."""
    return Endpoint(IPv4Address("10.0.0.1") + (OWNER, TAKER, OTHER).index(name), 4500)


def test_client_is_called_where_it_knocked_from() -> None:
    client = MasqueradedClient()
    client.keepalives()
    client.lives(for_s=3)
    assert remotes(client.of(ActivateClient)) == [ELSEWHERE]


def test_client_whose_port_alone_differs_is_installed_once() -> None:
    client = RoamedClient()
    (status,) = client._cores.cores[TAKER].status(now_ns=client._cores.now_ns).clients
    pinhole = Endpoint(IPv4Address(status.remote.partition(":")[0]), 40_123)
    client._hears_at = pinhole
    client._tell(PinholeKeepaliveReceived(source=pinhole, destination=at(TAKER), keepalive=knock_of(status)))
    client.lives(for_s=3)
    assert remotes(client.effects) == [pinhole, pinhole]
    called = {str(effect.destination) for effect in client.of(SendIke) if isinstance(effect, SendIke)}
    assert called == {str(pinhole), status.remote}


def test_client_is_called_where_its_record_says_as_well() -> None:
    client = RoamedClient()
    (status,) = client._cores.cores[TAKER].status(now_ns=client._cores.now_ns).clients
    client._tell(
        PinholeKeepaliveReceived(source=ELSEWHERE, destination=at(TAKER), keepalive=knock_of(status))
    )
    client.lives(for_s=3)
    (activated,) = remotes(client.of(ActivateClient))
    assert activated != ELSEWHERE


def test_client_that_knocks_late_is_called_at_once() -> None:
    client = MasqueradedClient()
    client.lives(for_s=3)
    assert not client.of(ActivateClient)
    client.keepalives()
    assert client.of(ActivateClient)


def test_held_client_that_knocks_is_tried_again() -> None:
    client = MasqueradedClient()
    client.is_given_up()
    client.keepalives()
    client.lives(for_s=2)
    assert remotes(client.of(ActivateClient)) == [ELSEWHERE]


def test_inventing_doors_does_not_drive_out_the_true_one() -> None:
    client = MasqueradedClient()
    client.keepalives()
    for port in range(1, 50):
        client.keepalives(Endpoint(ELSEWHERE.address, port))
    client.lives(for_s=3)
    assert remotes(client.of(ActivateClient)) == [ELSEWHERE]
    called = {effect.destination for effect in client.of(SendIke) if isinstance(effect, SendIke)}
    assert len(called) == PINHOLES_MAX + 1


def _tell(cores: LinkedCores, gateway: GatewayName, keepalive: PinholeKeepalive) -> list[Effect]:
    effects = cores.give(
        gateway, PinholeKeepaliveReceived(source=ELSEWHERE, destination=at(gateway), keepalive=keepalive)
    ).effects
    return [effect for effect in effects if isinstance(effect, SendIke)]


@pytest.fixture(scope="module")
def cores() -> LinkedCores:
    """One client, whose gateway lives."""
    return mesh_with_clients(1, cost_ns=50_000)


def status_of(cores: LinkedCores, gateway: GatewayName) -> ClientStatus:
    return cores.cores[gateway].status(now_ns=cores.now_ns).clients[0]


def test_gateway_of_a_client_says_who_would_take_it(cores: LinkedCores) -> None:
    keepalive = knock_of(status_of(cores, OWNER))
    (answer,) = _tell(cores, OWNER, keepalive)
    assert isinstance(answer, SendIke)
    assert (answer.source, answer.destination) == (at(OWNER), ELSEWHERE)
    assert decode_answer(answer.data) == (keepalive, (at(TAKER).address, at(OTHER).address))


@pytest.mark.parametrize("wrong", ["spis", "esp_spi"])
def test_stranger_is_told_nothing(cores: LinkedCores, wrong: str) -> None:
    keepalive = knock_of(status_of(cores, OWNER))
    spis = IkeSpis(keepalive.spis.initiator, bytes(8)) if wrong == "spis" else keepalive.spis
    esp_spi = keepalive.esp_spi + 1 if wrong == "esp_spi" else keepalive.esp_spi
    assert _tell(cores, OWNER, PinholeKeepalive(spis, esp_spi)) == []


def test_all_is_forgotten_after_the_last_knock(cores: LinkedCores) -> None:
    state = make_client_state(Random(1))
    ike_sa = msgspec.structs.replace(state.ike_sa, conditions=NatCondition.CLIENT_BEHIND_NAT)
    state = msgspec.structs.replace(state, ike_sas=(ike_sa,))
    client = ClientId(b"behind a nat 16b")
    cores.give(OWNER, ClientChanged(client=client, state=state))

    def seen() -> ClientStatus:
        statuses = cores.cores[OWNER].status(now_ns=cores.now_ns).clients
        return next(status for status in statuses if status.client == client.hex())

    assert seen().nat == "closed"
    _tell(cores, OWNER, knock_of(seen()))
    _tell(cores, TAKER, knock_of(status_of(cores, TAKER)))
    assert seen().nat == "open"
    for _ in cores.run(for_ns=3 * OPEN_NS + 10 * _S):
        pass
    assert seen().nat == "closed"
    cores.kill(OWNER)
    steps = [step for step in cores.run(for_ns=5 * _S) if step.name == TAKER]
    called = {each.destination for step in steps for each in step.effects if isinstance(each, SendIke)}
    assert ELSEWHERE not in called
