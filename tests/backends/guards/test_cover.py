"""Covering prefixes, compared with the standard library."""

import random
from ipaddress import collapse_addresses, ip_network

import pytest

from gossipsa.backends.guards.cover import cover
from gossipsa.backends.kernel.prefix import prefix_of


def _covered(*networks: str, at_most: int) -> set[str]:
    return set(map(str, cover((prefix_of(ip_network(each)) for each in networks), at_most=at_most)))


@pytest.mark.parametrize("seed", range(20))
def test_cover_is_exact_if_it_fits_and_complete_otherwise(seed: int) -> None:
    draw = random.Random(seed)
    networks = [
        ip_network((0x0A00_0000 + draw.randrange(4096), draw.choice((26, 31, 32, 32, 32))), strict=False)
        for _ in range(200)
    ]
    prefixes = list(map(prefix_of, networks))
    assert cover(prefixes, at_most=200) == set(map(prefix_of, collapse_addresses(networks)))
    few = cover(prefixes, at_most=5)
    assert len(few) <= 5
    assert all(any(each.holds(prefix) for each in few) for prefix in prefixes)


def test_closest_networks_are_merged_first() -> None:
    merged = _covered("10.0.0.1", "10.0.0.6", "10.9.0.0/24", "fd00::1", at_most=2)
    assert merged == {"10.0.0.0/29", "10.9.0.0/24", "fd00::1/128"}


def test_internet_is_never_covered() -> None:
    assert _covered("0.0.0.0/1", "2000::/3", at_most=8) == set()
    assert _covered("10.0.0.0/8", "11.0.0.0/8", at_most=8) == {"10.0.0.0/8", "11.0.0.0/8"}
