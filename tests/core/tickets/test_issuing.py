"""What a client's helper gets from the gateway that serves it."""

from ipaddress import IPv4Address, IPv6Address

import pytest

from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import ClientChanged, HeardOfTicket
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.model.ticket_datagrams import (
    FetchTicket,
    Issued,
    channel_key,
    mark_of,
    open_sealed,
    peek_datagram,
    seal,
)
from gossipsa.identifiers import ClientId, Endpoint, Secret
from gossipsa.ikev2.sa_keys import child_keys_of
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from tests.bench.state.linked_cores import LinkedCores
from tests.bench.state.planning import OTHER, OWNER, TAKER, mesh_with_clients
from tests.core.tickets.test_ticket import HELPER, long_state

_S = 1_000_000_000
HELPERS_PLACE = Endpoint(IPv4Address("198.51.100.7"), 40_123)
CLIENT = ClientId(b"with a ticket 16")
STATE = long_state()


@pytest.fixture
def new_cores() -> LinkedCores:
    made = mesh_with_clients(1, cost_ns=50_000)
    made.give(OWNER, ClientChanged(client=CLIENT, state=STATE))
    return made


@pytest.fixture
def cores(new_cores: LinkedCores) -> LinkedCores:
    """The first request has made the owner fetch the other gateways' keys."""
    ask(new_cores)
    passes(new_cores, 1)
    return new_cores


def key_of(state: ClientState) -> Secret:
    """As the client has it: it began the exchange."""
    keys = child_keys_of(state.ike_sa, state.children[0]).initiator_to_responder
    return channel_key(keys.encryption_key, keys.integrity_key)


def ask(
    cores: LinkedCores,
    *,
    edition: bytes = b"",
    source: Endpoint = HELPERS_PLACE,
    key: Secret | None = None,
    spis: IkeSpis = STATE.ike_sa.spis,
) -> Issued | None:
    """What a gateway answers."""
    about = PinholeKeepalive(spis, STATE.children[0].inbound_spi)
    data = seal(about, FetchTicket(key=HELPER, edition=edition), key=key or key_of(STATE), nonce=bytes(24))
    datagram = peek_datagram(data)
    assert datagram is not None
    here = Endpoint(IPv4Address("10.0.0.1"), 4500)
    step = cores.give(OWNER, HeardOfTicket(source=source, destination=here, datagram=datagram))
    answers = [effect for effect in step.effects if isinstance(effect, SendIke)]
    if not answers:
        return None
    (answer,) = answers
    assert (answer.source, answer.destination) == (here, source)
    said = peek_datagram(answer.data)
    assert said is not None
    issued = open_sealed(said, key=key_of(STATE))
    assert isinstance(issued, Issued)
    return issued


def passes(cores: LinkedCores, seconds: int) -> None:
    for _ in cores.run(for_ns=seconds * _S):
        pass


def test_first_client_waits_until_others_have_given_keys(new_cores: LinkedCores) -> None:
    cores = new_cores
    first = ask(cores)
    assert first is not None
    assert (first.ticket, first.edition) == (b"", b"")
    assert "yet" in first.reason
    passes(cores, 1)
    issued = ask(cores)
    assert issued is not None
    assert issued.owner == mark_of(OWNER)
    assert {place.mark for place in issued.places} == {mark_of(TAKER), mark_of(OTHER)}
    assert issued.lifetime_s >= 7_200
    assert issued.has_copies


def test_what_the_helper_has_is_not_sent_again(cores: LinkedCores) -> None:
    passes(cores, 1)
    issued = ask(cores)
    assert issued is not None
    assert issued.ticket
    again = ask(cores, edition=issued.edition)
    assert again is not None
    assert (again.ticket, again.edition, again.places) == (b"", issued.edition, issued.places)


def test_edition_changes_with_the_client(cores: LinkedCores) -> None:
    before = ask(cores)
    ike_sa = STATE.ike_sa
    asked = STATE.with_message_ids(
        initiator=ike_sa.message_id_initiator + 1, responder=ike_sa.message_id_responder
    )
    cores.give(OWNER, ClientChanged(client=CLIENT, state=asked))
    after = ask(cores)
    assert before is not None
    assert after is not None
    assert before.edition != after.edition


@pytest.mark.parametrize("wrong", ["key", "spis"])
def test_stranger_is_told_nothing(cores: LinkedCores, wrong: str) -> None:
    if wrong == "key":
        assert ask(cores, key=channel_key(b"another", b"")) is None
    else:
        assert ask(cores, spis=IkeSpis(bytes(8), bytes(8))) is None


def test_gateways_without_an_address_of_its_family_are_no_places(cores: LinkedCores) -> None:
    issued = ask(cores, source=Endpoint(IPv6Address("2001:db8::7"), 4500))
    assert issued is not None
    assert issued.places == ()
    assert issued.reason
