"""The metrics of client routes on a real kernel (ESP is not needed)."""

import json
from ipaddress import IPv6Address, ip_network

import pytest

from gossipsa.backends.kernel.backend import ClientRoute
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from tests.backends.kernel.rigs import XfrmRig, run
from tests.backends.kernel.samples import CLIENT, INNER

DESTINATIONS = [INNER, IPv6Address("fd99::1"), ip_network("10.50.0.0/24")]


def metrics() -> list[int]:
    routes = [json.loads(run(f"ip -j {family} route show proto 118")) for family in ("-4", "-6")]
    return [route.get("metric", 0) for of_family in routes for route in of_family]


@pytest.mark.parametrize("destination", DESTINATIONS, ids=str)
async def test_metric_falls_with_each_generation(real_policy_rig: XfrmRig, destination) -> None:
    kernel = real_policy_rig.kernel
    for generation, metric in ((1, 917), (2, 916), (2, 916), (5_000, 118)):
        assert await kernel.add_routes([ClientRoute(destination, CLIENT, generation=generation)]) == (None,)
        assert metrics() == [metric]
    assert await kernel.delete_routes([destination]) == (None,)
    assert metrics() == []


@pytest.mark.parametrize("destination", DESTINATIONS, ids=str)
@pytest.mark.parametrize(
    ("earlier", "generation"),
    [
        (XfrmSettings(), 7),
        (XfrmSettings(route_metric_steps=0), 0),
        (XfrmSettings(route_metric=0, route_metric_steps=0), 0),
    ],
    ids=["same settings", "older release", "other settings"],
)
async def test_route_of_an_earlier_instance_is_replaced_or_deleted(
    real_policy_rig: XfrmRig, destination, earlier: XfrmSettings, generation: int
) -> None:
    for is_replaced in (True, False):
        async with open_xfrm_kernel(earlier) as kernel:
            await kernel.add_routes([ClientRoute(destination, CLIENT, generation=7)])
            assert len(metrics()) == 1
        async with open_xfrm_kernel(XfrmSettings()) as kernel:
            if is_replaced:
                assert await kernel.route_generations() == {destination: generation}
                await kernel.add_routes([ClientRoute(destination, CLIENT, generation=8)])
                assert metrics() == [910]
            assert await kernel.delete_routes([destination]) == (None,)
            assert metrics() == []


async def test_route_of_a_service_address_is_not_a_client_route(real_policy_rig: XfrmRig) -> None:
    run("ip route add 198.51.100.1 dev under-test proto 118 metric 9999999")
    try:
        assert await real_policy_rig.kernel.routes() == ()
    finally:
        run("ip route delete 198.51.100.1 proto 118")
