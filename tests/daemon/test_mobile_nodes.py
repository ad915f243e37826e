"""SAs for binding updates lead to the home address of a mobile node, wherever its IKE daemon is."""

from ipaddress import IPv6Address
from random import Random

import msgspec
import pytest

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.reconciler.client_parts import client_routes, inbound_id, outbound_id
from gossipsa.core.failover.state.redirect import Redirect
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import MOBILITY_HEADER, ClientState, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.client_states import make_client_state

HOME_AGENT = IPv6Address("2001:db8:9::101")
HOME = IPv6Address("2001:db8:9::5001")
CARE_OF = IPv6Address("2001:db8:1::2")


def _mobile_node(protocol: int) -> ClientState:
    state = make_client_state(Random(1))
    ike_sas = tuple(
        msgspec.structs.replace(
            ike_sa, local=Endpoint(HOME_AGENT, 4500), remote=Endpoint(CARE_OF, 4500), virtual_addresses=()
        )
        for ike_sa in state.ike_sas
    )
    local, remote = (
        TrafficSelector(protocol=protocol, from_port=0, to_port=65_535, start=address, end=address)
        for address in (HOME_AGENT, HOME if protocol == MOBILITY_HEADER else CARE_OF)
    )
    children = tuple(
        msgspec.structs.replace(
            child, mode=IpsecMode.TRANSPORT, local_selectors=(local,), remote_selectors=(remote,)
        )
        for child in state.children
    )
    return ClientState(ike_sas=ike_sas, children=children)


@pytest.mark.parametrize(("protocol", "end"), [(MOBILITY_HEADER, HOME), (0, CARE_OF)])
def test_sas_of_binding_updates_lead_to_the_home_address(protocol: int, end: IPv6Address) -> None:
    state = _mobile_node(protocol)
    (child,) = state.children
    assert outbound_id(state, child) == SaId(child.outbound_spi, end)
    assert inbound_id(state, child) == SaId(child.inbound_spi, HOME_AGENT)
    outbound, inbound = client_sas(state)
    assert (outbound.id, outbound.source) == (outbound_id(state, child), HOME_AGENT)
    assert (inbound.id, inbound.source) == (inbound_id(state, child), end)


def test_the_way_home_is_the_home_agents_business() -> None:
    assert client_routes(_mobile_node(MOBILITY_HEADER)) == ()


@pytest.mark.parametrize(("protocol", "is_told"), [(MOBILITY_HEADER, False), (0, True)])
def test_a_mobile_node_whose_home_agent_stays_where_it_was_is_told_of_no_address(
    protocol: int, is_told: bool
) -> None:
    """Stock charon would take the SAs of its bindings away from its home address."""
    state = _mobile_node(protocol)
    redirect = Redirect(
        state,
        local=state.ike_sa.local,
        settings=TakeoverSettings(),
        entropy=Random(2).randbytes,
        is_at_local=True,
    )
    sending = redirect.next_sending()
    assert sending is not None
    (request,), _ = sending
    told = {each.type for each in open_message(request, ike_keys_of(state.ike_sa)).payloads}  # type: ignore[union-attr]
    assert NotifyType.COOKIE2 in told
    assert (NotifyType.UPDATE_SA_ADDRESSES in told) is is_told
