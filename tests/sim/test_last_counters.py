"""After a planned move of an address, the former holder's last counters close the new replay window."""

import pytest

from gossipsa.core.failover.keys.numbers import RaisedCeilings
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule


@pytest.mark.parametrize("by", ["lan", "route"])
def test_counters_of_a_finished_removal_reach_the_next_owner(by, monkeypatch):
    heard, hear = [], RaisedCeilings.hear_last_numbers

    def note(ceilings, message, **more):
        heard.extend((more["sender"], each.counters) for each in message.updates)
        return hear(ceilings, message, **more)

    monkeypatch.setattr(RaisedCeilings, "hear_last_numbers", note)
    assert not run_schedule(
        parse_schedule(f"g2 c1; 0 service {by}; 1000 drain g1 +5000; 1700 replay c1"), 1
    ).problem
    assert any(sender == "g1" and counters for sender, counters in heard)
