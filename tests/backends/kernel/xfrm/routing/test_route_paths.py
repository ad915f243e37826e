"""Where a client route leads."""

import pytest

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.routing.route_paths import Lead, path_for
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import Carrier, TunnelInterface
from tests.backends.kernel.samples import CLIENT, GATEWAY

MAIN, RED = 254, 10
FIRST, SECOND, DOWN, TENANT = INTERFACES = (
    TunnelInterface("first", 1, True, 1),
    TunnelInterface("second", 2, True, 2),
    TunnelInterface("down", 3, False, 3),
    TunnelInterface("tenant", 4, True, 4, vrf_table=RED),
)


@pytest.mark.parametrize(
    ("interface_ids", "table", "lead", "is_final"),
    [
        ([0], MAIN, Lead.TOWARDS_PEER, True),
        ([1, 1], MAIN, FIRST, True),
        ([1, 2], MAIN, Lead.NOWHERE, True),
        ([3], MAIN, Lead.TO_GUARD, False),
        ([9], MAIN, Lead.TO_GUARD, False),
        ([3, 2], MAIN, SECOND, False),
        ([4], MAIN, Lead.NOWHERE, True),
        ([4, 1], MAIN, FIRST, True),
        ([4], RED, TENANT, True),
    ],
)
def test_way_follows_from_the_interfaces_of_the_sas(interface_ids, table, lead, is_final) -> None:
    carriers = [Carrier(SaId(0x100, CLIENT), GATEWAY, None, each) for each in interface_ids]
    assert path_for(carriers, INTERFACES, table=table)[:2] == (lead, is_final)
