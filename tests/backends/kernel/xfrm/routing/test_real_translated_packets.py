"""Packets that get a source within a site's local selectors only after the route lookup, on a real kernel."""

import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from ipaddress import ip_network
from itertools import islice

import pytest

from gossipsa.backends.kernel.backend import ClientRoute
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.backends.kernel.xfrm.routing.nat_filter import NatFilter
from tests.backends.kernel.rigs import run
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, gcm_sa
from tests.backends.kernel.xfrm.routing.test_real_guard_tables import (
    INSIDE,
    SITE,
    SITE_ROUTE,
    guard_absent_site,
    guard_departed_site,
    having,
)
from tests.backends.kernel.xfrm.spd.test_real_policies import FORWARDED_SOURCE, forwards

SITE6, INSIDE6 = ip_network("fd50::/64"), ip_network("fd07::/64")
ELSEWHERE = ip_network("203.0.113.0/24")
_ALL_PROTOCOLS = 3
_NAT = {4: "iptables-legacy -t nat", 6: "ip6tables-legacy -t nat"}


@pytest.fixture
def kernel(real_policy_rig):
    yield real_policy_rig.kernel
    run("; ".join(f"{nat} -F" for nat in _NAT.values()))


def translate(destination, to):
    run(f"{_NAT[to.version]} -A POSTROUTING -d {destination} -j SNAT --to {to}")
    # A gateway always has tracked connections: those of its mesh.
    assert is_sent_in_the_clear(ELSEWHERE[200])


def is_sent_in_the_clear(destination, *, by="under-test"):
    family = socket.AF_INET if destination.version == 4 else socket.AF_INET6
    with (
        closing(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)) as wire,
        closing(socket.socket(family, socket.SOCK_DGRAM)) as udp,
    ):
        wire.bind((by, _ALL_PROTOCOLS))
        wire.settimeout(0.3)
        with suppress(PermissionError, TimeoutError):
            udp.sendto(b"secret", (str(destination), 9))
            while b"secret" not in wire.recv(2000):
                pass
            return True
    return False


@pytest.mark.parametrize(("site", "inside", "peer"), [(SITE, INSIDE, CLIENT), (SITE6, INSIDE6, CLIENT6)])
async def test_own_packets_that_nat_puts_into_a_departed_tunnel_are_dropped(kernel, site, inside, peer):
    translate(site[1], inside[1])
    assert is_sent_in_the_clear(site[1])
    assert await kernel.guard_departing([ClientRoute(site, peer, sources=(inside,))]) == (None,)
    assert not is_sent_in_the_clear(site[1])
    await kernel.end_departures([site])
    await kernel.nat_guards.update()
    assert is_sent_in_the_clear(site[1])
    assert "gossipsa" not in run("nft list tables")


async def test_own_packets_that_the_tunnel_never_carried_pass(kernel):
    translate(SITE[1], ELSEWHERE[1])
    translate(ELSEWHERE[2], INSIDE[1])
    await kernel.guard_departing([SITE_ROUTE])
    assert all(map(is_sent_in_the_clear, (SITE[1], SITE[2], ELSEWHERE[2])))


async def test_own_packets_without_nat_follow_a_route_to_the_new_owner(kernel):
    translate(SITE, INSIDE[1])
    await kernel.guard_departing([SITE_ROUTE])
    with having("address", f"{INSIDE[1]} dev lo"), having("route", f"{SITE} via {CLIENT} src {INSIDE[1]}"):
        assert is_sent_in_the_clear(SITE[1])


async def test_a_site_around_the_inner_network_leaves_translated_packets_to_that_network_alone(kernel):
    site = INSIDE.supernet(8)
    translate(site, INSIDE[1])
    await kernel.guard_departing([ClientRoute(site, CLIENT, sources=(INSIDE,))])
    assert is_sent_in_the_clear(INSIDE[9])
    assert not is_sent_in_the_clear(site[9])
    assert not is_sent_in_the_clear(site[-9])


async def test_a_site_that_returns_without_gossipsa_gets_translated_packets(kernel, real_rig):
    translate(SITE, INSIDE[1])
    await kernel.guard_departing([SITE_ROUTE])
    sa = gcm_sa(0x1001)
    await kernel.add_sas([sa])
    template = f"src {GATEWAY} dst {CLIENT} proto esp spi 0x1001 mode tunnel"
    run(f"ip xfrm policy add src {INSIDE} dst {SITE} dir out tmpl {template}")
    assert not is_sent_in_the_clear(SITE[1])
    assert await real_rig.sent_numbers(1)


