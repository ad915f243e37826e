from collections.abc import Collection
from ipaddress import ip_address

import msgspec
import pytest

from gossipsa.agent.own_network import (
    address_towards_others,
    default_interface,
    present_address,
    with_present_addresses,
)
from gossipsa.backends.kernel.host_addresses import HostAddress
from gossipsa.identifiers import Endpoint, IpAddress
from tests.agent.test_pinhole_keeper import WORK

ROUTES_4 = """\
Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
wwan0	00000000	0107070A	0003	0	0	700	00000000	0	0	0
wlan0	00000000	0101A8C0	0003	0	0	600	00000000	0	0	0
wlan0	0001A8C0	00000000	0001	0	0	600	00FFFFFF	0	0	0
"""
NOTHING = "0" * 32
ROUTES_6 = f"""\
{"2001" + "0" * 28} 40 {NOTHING} 00 {NOTHING} 00000100 00000001 00000000 00000001     wlan0
{NOTHING} 00 {NOTHING} 00 {"fe80" + "0" * 28} 00000258 00000001 00000000 00000003     wlan0
{NOTHING} 00 {NOTHING} 00 {NOTHING} 00000000 00000001 00000000 00200200       lo
"""


@pytest.mark.parametrize(("routes", "version"), [(ROUTES_4, 4), (ROUTES_6, 6)])
def test_others_are_reached_by_the_best_default_route(routes: str, version: int) -> None:
    assert default_interface(routes, version=version) == "wlan0"


@pytest.mark.parametrize("version", [4, 6])
def test_without_a_network_there_is_no_such_interface(version: int) -> None:
    assert default_interface("", version=version) == ""


def test_address_behind_the_gateway_is_no_way_to_other_gateways() -> None:
    host = [
        HostAddress(2, ip_address("10.99.1.2")),
        HostAddress(3, ip_address("172.17.0.1")),
        HostAddress(2, ip_address("2001:db8::7")),
        HostAddress(2, ip_address("10.7.7.7")),
    ]
    found = address_towards_others(host, 2, version=4, inner=["10.99.1.2"])
    assert found == ip_address("10.7.7.7")


def test_address_that_this_computer_has_is_kept() -> None:
    here = ip_address("127.0.0.1")
    assert present_address(here, ()) == here


def test_address_behind_one_gateway_is_no_way_out_for_another_connection() -> None:
    connections = [msgspec.structs.replace(WORK, inner=(inner,)) for inner in ("10.99.1.2", "10.99.2.2")]
    elsewhere = ip_address("10.7.7.7")
    asked = []

    def look(known: IpAddress, inner: Collection[str]) -> IpAddress:
        asked.append((known, set(inner)))
        return elsewhere

    found = list(with_present_addresses(connections, look=look))
    assert asked == [(WORK.local.address, {"10.99.1.2", "10.99.2.2"})]
    assert {connection.local for connection in found} == {Endpoint(elsewhere, WORK.local.port)}
