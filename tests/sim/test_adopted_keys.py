"""Keys that a client negotiates around a restart of gossipsa."""

import pytest

from sim.judge.fates import Fate
from sim.judge.play import play
from tests.sim.test_quiet_clients import after, receives

START = "g2 c1; 0 service lan; 0 quirk c1 host; 0 quirk c1 no-dpd"
WINDOWS = "0 quirk c1 windows"


def lacks_lanes(cluster):
    return "no-lane" in repr(cluster.statuses()["g1"])


@pytest.mark.parametrize("habit", ["2500 sleep c1 +14000", WINDOWS])
def test_key_from_during_a_restart_gets_lanes(habit):
    schedule = f"{START}; {habit}; 500 leave g1 +3000; 1500 rekey c1 esp; 15000 crash g1 +30000"
    assert not lacks_lanes(after(14, schedule))
    assert receives(after(22, schedule))


@pytest.mark.parametrize("store", ["", "wipe"])
def test_key_that_the_previous_instance_knew_gets_no_lanes_again(store):
    faults = f"500 oneway g1 g2 all +300; 510 rekey c1 esp; 750 kill g1 {store} +3000; 30000 ask c1"
    assert lacks_lanes(after(14, f"{START}; {WINDOWS}; {faults}"))


@pytest.mark.parametrize("habit", ["0 quirk c1 no-dpd", WINDOWS])
def test_failback_waits_until_the_keys_are_known(habit):
    faults = "300 crash g1 +12000; 4000 leave g2 wipe +3000; 6000 sleep c1 +20000; 40000 ask c1"
    outcome = play(f"g2 c1; 0 service lan; {habit}; 0 return 1000; {faults}")
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.SERVED})
    # Windows refuses the rekey that would reveal them.
    served_at = outcome.cluster.gateway_of(outcome.cluster.clients["c1"]).name
    assert served_at == ("g2" if habit == WINDOWS else "g1")


def has_route(cluster):
    return bool(cluster.hosts["g1"].kernel.routes())


@pytest.mark.parametrize("habit", ["0 sleep c1 +30000", WINDOWS])
def test_site_keeps_its_route_while_its_keys_are_unknown_and_loses_it_with_its_session(habit):
    restarts = "500 kill g1 wipe +3000; 500 kill g2 +6000"
    schedule = f"g2 c1; 0 service sites; 0 quirk c1 no-dpd; {habit}; {restarts}"
    assert has_route(after(25, f"{schedule}; 28000 terminate c1 force"))
    assert not has_route(after(35, f"{schedule}; 28000 terminate c1 force"))


@pytest.mark.parametrize("method", ["0 quirk c1 no-dpd", "0 service lan", "0 service sites"])
def test_client_that_refuses_rekeys_survives_a_restart_behind_a_partition(method):
    outcome = play(f"g2 c1; {method}; {WINDOWS}; 500 kill g1 wipe +3000; 1800 divide g2,c1|g1 +6000")
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.SERVED})
