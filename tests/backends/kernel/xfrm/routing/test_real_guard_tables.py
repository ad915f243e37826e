"""Guard tables and charon's routes on a real kernel (ESP is not needed).

The test network has one interface, like a one-armed gateway. `forwards` sends from FORWARDED_SOURCE.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Address, ip_network

import pytest

from gossipsa.backends.guards.traffic import Match
from gossipsa.backends.kernel.backend import ClientRoute, OutboundBlock
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel, XfrmSettings, open_xfrm_kernel
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEVICE
from gossipsa.backends.kernel.xfrm.spd.departures import GUARDED_S
from tests.backends.kernel.rigs import XfrmRig, run
from tests.backends.kernel.samples import CLIENT, GATEWAY, GATEWAY6, INNER, gcm_sa, selector
from tests.backends.kernel.xfrm.spd.test_real_policies import FORWARDED_SOURCE, forwards, policies

POOL = ip_network("10.99.1.0/24")
SITE = ip_network("10.50.0.0/24")
INSIDE = ip_network("192.168.7.0/24")
SITE_ROUTE = ClientRoute(SITE, CLIENT, sources=(INSIDE,))


@contextmanager
def having(kind: str, what: str) -> Iterator[None]:
    run(f"ip {kind} add {what}")
    try:
        yield
    finally:
        run(f"ip {kind} delete {what} || true")


def device_to(destination: object, source: object = None) -> str:
    words = run(f"ip route get {destination} {f'from {source}' if source else ''}").split()
    return words[words.index("dev") + 1]


async def guard_pool(kernel: XfrmKernel, source: IPv4Address = FORWARDED_SOURCE) -> None:
    await kernel.guard_networks("a", 4, sources=[ip_network(source)], destinations=[POOL])


async def test_only_guarded_pairs_lose_the_default_route(real_policy_rig: XfrmRig) -> None:
    await guard_pool(real_policy_rig.kernel)
    assert not forwards(INNER)
    assert forwards(IPv4Address("203.0.113.1"))
    await guard_pool(real_policy_rig.kernel, FORWARDED_SOURCE + 1)
    assert forwards(INNER)


async def test_guard_follows_routes_on_the_same_interface_without_gossipsa(real_policy_rig: XfrmRig) -> None:
    async with open_xfrm_kernel(XfrmSettings()) as kernel:
        await guard_pool(kernel)
    with having("route", f"{INNER} via {CLIENT} proto bgp"):
        assert forwards(INNER)
        assert not forwards(INNER + 1)
    assert not forwards(INNER)
    with having("route", f"0.0.0.0/1 via {CLIENT}"):
        assert not forwards(INNER)


async def test_guarded_packet_is_encrypted_if_a_policy_covers_it(real_rig: XfrmRig) -> None:
    await real_rig.kernel.guard_departing([ClientRoute(INNER, CLIENT)])
    sa = gcm_sa(0x1001)
    await real_rig.kernel.add_sas([sa])
    await real_rig.carry(sa)
    await real_rig.send()
    await real_rig.send()
    (installed,) = await real_rig.kernel.sas()
    assert installed.sent == 2


async def test_ipv6_is_guarded(real_policy_rig: XfrmRig) -> None:
    pool = ip_network("fd99::/112")
    await real_policy_rig.kernel.guard_networks("a", 6, sources=[ip_network(GATEWAY6)], destinations=[pool])
    assert device_to("fd99::1", GATEWAY6) == DEVICE
    assert device_to("fd98::1", GATEWAY6) == "under-test"
    with having("route", "fd99::1 dev under-test"):
        assert device_to("fd99::1", GATEWAY6) == "under-test"


@pytest.mark.parametrize(
    "damage",
    ["true", f"ip link delete {DEVICE}", f"ip link set {DEVICE} down", "ip rule delete priority 32765"],
)
async def test_guard_is_repaired_and_can_be_withdrawn(real_policy_rig: XfrmRig, damage: str) -> None:
    kernel, before = real_policy_rig.kernel, run("ip rule")
    await guard_pool(kernel)
    rules = run("ip rule")
    run(damage)
    await guard_pool(kernel)
    assert run("ip rule") == rules
    assert not forwards(INNER)
    await kernel.guard_networks("a", 4, sources=[], destinations=[])
    assert run("ip rule") == before
    assert run(f"ip -4 route show table all dev {DEVICE}") == ""


async def test_departure_expires_unless_it_is_lasting(real_policy_rig: XfrmRig) -> None:
    before = run("ip rule")
    await real_policy_rig.kernel.guard_departing([ClientRoute(INNER, CLIENT)], lasting=True)
    await real_policy_rig.kernel.guard_departing([ClientRoute(INNER + 1, CLIENT)])
    async with open_xfrm_kernel(XfrmSettings()) as restarted:
        await restarted.departure_routes.end_expired(now_s=time.monotonic() + GUARDED_S / 2)
        assert not forwards(INNER + 1)
        await restarted.departure_routes.end_expired(now_s=time.monotonic() + GUARDED_S)
        assert forwards(INNER + 1)
        assert not forwards(INNER)
        await restarted.end_departures([INNER])
    assert forwards(INNER)
    assert run("ip rule") == before


async def test_departed_client_is_reached_by_a_learnt_route_on_the_same_interface(
    real_policy_rig: XfrmRig,
) -> None:
    with having("route", f"{POOL} via {CLIENT} proto bgp"):
        assert await real_policy_rig.kernel.guard_departed([ClientRoute(INNER, CLIENT)]) == (None,)
        assert forwards(INNER)
    assert not forwards(INNER)


async def test_configured_route_towards_a_departed_client_is_blocked(real_policy_rig: XfrmRig) -> None:
    with having("route", f"{POOL} via {CLIENT}"):
        await real_policy_rig.kernel.guard_departed([ClientRoute(INNER, IPv4Address("203.0.113.1"))])
        assert not forwards(INNER)


async def test_own_traffic_to_a_departed_site_stays_off_the_default_route(real_policy_rig: XfrmRig) -> None:
    with having("address", "192.168.7.1/32 dev lo"), having("rule", "priority 220 table 220"):
        with having("route", f"{SITE} via {CLIENT} src 192.168.7.1 proto static table 220"):
            assert await real_policy_rig.kernel.guard_departing([SITE_ROUTE]) == (None,)
        assert device_to(SITE[1]) == device_to(SITE[1], "192.168.7.1") == DEVICE
        # The tunnel never carried this.
        assert device_to(SITE[1], GATEWAY) == "under-test"


async def guard_departed_site(kernel, site):
    await kernel.guard_departing([ClientRoute(site, CLIENT, sources=(INSIDE,))])


async def guard_absent_site(kernel, site):
    await kernel.absence_guards.replace({Match(prefix_of(INSIDE), prefix_of(site)): CLIENT}, set())


@pytest.mark.parametrize("guard", [guard_departed_site, guard_absent_site])
async def test_a_site_is_guarded_from_sources_that_nat_may_put_into_its_tunnel(real_policy_rig, guard):
    kernel, before = real_policy_rig.kernel, run("ip rule")
    assert FORWARDED_SOURCE not in INSIDE
    await guard(kernel, SITE)
    assert not forwards(SITE[1])
    with having("route", f"{SITE} via {CLIENT} proto bgp"):
        assert forwards(SITE[1])
    await kernel.end_departures([SITE])
    await kernel.absence_guards.replace({}, set())
    assert forwards(SITE[1])
    assert run("ip rule") == before


@pytest.mark.parametrize("guard", [guard_departed_site, guard_absent_site])
async def test_a_site_around_the_inner_network_leaves_that_network_reachable(real_policy_rig, guard):
    kernel, before, site = real_policy_rig.kernel, run("ip rule"), INSIDE.supernet(8)
    await guard(kernel, site)
    assert forwards(INSIDE[9])
    assert not forwards(site[9])
    assert not forwards(site[-9])
    await kernel.end_departures([site])
    await kernel.nat_guards.update()
    await kernel.absence_guards.replace({}, set())
    assert run("ip rule") == before


@pytest.mark.parametrize("guard", [guard_departed_site, guard_absent_site])
async def test_a_site_within_its_local_selectors_is_guarded_from_other_sources_too(real_policy_rig, guard):
    await guard(real_policy_rig.kernel, next(INSIDE.subnets(2)))
    assert not forwards(INSIDE[9])
    assert forwards(INSIDE[99])


async def test_route_to_a_site_selects_a_source_address_inside_the_tunnel(real_policy_rig: XfrmRig) -> None:
    with having("address", "192.168.7.1/32 dev lo"):
        assert await real_policy_rig.kernel.add_routes([SITE_ROUTE]) == (None,)
        assert "src 192.168.7.1 " in run(f"ip route get {SITE[1]}")
        await real_policy_rig.kernel.delete_routes([SITE])


async def test_route_of_a_dead_charon_goes_with_its_last_policy(real_policy_rig: XfrmRig) -> None:
    kernel = real_policy_rig.kernel
    template = f"tmpl src {GATEWAY} dst {CLIENT} proto esp spi 0x1 reqid 1 mode tunnel"
    blocks = []
    for number in (7, 8):
        run(f"ip xfrm policy add src 192.168.{number}.0/24 dst {INNER}/32 dir out {template}")
        sources = (selector(f"192.168.{number}.0", f"192.168.{number}.255"),)
        blocks.append(OutboundBlock((selector(str(INNER)),), sources))
    with having("route", f"{INNER} via {CLIENT} proto static table 220"):
        for block in blocks:
            assert run("ip route show table 220")
            await kernel.delete_outbound_policies([block])
            assert await kernel.delete_ike_routes([block]) == (None,)
        assert policies() == []
        assert run("ip route show table 220") == ""
