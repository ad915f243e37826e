"""When a client's request counts as ignored by charon."""

from msgspec.structs import replace

from gossipsa.core.failover.repair.symptoms import Symptom
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.client_states import after_a_request
from tests.core.failover.one_gateway import CLIENT, NOW, STATE, S
from tests.core.failover.repair.owner import Owner, reading

SPIS, KEYS = STATE.ike_sa.spis, ike_keys_of(STATE.ike_sa)
REQUEST = seal_message(
    Message(
        spi_i=SPIS.initiator,
        spi_r=SPIS.responder,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=True,
        is_response=False,
        message_id=0,
        payloads=(),
    ),
    KEYS,
    iv=bytes(8),
)


def asked(*requests, state=STATE):
    owner = Owner(state)
    for each in requests:
        owner.unserved_clients.exchanges.hear_request(owner.context, decode_header(each), each, NOW)
    return owner


def symptoms(owner, after_s):
    return [each.symptom for _, each in owner.unserved_clients.exchanges.review(NOW + after_s * S)]


def test_retransmission_is_evidence_from_five_seconds_until_the_client_gives_up():
    owner = asked(REQUEST, REQUEST)
    assert [symptoms(owner, each) for each in (4, 5, 165)] == [[], [Symptom.IGNORED], []]


def test_single_forged_or_replayed_request_is_no_evidence():
    forged = REQUEST[:-1] + bytes((REQUEST[-1] ^ 1,))
    assert not symptoms(asked(REQUEST), 10)
    assert not symptoms(asked(forged, forged), 10)
    assert not symptoms(asked(REQUEST, REQUEST, state=after_a_request(STATE)), 10)


def test_request_that_a_full_socket_may_have_dropped_is_no_evidence():
    owner = asked(REQUEST, REQUEST)
    owner.read(reading(has_ike_overflow=True))
    assert not symptoms(owner, 10)


def test_answer_ends_the_evidence():
    owner = asked(REQUEST, REQUEST)
    owner.replicator.change(CLIENT, after_a_request(STATE))
    assert not symptoms(owner, 10)


def test_correction_of_the_message_id_awaits_the_next_retransmission():
    ahead = seal_message(replace(open_message(REQUEST, KEYS), message_id=1), KEYS, iv=bytes(8))
    owner = asked(ahead, ahead)
    assert symptoms(owner, 5) == [Symptom.IGNORED]
    owner.replicator.change(CLIENT, after_a_request(STATE))
    assert not symptoms(owner, 10)
    owner.unserved_clients.exchanges.hear_request(owner.context, decode_header(ahead), ahead, NOW + 10 * S)
    assert symptoms(owner, 15) == [Symptom.IGNORED]
