"""The gateways of one LAN are compared by their real routing tables."""

import os
import subprocess
import sys
from ipaddress import ip_address

import msgspec
import pytest
import trio

from gossipsa.daemon.features.groups.inner_routes import compare_routes
from gossipsa.daemon.features.groups.route_lookups import read_host_only_networks, read_routes
from gossipsa.daemon.features.groups.task import follow_routes
from gossipsa.findings import GatewayDigest, RouteDigest

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")

_HOST = """
mount -t tmpfs tmpfs /run && ip netns add router
for link in "eth0 192.0.2" "eth1 10.0.0"; do
    set -- $link
    ip link add $1 up type veth peer name $1 netns router && ip address add $2.10/24 dev $1
    ip -n router address add $2.1/24 dev $1 && ip -n router link set $1 up
done
ip -n router address add 10.0.0.2/24 dev eth1
ip route add default via 192.0.2.1 && ip route add 10.0.0.0/16 via 10.0.0.1
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
_BRIDGE = "ip link add docker0 up type bridge; ip address add {} dev docker0"


def digest(change="", *ignore, address="192.0.2.100/32", selector="10.0.0.0-10.0.255.255"):
    script = f'{_HOST}{change}\nexec "$0" -m {__name__}'
    output = subprocess.check_output(["unshare", "--net", "--mount", "sh", "-ec", script, sys.executable])
    routes, bridged = msgspec.json.decode(output, type=tuple[dict[str, RouteDigest], tuple[str, ...]])
    return GatewayDigest(
        unix_s=0,
        routes=routes,
        ignored=ignore,
        takes=(address,),
        local_selectors=(selector,),
        host_only=bridged,
    )


@pytest.fixture(scope="module")
def sound():
    return digest()


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ("ip route del 10.0.0.0/16", "has no route to 10.0.0.0/16 through an inner link"),
        ("ip route replace 10.0.0.0/16 via 192.0.2.1", "has no route to 10.0.0.0/16 through an inner link"),
        ("ip route replace 10.0.0.0/16 via 10.0.0.99", "routes 10.0.0.0/16 via 10.0.0.99, which does not"),
        ("ip route add 10.0.8.0/24 via 10.0.0.99", "routes 10.0.8.0/24 via 10.0.0.99, which does not"),
        ("ip route del default", "has no IPv4 default route that works"),
        ("ip route replace default via 192.0.2.99", "has no IPv4 default route that works"),
        ("ip route add blackhole 10.0.8.0/24", "rejects packets to 10.0.8.0/24"),
        (_BRIDGE.format("10.0.8.1/24"), "routes 10.0.8.0/24 into a local bridge"),
        (
            "ip link add ts0 up type veth; ip route add 10.0.8.0/24 dev ts0 table 52; ip rule add lookup 52",
            "routes 10.0.8.0/24 directly to ts0",
        ),
        (
            "ip route add 10.0.8.0/24 via 192.0.2.1 table 7; ip rule add from 10.99.0.0/24 lookup 7",
            "has no route to 10.0.8.0/24 through an inner link",
        ),
    ],
)
def test_a_network_that_only_the_other_gateway_reaches_is_a_problem(sound, change, cause):
    broken = digest(change)
    (finding,) = compare_routes({"a": sound, "b": broken}, own="a")
    assert (finding.gateway, finding.severity) == ("b", "problem")
    assert finding.cause.startswith(cause)
    assert not list(compare_routes({"a": broken, "b": broken}, own="a"))


@pytest.mark.parametrize(
    "change",
    [
        "ip route replace 10.0.0.0/16 via 10.0.0.2",
        "ip route del 10.0.0.0/16; ip route add 10.0.0.0/8 via 10.0.0.1",
        "ip route replace 10.0.0.0/16 nexthop via 10.0.0.1 nexthop via 10.0.0.2",
        "ip route del 10.0.0.0/16; for n in 0 128; do ip route add 10.0.$n.0/17 via 10.0.0.1; done",
        "ip route add 172.16.0.0/16 via 10.0.0.1",
        _BRIDGE.format("172.17.0.1/16"),
        "ip route add 10.0.8.0/24 via 192.0.2.1 table 7",
        "ip route add 10.0.8.0/24 via 10.0.0.2 table 7; ip rule add lookup 7",
    ],
)
def test_other_differences_are_no_problem(sound, change):
    assert not list(compare_routes({"a": sound, "b": digest(change)}, own="a"))


@pytest.mark.parametrize(
    ("change", "severities"),
    [
        ("ip route add 172.31.0.0/16 via 10.0.0.1", ["warning"]),
        ("ip address add 10.0.5.1/24 dev eth1", ["warning"]),
        (_BRIDGE.format("172.17.0.1/16"), []),
        (_BRIDGE.format("10.0.8.1/24"), ["problem"]),
    ],
)
def test_with_a_full_tunnel_a_difference_that_may_be_harmless_is_a_warning(change, severities):
    a, b = (digest(each, selector="0.0.0.0-255.255.255.255") for each in ("", change))
    assert [each.severity for each in compare_routes({"a": a, "b": b}, own="a")] == severities


def test_a_route_can_be_ignored_and_gateways_of_other_addresses_are_not_compared(sound):
    lost = "ip route del 10.0.0.0/16"
    for other in (digest(lost, "route 10.0.0.0/16"), digest(lost, address="192.0.2.200/32")):
        assert not list(compare_routes({"a": sound, "b": other}, own="a"))


async def _count_changes():
    calls = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow_routes, lambda: calls.append(1))
        for route in ("10.1.0.0/16 proto bgp", "10.2.0.0/16 table 220", "10.3.0.0/16"):
            await trio.run_process(["sh", "-ec", f"sleep 0.1; ip route add blackhole {route}"])
            with trio.move_on_after(30 if route == "10.3.0.0/16" else 2.5):
                while not calls:  # noqa: ASYNC110
                    await trio.sleep(0.1)
            print(len(calls))
        nursery.cancel_scope.cancel()


def test_only_a_change_of_the_operators_routes_calls_for_an_examination():
    counts = subprocess.check_output(["unshare", "--net", sys.executable, "-m", __name__, "follow"])
    assert counts.split() == [b"0", b"0", b"1"]


if __name__ == "__main__" and sys.argv[1:]:
    trio.run(_count_changes)
elif __name__ == "__main__":
    sys.stdout.buffer.write(
        msgspec.json.encode(
            (trio.run(read_routes, [ip_address("10.99.0.1")]), trio.run(read_host_only_networks))
        )
    )
