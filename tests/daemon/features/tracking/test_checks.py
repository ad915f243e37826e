"""The checks of `[track]`, with real links, routes and sockets in a network namespace of the test's own."""

import socket
import subprocess
import time
from collections.abc import Iterator
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.packets.hosts import check_ping, check_tcp
from gossipsa.daemon.features.tracking.links import follow_links
from gossipsa.identifiers import Endpoint
from tests.backends.strongswan.real_charon import network_namespace

_LINKS = """link add lan type veth peer name switch
link add wan type veth peer name uplink
address add 10.7.0.10/24 dev lan
address add 2001:db8:7::10/64 dev lan nodad
address add 198.51.100.10/24 dev wan
link set lan up
link set switch up
link set wan up
link set uplink up
route add default via 198.51.100.1"""
_ANSWER_S = 10.0


def run_ip(commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input=commands + "\n", text=True, check=True)


@pytest.fixture(autouse=True)
def _links() -> Iterator[None]:
    with network_namespace():
        run_ip(_LINKS)
        yield


def follow(interfaces: list[str], routes: list[str], steps: list[tuple[str, str]]) -> None:
    """Run each step's command, and wait until the only check reports the step's problem."""

    async def main() -> None:
        send, receive = trio.open_memory_channel(100)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow_links, interfaces, list(map(ip_address, routes)), send.send)
            for command, problem in steps:
                run_ip(command)
                seen = []
                with trio.move_on_after(_ANSWER_S):
                    while seen[-1:] != [[problem]]:
                        seen.append(await receive.receive())
                assert seen[-1:] == [[problem]], command
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_a_link_is_followed() -> None:
    steps = [
        ("", ""),
        ("link set switch down", "has no carrier"),
        ("link set switch up", ""),
        ("link set lan down", "is administratively down"),
        ("link delete lan", "does not exist"),
        ("link add lan type veth peer name switch\nlink set lan up\nlink set switch up", ""),
    ]
    follow(["lan"], [], steps)


def test_a_route_is_followed() -> None:
    steps = [
        ("", "only the default route leads there"),
        ("route add 10.8.0.0/16 via 10.7.0.1", ""),
        ("link set switch down", "the link of its route has no carrier"),
        ("link set switch up", ""),
        # The kernel deletes the route without announcing that.
        ("address delete 10.7.0.10/24 dev lan", "only the default route leads there"),
        ("route delete default", "no route leads there"),
        ("route add blackhole 10.8.0.0/16", "a blackhole route covers it"),
    ]
    follow([], ["10.8.0.1"], steps)


def test_an_ipv6_route_is_followed() -> None:
    steps = [
        ("", "no route leads there"),
        ("route add 2001:db8:8::/48 via 2001:db8:7::1", ""),
        ("link set switch down", "the link of its route has no carrier"),
    ]
    follow([], ["2001:db8:8::1"], steps)


def test_a_change_after_a_burst_of_notifications_is_seen() -> None:
    burst = "\n".join(f"route add 10.9.{each // 250}.{each % 250}/32 dev wan" for each in range(1_000))
    follow(
        [], ["10.7.0.1"], [("", ""), (f"{burst}\nlink set lan down", "only the default route leads there")]
    )


@pytest.mark.parametrize(
    ("present", "absent"), [("10.7.0.10", "10.7.0.1"), ("2001:db8:7::10", "2001:db8:7::1")]
)
def test_hosts_are_asked(present: str, absent: str) -> None:
    here, nowhere = ip_address(present), ip_address(absent)
    # Even with `nodad`, the kernel adds the local route of an IPv6 address in the background.
    until_s = time.monotonic() + _ANSWER_S
    while not subprocess.check_output(["ip", f"-{here.version}", "route", "show", "table", "local", present]):
        assert time.monotonic() < until_s

    async def main() -> None:
        assert await check_ping(here, timeout_s=_ANSWER_S) == ""
        assert await check_ping(nowhere, timeout_s=0.05) == "no answer within 0.05 s"
        with socket.create_server(
            (present, 0), family=socket.AF_INET6 if ":" in present else socket.AF_INET
        ) as server:
            endpoint = Endpoint(here, server.getsockname()[1])
            assert await check_tcp(endpoint, timeout_s=_ANSWER_S) == ""
        assert await check_tcp(endpoint, timeout_s=_ANSWER_S) == "Connection refused"
        assert await check_tcp(Endpoint(nowhere, 80), timeout_s=0.05) == "no answer within 0.05 s"

    trio.run(main)


def test_a_ping_without_a_route_fails() -> None:
    run_ip("route delete default")
    problem = trio.run(lambda: check_ping(ip_address("10.8.0.1"), timeout_s=_ANSWER_S))
    assert problem == "Network is unreachable"
