from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.guards.traffic import far_side
from gossipsa.backends.kernel.prefix import Prefix

_HOSTS = [Prefix(32, 32, number) for number in range(32)]
_networks = st.builds(
    lambda number, free: Prefix(32, 32 - free, number >> free), st.integers(0, 31), st.integers(0, 5)
)


@given(_networks, st.lists(_networks, max_size=4))
def test_the_far_side_is_the_site_without_the_local_selectors_within_it(site, local):
    parts = far_side(site, local)
    for host in _HOSTS:
        is_near = any(site.holds(each) and each.holds(host) for each in local)
        assert sum(part.holds(host) for part in parts) == (site.holds(host) and not is_near)
