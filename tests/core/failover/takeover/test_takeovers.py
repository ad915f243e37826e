"""The takeover of a single client."""

from ipaddress import IPv4Address

from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.identifiers import Endpoint
from tests.core.failover.one_gateway import NOW, OneGateway, record_of, state_of


def test_a_client_that_roamed_before_its_release_is_redirected_at_its_new_address():
    gateway, roamed = OneGateway("route"), Endpoint(IPv4Address("198.18.0.1"), 4500)
    context = gateway.redirect()
    gateway.keep(record_of(state=state_of(remote=roamed), sequence=2))
    gateway.done(SendRedirect)
    gateway.takeovers.released(context, now_ns=NOW)
    assert {each.destination for each in gateway.done(SendRedirect)} == {roamed}
