"""A standby that has failed its drill comes last, but keeps its copies."""

import pytest

from gossipsa.core.model.inputs import DrillsFailed
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule

pytestmark = pytest.mark.usefixtures("standby")

BOTH_METHODS = pytest.mark.parametrize("method", ["", "; 0 service lan"], ids=["redirect", "address"])


def new_owners(schedule, *, failed=(), seconds=9):
    """The gateways to which the client moves, if every gateway learns of the failed drills after 0.5 s."""
    run = prepare_schedule(parse_schedule(schedule), 1)
    run.advance(SECOND_NS // 2)
    cluster = run.stage.cluster
    for host in cluster.hosts.values():
        host.process.feed(DrillsFailed(gateways=frozenset(failed)))
    run.advance(seconds * SECOND_NS)
    assert run.violation is None
    return [line.rpartition(" to ")[2] for line in cluster.trace.lines() if "moved from g" in line]


@BOTH_METHODS
@pytest.mark.parametrize("fault", ["crash g1 +20000", "drain g1 +20000"])
def test_the_other_standby_gets_the_client(method, fault):
    schedule = f"g3 c1; 3000 {fault}{method}"
    (first,) = new_owners(schedule)
    assert new_owners(schedule, failed=[first]) == list({"g2", "g3"} - {first})


@BOTH_METHODS
def test_it_takes_the_client_if_no_other_standby_can(method):
    (first,) = new_owners(f"g4 c1; 3000 crash g1 +20000{method}")
    (second,) = new_owners(f"g4 c1; 3000 crash g1 +20000{method}", failed=[first])
    both = f"g4 c1; 3000 crash g1 +20000; 3000 crash {second} +20000{method}"
    assert new_owners(both, failed=[first]) == [first]


@BOTH_METHODS
def test_nothing_fails_back_to_it(method):
    schedule = f"g2 c1; 0 return 1000; 1000 drain g1 +2000{method}"
    assert new_owners(schedule) == ["g2", "g1"]
    assert new_owners(schedule, failed=["g1"]) == ["g2"]
