"""A client that another gateway has redirected and given up is reclaimed, unless its packets still arrive."""

import pytest

from gossipsa.core.model.inputs import CountersRead
from gossipsa.ipsec.security_association import SaCounters
from tests.core.failover.armed_mesh import OWNER, ArmedMesh


@pytest.mark.parametrize(
    ("readings_s", "is_reclaimed"),
    [((), True), ((1.5,), True), ((0.3, 1.3), True), ((0.1, 1.1, 1.1), False), ((1, 1), False)],
    ids=["silent", "one late reading", "slow readings", "traffic", "traffic, read later"],
)
def test_packets_from_before_the_redirect_do_not_count(readings_s, is_reclaimed):
    mesh = ArmedMesh("redirect", 1)
    ((client, state),) = mesh.states.items()
    (child,) = state.children
    reclaim = mesh.cores[OWNER]._clients._parts.reclaim
    reclaim.left_to_us(client, reclaim._peers.instance("b"), now_ns=mesh.now_ns)
    for received, after_s in enumerate(readings_s, 1):
        mesh.wait(after_s)
        spis = {"inbound_spi": child.inbound_spi, "outbound_spi": child.outbound_spi}
        mesh.give(OWNER, CountersRead((SaCounters(**spis, sent=0, received=received),)))
    mesh.wait(4)
    assert mesh.events()["client-kept"] == is_reclaimed
