"""The quick cover leaves no network out, and adds no address while the networks fit."""

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.guards.cover import cover, widen
from gossipsa.backends.guards.quick_cover import quick_cover
from gossipsa.backends.kernel.prefix import Prefix


@given(st.sampled_from([32, 128]), st.lists(st.tuples(st.integers(0, 255), st.integers(0, 3)), max_size=40))
def test_covers_all_networks(width: int, drawn: list[tuple[int, int]]) -> None:
    networks = [widen(Prefix(width, width, host), width - free) for host, free in drawn]
    assert quick_cover(networks, width=width, at_most=40) == cover(networks, at_most=40)
    few = quick_cover(networks, width=width, at_most=2)
    assert len(few) <= 2
    assert all(any(each.holds(network) for each in few) for network in networks)
