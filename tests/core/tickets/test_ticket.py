from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest

from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.ticket import (
    SALT_BYTES,
    SEED_BYTES,
    TicketBody,
    TicketKey,
    body_of,
    open_ticket,
    record_of,
    write_ticket,
)
from gossipsa.core.model.ticket_datagrams import TICKET_BYTES_MAX
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, Secret
from gossipsa.ipsec.security_association import ClientState, Identity
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.client_states import make_client_state

OWNER = GatewayInstance(GatewayName("frankfurt-1"), BootId(b"b" * 16))
_RANDOM = Random(20)
KEYS = [TicketKey(name=_RANDOM.randbytes(4), secret=Secret(_RANDOM.randbytes(32))) for _ in range(8)]
HELPER = b"h" * 32
ELSEWHERE = Endpoint(IPv4Address("198.51.100.7"), 40_123)


def long_state() -> ClientState:
    """Two CHILD_SAs, and an IKE_SA of MODP-2048 that was rekeyed."""
    state = make_client_state(Random(1), message_id_initiator=300)
    ike_sa = msgspec.structs.replace(
        state.ike_sa,
        shared_secret=Secret(b"s" * 256),
        old_sk_d=Secret(b"d" * 32),
        local_identity=Identity(2, b"gateway-3.vpn.example.com"),
        remote_identity=Identity(2, b"carol.doe@example.com"),
        remote_eap_identity=Identity(2, b"carol.doe@example.com"),
        connection="road-warriors",
        conditions=0x1FF,
        extensions=0x1FFFF,
    )
    address = ike_sa.virtual_addresses[0]
    own = TrafficSelector(protocol=0, from_port=0, to_port=65535, start=address, end=address)
    child = msgspec.structs.replace(state.children[0], remote_selectors=(own,))
    voice = msgspec.structs.replace(child, name="voice", inbound_spi=1, outbound_spi=2)
    return ClientState(ike_sas=(ike_sa,), children=(child, voice))


def record(state: ClientState) -> ClientRecord:
    return ClientRecord(
        client=ClientId(b"c" * 16),
        owner=OWNER.gateway,
        epoch=Epoch(3, OWNER.boot),
        sequence=7,
        state=state,
        keys=(),
        replicas=(),
        home=GatewayName("paris-2"),
        last_redirect=SentRequest(spis=state.ike_sa.spis, message_id=9),
    )


def body() -> TicketBody:
    found = body_of(record(long_state()), agent_key=HELPER)
    assert found is not None
    return found


def write(keys: list[TicketKey] = KEYS) -> bytes:
    written = write_ticket(body(), keys, salt=b"s" * SALT_BYTES, seed=b"S" * SEED_BYTES)
    assert written is not None
    return written[0]


def opened_with(key: TicketKey, ticket: bytes) -> TicketBody | None:
    found = open_ticket(ticket, {key.name: (OWNER, key.secret)}.get)
    return None if found is None else found[1]


def test_eight_gateways_can_open_a_ticket_that_fits_a_datagram() -> None:
    ticket = write()
    assert len(ticket) <= TICKET_BYTES_MAX
    assert all(opened_with(key, ticket) == body() for key in KEYS)


def test_longer_state_leaves_room_for_fewer_gateways() -> None:
    ike_sa = msgspec.structs.replace(long_state().ike_sa, shared_secret=Secret(bytes(512)))
    longer = msgspec.structs.replace(body(), ike_sa=ike_sa)
    written = write_ticket(longer, KEYS, salt=bytes(SALT_BYTES), seed=bytes(SEED_BYTES))
    assert written is not None
    assert 0 < written[1] < len(KEYS)
    assert len(written[0]) <= TICKET_BYTES_MAX
    endless = msgspec.structs.replace(ike_sa, shared_secret=Secret(bytes(1_024)))
    longest = msgspec.structs.replace(body(), ike_sa=endless)
    assert write_ticket(longest, KEYS, salt=bytes(SALT_BYTES), seed=bytes(SEED_BYTES)) is None


def test_nobody_else_can_open_it() -> None:
    stranger = TicketKey(name=KEYS[0].name, secret=Secret(bytes(32)))
    assert opened_with(stranger, write()) is None
    assert opened_with(KEYS[7], write(KEYS[:3])) is None


@pytest.mark.parametrize("at", [0, 16, 17, 21, 40, 400, -1])
def test_changed_ticket_does_not_open(at: int) -> None:
    ticket = bytearray(write(KEYS[:1]))
    ticket[at] ^= 1
    assert opened_with(KEYS[0], bytes(ticket)) is None


def test_gateway_that_opened_a_ticket_cannot_make_another_of_it() -> None:
    """It knows the seed. But what it seals with that does not go with the slots of others."""
    mine = write_ticket(
        msgspec.structs.replace(body(), client=ClientId(b"x" * 16)),
        KEYS[:1],
        salt=b"s" * SALT_BYTES,
        seed=b"S" * SEED_BYTES,
    )
    assert mine is not None
    slots = 36
    theirs = write(KEYS[1:2])
    forged = mine[0][: SALT_BYTES + 1] + theirs[SALT_BYTES + 1 :][:slots] + mine[0][SALT_BYTES + 1 + slots :]
    assert opened_with(KEYS[1], theirs) is not None
    assert opened_with(KEYS[1], forged) is None


def test_record_has_all_but_the_keys_of_child_sas() -> None:
    state = long_state()
    made = record_of(body(), owner=OWNER, remote=ELSEWHERE, entropy=_RANDOM.randbytes)
    assert made.is_sound
    assert made.is_from_ticket
    assert made.version < record(state).version
    assert (made.owner, made.epoch, made.home) == (OWNER.gateway, Epoch(3, OWNER.boot), "paris-2")
    assert made.state.ike_sa == msgspec.structs.replace(state.ike_sa, remote=ELSEWHERE)
    assert made.last_confirmed == record(state).last_confirmed
    for child, known in zip(made.state.children, state.children, strict=True):
        assert child.nonce_i != known.nonce_i
        assert (child.inbound_spi, child.remote_selectors) == (known.inbound_spi, known.remote_selectors)


def test_keys_in_place_of_those_left_out_are_never_the_same() -> None:
    first, second = (
        record_of(body(), owner=OWNER, remote=ELSEWHERE, entropy=_RANDOM.randbytes) for _ in range(2)
    )
    assert first.state.children[0].nonce_i != second.state.children[0].nonce_i
