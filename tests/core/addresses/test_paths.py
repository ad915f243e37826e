"""Nothing authentic is sent to a client from an address before something came back from there."""

from ipaddress import ip_address
from random import Random

import pytest

from gossipsa.core.addresses.paths import OPEN_NS, PathProbes
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.message import peek_header
from sim.addresses.lan import NoMoves
from tests.client_states import make_client_state

SERVICE = Endpoint(ip_address("198.51.100.1"), 4500)
S = 10**9


class Standby:
    """Calls one client from the service address."""

    def __init__(self):
        self.has_address = False
        self.sees_all = False
        self.paths = PathProbes(
            is_here=lambda _: self.has_address,
            is_nowhere_else=lambda _: self.sees_all,
            moves=NoMoves(),
            entropy=Random(1).randbytes,
        )
        state = make_client_state(Random(2), message_id_initiator=3)
        self.client = state.ike_sa.remote
        self.spis = state.ike_sa.spis
        self.redirect = Redirect(
            state,
            local=SERVICE,
            settings=TakeoverSettings(),
            entropy=Random(3).randbytes,
            is_at_local=True,
            paths=self.paths,
        )

    def send(self):
        requests, _ = self.redirect.next_sending()
        return [peek_header(request) for request in requests], requests

    def hear(self, message, *, source=None):
        header = peek_header(message)
        self.paths.hear(header, message, source=source or self.client, destination=SERVICE)


@pytest.fixture
def standby():
    return Standby()


def refusal_of(request):
    """The header of an answer without payloads."""
    header = bytearray(request[:28])
    header[16] = 0
    header[19] = 0x20
    header[24:28] = (28).to_bytes(4, "big")
    return bytes(header)


def test_client_is_called_once_its_refusal_has_come(standby):
    assert standby.send()[1] == (), "the address is not here yet"
    standby.has_address = True
    standby.paths.address_came(SERVICE.address)
    assert standby.paths.take_callable() == (standby.spis,)
    (header,), (test,) = standby.send()
    assert header.spi_i != standby.spis.initiator
    standby.hear(refusal_of(test), source=Endpoint(standby.client.address, 1))
    assert standby.paths.take_callable() == ()
    standby.hear(refusal_of(test))
    assert standby.paths.take_callable() == (standby.spis,)
    (header,), _ = standby.send()
    assert (header.spi_i, header.message_id) == (standby.spis.initiator, 3)


def test_an_open_way_is_tried_again_after_a_while_and_when_the_address_left(standby):
    standby.has_address = True
    standby.hear(refusal_of(standby.send()[1][0]))
    assert standby.paths.is_open(SERVICE, standby.client)
    standby.paths.advance(OPEN_NS)
    assert not standby.paths.is_open(SERVICE, standby.client)
    standby.hear(refusal_of(standby.send()[1][0]))
    assert standby.paths.is_open(SERVICE, standby.client)
    standby.paths.address_left(SERVICE.address)
    assert not standby.paths.is_open(SERVICE, standby.client)


def test_a_client_whose_way_leads_elsewhere_is_never_called(standby):
    standby.has_address = True
    sent = 0
    while (sending := standby.redirect.next_sending()) is not None:
        standby.paths.advance(sent * S)
        sent += 1
        assert all(peek_header(request).spi_i != standby.spis.initiator for request in sending[0])
    assert sent == len(TakeoverSettings().redirect_retransmit_ns)


def test_any_packet_of_a_client_that_refuses_nothing_opens_the_way(standby):
    standby.has_address = True
    standby.send()
    assert standby.paths.take_awaited() == {SERVICE.address: (standby.client.address,)}
    standby.paths.hear_packet(source=Endpoint(standby.client.address, 1), destination=SERVICE)
    assert standby.paths.take_callable() == ()
    standby.paths.hear_packet(source=standby.client, destination=SERVICE)
    assert standby.paths.take_callable() == (standby.spis,)
    (header,), _ = standby.send()
    assert (header.spi_i, header.message_id) == (standby.spis.initiator, 3)


def test_clients_are_listened_for_until_they_have_come_or_were_given_up(standby):
    standby.has_address = True
    standby.send()
    standby.paths.take_awaited()
    standby.paths.hear_packet(source=standby.client, destination=SERVICE)
    due_ns = standby.paths.next_deadline_ns()
    assert standby.paths.take_awaited() == {}, "not at each change"
    standby.paths.advance(due_ns)
    assert standby.paths.take_awaited() == {SERVICE.address: ()}
    standby.paths.advance(2 * OPEN_NS)
    standby.send()
    assert standby.paths.take_awaited() == {SERVICE.address: (standby.client.address,)}
    standby.paths.advance(100 * S)
    standby.paths.review()
    assert standby.paths.take_awaited() == {SERVICE.address: ()}
    assert standby.paths.next_deadline_ns() is None


def test_a_client_that_was_tried_in_vain_before_the_address_came_is_heard(standby):
    """Its gateway was cut off and came back, and is cut off again: no try is left for a while."""
    while standby.redirect.next_sending() is not None:
        pass
    standby.has_address = True
    standby.paths.address_came(SERVICE.address)
    assert standby.paths.take_awaited() == {SERVICE.address: (standby.client.address,)}
    standby.paths.take_callable()
    standby.paths.hear_packet(source=standby.client, destination=SERVICE)
    assert standby.paths.take_callable() == (standby.spis,)


def test_client_that_sends_nothing_here_is_called_only_while_all_gateways_are_in_sight(standby):
    standby.has_address = True
    standby.send()
    standby.sees_all = True
    assert not standby.paths.is_open(SERVICE, standby.client), "one may have gone unnoticed"
    standby.paths.advance(2 * S)
    standby.sees_all = False
    assert not standby.paths.is_open(SERVICE, standby.client)
    standby.sees_all = True
    headers, _ = standby.send()
    assert [header.message_id for header in headers] == [3]
