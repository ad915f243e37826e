from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.ipsec.traffic_selector import (
    TrafficSelector,
    TrafficSelectorError,
)


@st.composite
def traffic_selectors(draw: st.DrawFn) -> TrafficSelector:
    addresses = st.ip_addresses(v=draw(st.sampled_from((4, 6))))
    start, end = sorted((draw(addresses), draw(addresses)), key=int)
    ports = sorted((draw(st.integers(0, 65535)), draw(st.integers(0, 65535))))
    from_port, to_port = draw(st.sampled_from((tuple(ports), (65535, 0))))
    return TrafficSelector(
        protocol=draw(st.integers(0, 255)), from_port=from_port, to_port=to_port, start=start, end=end
    )


def whole(start: str, end: str) -> TrafficSelector:
    """All protocols and ports of an IPv4 range."""
    return TrafficSelector(
        protocol=0, from_port=0, to_port=65535, start=IPv4Address(start), end=IPv4Address(end)
    )


@given(traffic_selectors())
def test_networks_cover_the_range_exactly_and_in_order(selector: TrafficSelector) -> None:
    networks = selector.to_networks()
    assert int(networks[0].network_address) == int(selector.start)
    assert int(networks[-1].broadcast_address) == int(selector.end)
    for before, after in pairwise(networks):
        assert int(before.broadcast_address) + 1 == int(after.network_address)


def test_aligned_range_is_one_network() -> None:
    assert whole("192.168.7.0", "192.168.7.255").to_networks() == (IPv4Network("192.168.7.0/24"),)
    host = IPv6Address("fd00:1::2")
    selector = TrafficSelector(protocol=0, from_port=0, to_port=65535, start=host, end=host)
    assert selector.to_networks() == (IPv6Network("fd00:1::2/128"),)


@pytest.mark.parametrize(
    "change",
    [
        {"protocol": 256},
        {"to_port": 65536},
        {"from_port": 2, "to_port": 1},
        {"end": IPv6Address(1)},
        {"end": IPv4Address("9.0.0.1")},
    ],
)
def test_impossible_selector_is_the_callers_error(change: dict[str, Any]) -> None:
    fields: dict[str, Any] = {
        "protocol": 0,
        "from_port": 0,
        "to_port": 65535,
        "start": IPv4Address("10.0.0.1"),
        "end": IPv4Address("10.0.0.2"),
    }
    with pytest.raises(TrafficSelectorError):
        TrafficSelector(**(fields | change))
