"""A replica can get a client's release before it has heard of the gateway that has the client's address."""

from gossipsa.core.addresses.places import AddressPlaces
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from sim.campaigns.marks import watched
from sim.judge.fates import Fate
from sim.judge.play import play

MARK = "released-before-its-address-came"


def test_replica_keeps_the_released_client_until_the_holder_takes_it(monkeypatch):
    # The replica knows of no holder and no nearer replica. Unpatched, that takes a reboot in two partitions.
    monkeypatch.setattr(AddressPlaces, "is_served_elsewhere", lambda *_: False)
    monkeypatch.setattr(TakeoverPriority, "_nearer", lambda *_: ())
    with watched([MARK]) as reached:
        outcome = play("g3 c1; 0 service lan; 0 arm off; 500 drain g1 +4000", 1)
    assert MARK in reached
    assert not outcome.problem
    assert outcome.fates == {"c1": Fate.SERVED}
