from ipaddress import ip_network

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.kernel.network_index import NetworkIndex
from gossipsa.backends.kernel.prefix import Prefix

NETWORKS = st.builds(
    lambda number, bits: ip_network((number & ~((1 << (32 - bits)) - 1), bits)),
    st.integers(0, 15).map(lambda high: high << 28),
    st.sampled_from([0, 1, 2, 3, 4, 30, 32]),
) | st.just(ip_network("::/0"))


def prefix_of(network):
    width, length = network.max_prefixlen, network.prefixlen
    return Prefix(width, length, int(network.network_address) >> width - length)


@given(st.lists(NETWORKS), st.lists(NETWORKS), NETWORKS)
def test_finds_exactly_what_overlaps(added: list, removed: list, asked) -> None:
    index: NetworkIndex[int] = NetworkIndex()
    for number, network in enumerate(added):
        index.add(prefix_of(network), number)
    for network in removed:
        for number, other in enumerate(added):
            if other == network:
                index.remove(prefix_of(network), number)
    wanted = {
        number
        for number, network in enumerate(added)
        if network not in removed and network.version == asked.version and network.overlaps(asked)
    }
    assert sorted(index.overlapping(prefix_of(asked))) == sorted(wanted)


@given(NETWORKS, NETWORKS)
def test_prefixes_say_what_ipaddress_says(one, other) -> None:
    prefix = prefix_of(one)
    assert prefix.to_network() == one
    assert prefix.ends() == (one.network_address, one.broadcast_address)
    assert prefix.holds(prefix_of(other)) == (one.version == other.version and other.subnet_of(one))
