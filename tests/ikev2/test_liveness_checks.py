"""The payloads and the IV of a response to a liveness check."""

import hashlib
import hmac
from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.liveness_checks import response_to_check
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.nat_detection import NatCondition, nat_detection_between
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.backends.reconciler.test_liveness_checks import check_of
from tests.client_states import make_client_state

STATE = make_client_state(Random(1))
IKE_SA = replace(STATE.ike_sa, conditions=NatCondition.CLIENT_BEHIND_NAT)
NAT_DETECTION = nat_detection_between(IKE_SA.spis, source=IKE_SA.remote, destination=IKE_SA.local)
PLAIN, WITH_PAYLOADS = check_of(STATE).data, check_of(STATE, *NAT_DETECTION).data
OTHER_PORT = Endpoint(IKE_SA.remote.address, IKE_SA.remote.port ^ 1)


def hash_of(endpoint):
    spis = IKE_SA.spis.initiator + IKE_SA.spis.responder
    return hashlib.sha1(spis + endpoint.address.packed + endpoint.port.to_bytes(2)).digest()


def payloads_of(response):
    return {each.type: each.data for each in open_message(response, ike_keys_of(IKE_SA)).payloads}


def iv_of(response):
    return response[32 : 32 + ike_keys_of(IKE_SA).suite.iv_bytes]


@pytest.mark.parametrize("source", [IKE_SA.remote, OTHER_PORT])
def test_response_has_the_hashes_of_the_real_endpoints(source):
    assert payloads_of(response_to_check(WITH_PAYLOADS, IKE_SA, source=source)) == {
        NotifyType.NAT_DETECTION_SOURCE_IP: hash_of(IKE_SA.local),
        NotifyType.NAT_DETECTION_DESTINATION_IP: hash_of(source),
    }


@pytest.mark.parametrize(
    ("conditions", "is_configured"),
    [(NatCondition.ENCAPSULATION_FORCED, False), (NatCondition.CLIENT_BEHIND_NAT, True)],
)
def test_own_hash_is_false_if_encapsulation_is_forced(conditions, is_configured):
    ike_sa = replace(IKE_SA, conditions=conditions)
    payloads = payloads_of(response_to_check(WITH_PAYLOADS, ike_sa, forces_encapsulation=is_configured))
    assert payloads[NotifyType.NAT_DETECTION_SOURCE_IP] != hash_of(IKE_SA.local)
    assert payloads[NotifyType.NAT_DETECTION_DESTINATION_IP] == hash_of(IKE_SA.remote)


@pytest.mark.parametrize("payloads", [(), NAT_DETECTION[:1], NAT_DETECTION[1:]])
def test_response_is_empty_unless_the_request_has_both_payloads(payloads):
    assert not payloads_of(response_to_check(check_of(STATE, *payloads).data, IKE_SA))


def test_different_responses_under_one_message_id_have_different_ivs():
    def responses():
        return [
            response_to_check(PLAIN, IKE_SA),
            response_to_check(WITH_PAYLOADS, IKE_SA),
            response_to_check(WITH_PAYLOADS, IKE_SA, source=OTHER_PORT),
            response_to_check(WITH_PAYLOADS, IKE_SA, forces_encapsulation=True),
            response_to_check(WITH_PAYLOADS, replace(IKE_SA, local=OTHER_PORT)),
        ]

    assert responses() == responses()
    assert len(set(map(iv_of, responses()))) == 5


def test_only_the_empty_response_has_the_iv_of_0_8_0():
    """That release answers every check with an empty response."""
    key, _ = ike_keys_of(IKE_SA).sender_keys(is_initiator=IKE_SA.we_initiated)
    released = hmac.digest(key, b"gossipsa liveness response" + PLAIN[:16] + PLAIN[20:24], "sha256")
    assert released.startswith(iv_of(response_to_check(PLAIN, IKE_SA)))
    assert not released.startswith(iv_of(response_to_check(WITH_PAYLOADS, IKE_SA)))
