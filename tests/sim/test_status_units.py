"""The times in the status have the units that their names say. The release tests cannot compare them."""

import pytest

from tests.sim.test_unserved_clients import Watch


def test_times_of_members_and_addresses_are_those_of_the_simulated_network():
    watch = Watch("g2 c1; 0 service lan")
    network, first_s = watch.cluster.network, watch.at(3).address.since_s
    (member,) = watch.at(7).cluster.statuses()["g1"].members
    round_trip_ms = (network.latency_ns("g1", "g2") + network.latency_ns("g2", "g1")) / 1e6
    assert member.round_trip_ms == pytest.approx(round_trip_ms, rel=0.5)
    assert member.estimate_ms == pytest.approx(round_trip_ms, rel=0.8)
    assert 1 < member.heard_ms_ago < 1000
    assert watch.address.since_s == first_s + 4
