"""Failures of the campaigns, reduced to the one or two faults that cause them."""

import pytest

from sim.play import play


@pytest.mark.parametrize("fault", ["crash g1 +4000", "drain g1 +9000"])
def test_a_rekey_whose_response_was_lost_is_repeated_at_the_next_owner(fault):
    lost = "400 oneway g1 c1 ike +300; 500 rekey c1 esp"
    assert not play(f"g2 c1; 0 service lan; 0 quirk c1 windows; {lost}; 800 {fault}").problem
