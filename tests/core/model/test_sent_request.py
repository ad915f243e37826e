"""The order in which a client obeyed two gateways."""

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.model.sent_request import SentRequest, confirmed_later
from gossipsa.ipsec.security_association import IkeSpis

SPIS = tuple(IkeSpis(bytes([number]) * 8, bytes(8)) for number in (1, 2))
requests = st.builds(SentRequest, spis=st.sampled_from(SPIS), message_id=st.integers(0, 5))


@given(requests, requests)
def test_on_one_ike_sa_the_higher_message_id_is_later_and_else_nothing_is_known(
    theirs: SentRequest, ours: SentRequest
) -> None:
    is_known = theirs.spis == ours.spis and theirs != ours
    expected = theirs.message_id > ours.message_id if is_known else None
    assert confirmed_later(theirs, ours) is expected


def test_nothing_is_known_of_a_gateway_that_does_not_tell() -> None:
    assert confirmed_later(None, SentRequest(spis=SPIS[0], message_id=1)) is None