async def test_a_route_based_site_that_returns_without_gossipsa_gets_translated_packets(kernel):
    translate(SITE, INSIDE[1])
    await kernel.guard_departing([SITE_ROUTE])
    if "added" not in run("ip link add tunnel type xfrm dev lo if_id 7 && echo added || true"):
        pytest.skip("needs XFRM interfaces")
    try:
        run(f"ip link set tunnel up; ip route add {SITE} dev tunnel")
        assert is_sent_in_the_clear(SITE[1], by="tunnel")
    finally:
        run("ip link delete tunnel")


async def test_the_guard_outlasts_gossipsa_and_returns_after_a_reload_of_the_firewall(kernel, tmp_path):
    translate(SITE, INSIDE[1])
    run(f"(echo flush ruleset; nft list ruleset) > {tmp_path}/before")
    async with open_xfrm_kernel(XfrmSettings()) as stopped:
        await stopped.guard_departing([SITE_ROUTE], lasting=True)
    run(f"(echo flush ruleset; nft list ruleset) > {tmp_path}/saved; nft -f {tmp_path}/saved")
    assert not is_sent_in_the_clear(SITE[1])
    run("nft flush ruleset")
    async with open_xfrm_kernel(XfrmSettings()) as restarted:
        assert not is_sent_in_the_clear(SITE[1])
        for ruleset in ("saved", "before"):
            run(f"nft -f {tmp_path}/{ruleset}")
            await restarted.nat_guards.update()
            assert not is_sent_in_the_clear(SITE[1])
        await restarted.end_departures([SITE])
        await restarted.nat_guards.update()
    assert is_sent_in_the_clear(SITE[1])


async def test_a_host_without_connection_tracking_does_not_get_it(kernel):
    def tables_of_a_new_host():
        os.unshare(os.CLONE_NEWNET)
        with closing(NatFilter(4)) as rule:
            rule.write([prefix_of(INSIDE)], [prefix_of(SITE)], has_sites=True)
        return run("nft list tables")

    with ThreadPoolExecutor() as thread:
        assert thread.submit(tables_of_a_new_host).result() == ""


async def test_forwarded_packets_with_nat_follow_a_route_to_the_new_owner(kernel):
    run(f"{_NAT[4]} -A POSTROUTING -d {SITE} -p udp -j SNAT --to {FORWARDED_SOURCE}:5000")
    assert forwards(SITE[1])
    await kernel.guard_departing([ClientRoute(SITE, CLIENT, sources=(ip_network(FORWARDED_SOURCE),))])
    assert not is_sent_in_the_clear(SITE[1])
    with having("route", f"{SITE} via {CLIENT} proto bgp"):
        assert forwards(SITE[1])


@pytest.mark.parametrize("guard", [guard_departed_site, guard_absent_site])
async def test_a_connection_that_began_at_a_guard_is_translated_once_its_site_is_served(kernel, guard):
    """`forwards` is False for a packet that leaves with another source."""
    site = ip_network(f"10.51.{int(guard is guard_absent_site)}.0/24")
    run(f"{_NAT[4]} -A POSTROUTING -o under-test -d {site} -j SNAT --to {INSIDE[1]}")
    assert is_sent_in_the_clear(ELSEWHERE[200])
    # Without the dummy driver the guards' device is a bridge, whose IGMP reports would be counted too.
    run("echo 0 > /proc/sys/net/ipv4/igmp_link_local_mcast_reports")
    kernel.nat_guards.versions_with_sites.add(4)
    await kernel.nat_guards.update()
    await guard(kernel, site)
    assert not forwards(site[1])
    await kernel.end_departures([site])
    await kernel.absence_guards.replace({}, set())
    assert not forwards(site[1])
    await kernel.nat_guards.update()
    assert ("packets 1 " in run("nft list table ip gossipsa-guard")) == (guard is guard_absent_site)


async def test_thousands_of_sites_fit_into_the_table(kernel):
    sites = [*islice(ip_network("fd50::/32").subnets(new_prefix=64), 0, 6000, 2)]
    translate(sites[-1], INSIDE6[1])
    assert not any(
        await kernel.guard_departing([ClientRoute(it, CLIENT6, sources=(INSIDE6,)) for it in sites])
    )
    assert not is_sent_in_the_clear(sites[-1][1])


async def test_own_packets_with_an_outer_address_inside_the_tunnel_are_dropped(real_policy_rig):
    """As with one interface and `install_routes = no`. An unconnected socket has no source yet."""
    route = ClientRoute(SITE, CLIENT, sources=(ip_network((GATEWAY, 16), strict=False),))
    await real_policy_rig.kernel.guard_departing([route])
    assert not is_sent_in_the_clear(SITE[1])
