"""The running bits of a set of addresses."""

from ipaddress import ip_address

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.daemon.features.leases.address_bits import AddressBits
from gossipsa.daemon.features.leases.ledger import Range, bits_of, offsets_in

POOLS = [Range(ip_address(first), 8) for first in ("10.0.0.2", "10.0.0.6", "fd00::2")]
PACKED = [(ip_address(first) + each).packed for first in ("10.0.0.0", "fd00::") for each in range(16)]


@given(st.lists(st.tuples(st.sets(st.sampled_from(PACKED)), st.sampled_from(POOLS))))
def test_they_equal_those_of_a_new_conversion(steps):
    present = {}
    bits = AddressBits(present.keys)
    for addresses, pool in steps:
        present.clear()
        present.update(dict.fromkeys(addresses))
        assert bits.within(pool) == bits_of(pool.offsets(addresses))
        assert offsets_in(bits.within(pool)) == sorted(pool.offsets(addresses))
