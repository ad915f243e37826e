"""The kernel's tables, set up with iproute2 in a network namespace of the test's own."""

import errno
import socket
from ipaddress import ip_address, ip_network

import pytest
import trio

from gossipsa.backends.netlink import changes
from gossipsa.backends.netlink.addresses import list_addresses, list_addresses_blocking
from gossipsa.backends.netlink.blocking import exchange
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.links import encode_link_query
from gossipsa.backends.netlink.neighbours import NUD_PERMANENT, list_neighbours, neighbour_state
from gossipsa.backends.netlink.routes import list_routes
from gossipsa.backends.netlink.rules import Rule, encode_rule, list_rules
from gossipsa.backends.netlink.sockets import RequestSocket
from tests.backends.strongswan.real_charon import network_namespace
from tests.daemon.features.tracking.test_checks import run_ip


@pytest.fixture
def namespace():
    with network_namespace():
        run_ip("link add lan type veth peer name büro\nlink set lan up")
        yield


@pytest.fixture
async def kernel(namespace):
    with RequestSocket(NETLINK_ROUTE, timeout_s=5) as requests:
        yield requests


async def test_a_point_to_point_address_has_its_peers_network(kernel):
    run_ip("address add 10.7.0.1 peer 10.8.0.2/24 dev lan metric 5")
    listed = await list_addresses(kernel)
    assert listed == list_addresses_blocking(timeout_s=5)
    found = [(str(each.address), str(each.network), each.metric) for each in listed if each.interface > 1]
    assert found == [("10.7.0.1", "10.8.0.0/24", 5)]


@pytest.mark.parametrize("network", [ip_network("10.9.0.0/24"), ip_network("fd09::/64")], ids=str)
async def test_the_kernel_filters_routes(kernel, network):
    for metric, rest in enumerate(("lan table 1000 proto 118", "lan table 1000", "lo proto 118"), start=1):
        run_ip(f"route add {network} metric {metric} dev {rest}")
    for filters, metrics in (
        ({"table": 1000}, {1, 2}),
        ({"protocol": 118}, {1, 3}),
        ({"protocol": 118, "interface": socket.if_nametoindex("lan")}, {1}),
        ({"table": 1001}, set()),
    ):
        assert {each.metric for each in await list_routes(kernel, network.version, **filters)} == metrics


@pytest.mark.parametrize("source", ["10.9.0.0/24", "0.0.0.0/32", "fd09::/64", "::/0"])
async def test_a_rule_reads_back_as_written(kernel, source):
    rule = Rule(100, 0x6700_0001, ip_network(source), suppress_length=0, is_local=True)
    for present in (True, False):
        assert await kernel.execute([encode_rule(rule, present=present)]) == [None]
        assert (rule in await list_rules(kernel, rule.source.version)) == present


@pytest.mark.parametrize("address", [ip_address("10.7.0.2"), ip_address("fd07::2")], ids=str)
async def test_neighbours_are_those_of_one_interface(kernel, address):
    run_ip(f"neighbour add {address} lladdr 02:00:00:00:00:01 dev lan")
    lan = socket.if_nametoindex("lan")
    assert (address, NUD_PERMANENT) in await list_neighbours(kernel, lan)
    assert await list_neighbours(kernel, socket.if_nametoindex("büro")) == []
    assert await neighbour_state(kernel, lan, address) == NUD_PERMANENT
    assert await neighbour_state(kernel, lan, address + 1) == 0


def test_a_blocking_request_returns_the_answer_or_the_refusal(namespace):
    (link,), refusal = (
        exchange(NETLINK_ROUTE, encode_link_query(name), timeout_s=5, what="") for name in ("büro", "absent")
    )
    assert "büro".encode() in link
    assert refusal.errno == errno.ENODEV


async def test_changes_are_still_noticed_after_an_overflow(namespace):
    with changes.subscribe(changes.ADDRESSES) as notifications, trio.fail_after(30):
        for hosts in (range(1, 200), [200]):
            run_ip("\n".join(f"address add 10.7.0.{host}/32 dev lan" for host in hosts))
            await changes.next_change(notifications)
            assert not changes.discard_waiting(notifications)
