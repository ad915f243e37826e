"""An ended session stays ended, only a real end counts, and the IKE daemon's own requests survive."""

import pytest

from sim.judge.fates import Fate
from sim.judge.play import play
from tests.releases.earlier_cores import latest_on
from tests.sim.test_quiet_clients import QUIET, after, receives

LAN, ROUTE, REDIRECT = "0 service lan; 0 share", "0 service route; 0 share", "0 share"
ASLEEP = "0 sleep c1 +14000"


def fares(fate, method, faults, size="g2 c3", **planted):
    outcome = play(f"{size}; {method}; {QUIET}; {faults}", 2, **planted)
    assert not outcome.problem
    assert outcome.fates == dict.fromkeys(outcome.fates, Fate.SERVED) | {"c1": fate}
    return outcome.cluster


@pytest.mark.parametrize(
    ("method", "faults"),
    [
        (LAN, "500 terminate c1 gently; 510 drain g1 +20000"),
        (LAN, "500 terminate c1 gently; 2000 crash g1 +20000"),
        (LAN, "500 terminate c1 gently; 2000 kill g2 +500; 6000 drain g1 +20000"),
        (ROUTE, "500 terminate c1 gently; 2000 crash g2 +1000; 7000 drain g1 +20000"),
        (LAN, "100 ask c1; 3000 terminate c1 gently; 3010 drain g1 +20000"),
        (LAN, "100 ask c1 ike; 3000 terminate c1 gently; 5000 charon g1 +500"),
        (LAN, "500 drain g1 +20000; 6000 terminate c1 gently"),
        (LAN, "500 drain g1 +3000; 6000 drain g2 +3000; 14010 terminate c1 force"),
        (ROUTE, "500 terminate c1 gently; 510 drain g1 +20000"),
        (REDIRECT, "500 terminate c1 gently; 510 drain g1 +20000"),
        (ROUTE, "500 crash g1 +20000; 8000 disconnect c1 g2"),
        (REDIRECT, "500 crash g1 +20000; 8000 disconnect c1 g2"),
    ],
)
def test_terminated_sleeper_learns_of_its_end_when_it_wakes(method, faults):
    assert fares(Fate.TERMINATED, method, f"{ASLEEP}; {faults}").clients["c1"].is_dismissed


@pytest.mark.parametrize("delay_ms", [5, 40, 120])
def test_delete_that_a_switchover_freezes_ends_the_session(delay_ms):
    fares(Fate.TERMINATED, REDIRECT, f"500 drain g1 +4000; {500 + delay_ms} terminate c1 gently", "g2 c1")


@pytest.mark.parametrize(
    ("method", "size", "faults"),
    [
        (LAN, "g2 c3", "500 unplug g2 +8000; 3000 terminate c1 force; 4000 leave g1 +500"),
        (LAN, "g2 c3", "500 unplug g1 +8000; 5000 terminate c1 force; 6000 leave g2 +500"),
        (LAN, "g2 c1", "500 unplug g1 +9000; 5000 terminate c1 gently; 7000 kill g2 +500"),
        (LAN, "g3 c1", "500 unplug g2 +6000; 3000 terminate c1 force; 4000 crash g1 +20000"),
        (REDIRECT, "g2 c1", "500 unplug g2 +8000; 3000 terminate c1 force; 4000 crash g1 +2000"),
        ("0 tickets 0", "g3 c1", "500 terminate c1 force; 1500 crash g1 +30000"),
        (ROUTE, "g3 c3", "500 cutoff g1 all +9000; 6000 disconnect c1 g2; 7000 kill g2 +500"),
        (LAN, "g2 c3", "500 leave g1 +5000; 2000 disconnect c1 g2"),
        (LAN, "g2 c3", "500 hang g1 +2000; 600 disconnect c1 g2"),
    ],
)
def test_no_restart_returning_gateway_or_ticket_revives_a_session(method, size, faults):
    fares(Fate.TERMINATED, method, f"{ASLEEP}; {faults}", size)


@pytest.mark.parametrize("method", [LAN, REDIRECT])
@pytest.mark.parametrize("fault", ["crash", "drain"])
@pytest.mark.parametrize("at_ms", [520, 700, 1300])
def test_disconnect_meets_a_move(method, fault, at_ms):
    fares(Fate.TERMINATED, method, f"500 {fault} g1 +3000; {at_ms} disconnect c1 g2")


@pytest.mark.parametrize("older", ["g1", "g2"])
@pytest.mark.parametrize("cut", ["divide g1,c1|g2", "unplug g1"], ids=["standby", "former-owner"])
def test_end_reaches_a_returning_gateway_in_a_mixed_pair(older, cut):
    fares(Fate.TERMINATED, LAN, f"500 {cut} +8000; 5000 terminate c1", "g2 c1", make_core=latest_on(older))


def test_disconnected_user_connects_again_and_fails_over():
    fares(Fate.RECONNECTED, LAN, "500 disconnect c1 g2; 1000 reconnect c1 g1; 4000 crash g1 +4000")


@pytest.mark.parametrize(
    "faults",
    [
        "100 rekey c1 ike; 1000 ask c1 ike; 2000 sleep c1 +6000; 3000 crash g1 +3000",
        "0 quirk c1 windows; 100 ask c1 close; 2000 sleep c1 +6000; 3000 crash g1 +3000",
        "0 sleep c1 +9000; 500 drain g1 +3000; 5000 drain g2 +3000",
    ],
    ids=["replaced-ike-sa", "deleted-child", "release"],
)
def test_other_deletions_end_nothing(faults):
    assert not any(host.ends for host in fares(Fate.SERVED, LAN, faults).hosts.values())


@pytest.mark.parametrize("cut", ["unplug g1", "divide g1|g2,c1"])
@pytest.mark.parametrize("end", ["timeout", "shutdown"])
@pytest.mark.parametrize("method", [LAN, ROUTE])
def test_cut_off_former_owner_ends_nothing_elsewhere(method, cut, end):
    cluster = after(6, f"g2 c1; {method}; {QUIET}; 0 sleep c1 +22000; 500 {cut} +8000")
    host = cluster.hosts["g1"]
    [known] = host.ike_daemon
    if end == "timeout":
        host.ike_daemon.session_gave_up(known.session)
    else:
        host.shut_down_ike_daemon()
        host.start_ike_daemon()
    cluster.run_for(25_000_000_000)
    assert receives(cluster)
    assert not cluster.clients["c1"].is_dismissed


@pytest.mark.parametrize("request_", ["ike", "esp", "dpd"])
@pytest.mark.parametrize(("fault", "asleep_s"), [("drain", 13), ("drain", 100), ("crash", 13), ("crash", 80)])
def test_moved_sleeper_wakes_during_the_gateways_request(request_, asleep_s, fault):
    wakes_ms = 6_000 + 1_000 * asleep_s
    faults = f"0 sleep c1 +{wakes_ms}; 500 {fault} g1 +{wakes_ms + 25_000}; 6000 ask c1 {request_}"
    assert fares(Fate.SERVED, LAN, faults, "g2 c1").trace.counts["client-rekeyed"] or fault == "drain"
