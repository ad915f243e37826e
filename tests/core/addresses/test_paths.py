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


class Taker:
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
def taker():
    return Taker()


def refusal_of(request):
    """The header of an answer without payloads."""
    header = bytearray(request[:28])
    header[16] = 0
    header[19] = 0x20
    header[24:28] = (28).to_bytes(4, "big")
    return bytes(header)


def test_client_is_called_once_its_refusal_has_come(taker):
    assert taker.send()[1] == (), "the address is not here yet"
    taker.has_address = True
    taker.paths.address_came(SERVICE.address)
    assert taker.paths.take_callable() == (taker.spis,)
    (header,), (test,) = taker.send()
    assert header.spi_i != taker.spis.initiator
    taker.hear(refusal_of(test), source=Endpoint(taker.client.address, 1))
    assert taker.paths.take_callable() == ()
    taker.hear(refusal_of(test))
    assert taker.paths.take_callable() == (taker.spis,)
    (header,), _ = taker.send()
    assert (header.spi_i, header.message_id) == (taker.spis.initiator, 3)


def test_an_open_way_is_tried_again_after_a_while_and_when_the_address_left(taker):
    taker.has_address = True
    taker.hear(refusal_of(taker.send()[1][0]))
    assert taker.paths.is_open(SERVICE, taker.client)
    taker.paths.advance(OPEN_NS)
    assert not taker.paths.is_open(SERVICE, taker.client)
    taker.hear(refusal_of(taker.send()[1][0]))
    assert taker.paths.is_open(SERVICE, taker.client)
    taker.paths.address_left(SERVICE.address)
    assert not taker.paths.is_open(SERVICE, taker.client)


def test_a_client_whose_way_leads_elsewhere_is_never_called(taker):
    taker.has_address = True
    sent = 0
    while (sending := taker.redirect.next_sending()) is not None:
        taker.paths.advance(sent * S)
        sent += 1
        assert all(peek_header(request).spi_i != taker.spis.initiator for request in sending[0])
    assert sent == len(TakeoverSettings().redirect_retransmit_ns)


def test_any_packet_of_a_client_that_refuses_nothing_opens_the_way(taker):
    taker.has_address = True
    taker.send()
    assert taker.paths.take_awaited() == {SERVICE.address: (taker.client.address,)}
    taker.paths.hear_packet(source=Endpoint(taker.client.address, 1), destination=SERVICE)
    assert taker.paths.take_callable() == ()
    taker.paths.hear_packet(source=taker.client, destination=SERVICE)
    assert taker.paths.take_callable() == (taker.spis,)
    (header,), _ = taker.send()
    assert (header.spi_i, header.message_id) == (taker.spis.initiator, 3)


def test_clients_are_listened_for_until_they_have_come_or_were_given_up(taker):
    taker.has_address = True
    taker.send()
    taker.paths.take_awaited()
    taker.paths.hear_packet(source=taker.client, destination=SERVICE)
    due_ns = taker.paths.next_deadline_ns()
    assert taker.paths.take_awaited() == {}, "not at each change"
    taker.paths.advance(due_ns)
    assert taker.paths.take_awaited() == {SERVICE.address: ()}
    taker.paths.advance(2 * OPEN_NS)
    taker.send()
    assert taker.paths.take_awaited() == {SERVICE.address: (taker.client.address,)}
    taker.paths.advance(100 * S)
    taker.paths.review()
    assert taker.paths.take_awaited() == {SERVICE.address: ()}
    assert taker.paths.next_deadline_ns() is None


def test_a_client_that_was_tried_in_vain_before_the_address_came_is_heard(taker):
    """Its gateway was cut off and came back, and is cut off again: no try is left for a while."""
    while taker.redirect.next_sending() is not None:
        pass
    taker.has_address = True
    taker.paths.address_came(SERVICE.address)
    assert taker.paths.take_awaited() == {SERVICE.address: (taker.client.address,)}
    taker.paths.take_callable()
    taker.paths.hear_packet(source=taker.client, destination=SERVICE)
    assert taker.paths.take_callable() == (taker.spis,)


def test_client_that_sends_nothing_here_is_called_only_while_all_gateways_are_in_sight(taker):
    taker.has_address = True
    taker.send()
    taker.sees_all = True
    assert not taker.paths.is_open(SERVICE, taker.client), "one may have gone unnoticed"
    taker.paths.advance(2 * S)
    taker.sees_all = False
    assert not taker.paths.is_open(SERVICE, taker.client)
    taker.sees_all = True
    headers, _ = taker.send()
    assert [header.message_id for header in headers] == [3]
