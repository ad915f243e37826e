"""A client that sleeps, idles or only receives fares as at one plain gateway."""

import pytest

from sim.addresses.service_cluster import SERVICE_NETWORK
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play
from sim.scenarios.scenario import with_fates

QUIET = "0 quirk c1 host; 0 quirk c1 no-dpd"
PHONE = "0 quirk c1 host; 0 quirk c1 android; 0 quirk c1 nat"
SPLIT = "500 divide g1,c1|g2 +8000"
REKEYS = "3000 rekey c1 ike; 4000 rekey c1 esp"
THREE_CRASHES = "500 crash g1 +4000; 12000 crash g2 +4000; 24000 crash g1 +4000"
long = pytest.mark.long


@pytest.fixture(params=["0 share", pytest.param("0 defer off", marks=long)], ids=["armed", "unarmed"])
def lan(request):
    return f"0 service lan; {request.param}"


def events_of(text, fate=Fate.SERVED, **planted):
    outcome = play(text, 2, **planted)
    assert not outcome.problem
    assert outcome.fates["c1"] is fate
    if "service lan" in text and fate is Fate.SERVED:
        assert outcome.cluster.clients["c1"].gateway in SERVICE_NETWORK
    return outcome.cluster.trace.counts


def after(seconds, text):
    run = prepare_schedule(parse_schedule(text), 2)
    run.advance(int(seconds * SECOND_NS))
    assert run.violation is None
    return run.stage.cluster


def receives(cluster):
    return cluster.clock.now_ns - cluster.clients["c1"].received_ns < SECOND_NS


@pytest.mark.parametrize("fault", ["crash", "drain", "pause", "switch"])
def test_phone_wakes_on_a_new_port_after_a_move(lan, fault):
    text = f"g2 c1; {lan}; {PHONE}; 0 sleep c1 rebind +18000; 500 {fault} g1 +9000"
    assert receives(after(19, text))
    events = events_of(text)
    assert bool(events["client-presumed"]) == bool(events["client-rekeyed"]) == (fault != "drain")
    assert not events["client-silent"]


@pytest.mark.parametrize("seconds", [3, 19])
def test_receiver_has_traffic_although_no_client_sends(lan, seconds):
    quirks = f"{QUIET}; 0 quirk c1 no-path-test"
    cluster = after(seconds, f"g2 c1; {lan}; {quirks}; 0 receive c1 +30000; 500 crash g1 +30000")
    assert receives(cluster)
    assert bool(cluster.paths.forwarded) == ("defer off" not in lan)


def test_idle_client_answers_the_new_holders_dpd(lan):
    quirks = f"{QUIET}; 0 quirk c1 no-path-test"
    cluster = after(40, f"g2 c1; {lan}; {quirks}; 0 idle c1 +50000; 500 crash g1 +50000; 25000 ask c1")
    assert cluster.trace.counts["client-confirmed"]
    assert not cluster.gateway_side(cluster.clients["c1"]).session.sendings_since(0)


def test_configured_dpd_still_ends_a_sleepers_session(lan):
    cluster = after(175, f"g2 c1; {lan}; {QUIET}; 0 sleep c1 +200000; 500 crash g1 +200000; 5000 ask c1")
    assert cluster.trace.counts["client-gone"]


@pytest.mark.parametrize("fault", ["drain", pytest.param("crash", marks=long)])
def test_sleeper_survives_ten_moves(lan, fault):
    moves = "; ".join(f"{500 + 6000 * n} {fault} g{n % 2 + 1} +3000" for n in range(10))
    run = prepare_schedule(parse_schedule(f"g2 c1; {lan}; {PHONE}; 0 sleep c1 rebind +62000; {moves}"), 2)
    run.advance(61 * SECOND_NS)
    cluster = run.stage.cluster
    [client] = cluster.statuses()["g1"].clients
    assert (client.role, client.presumed, client.unprotected_because) == ("owner", fault == "crash", "")
    assert not with_fates(run.finish()).problem
    events = cluster.trace.counts
    assert events["client-moved"] == 10
    assert events["client-presumed"] == (10 if fault == "crash" else 0)
    assert not events["client-held"]


@pytest.mark.parametrize("method", ["0 service lan", pytest.param("0 share", marks=long)])
def test_client_falls_asleep_just_before_its_rekey(method):
    events = events_of(f"g2 c1; {method}; {QUIET}; 500 crash g1 +185000; 3000 sleep c1 +180000")
    assert events["client-rekeyed"]
    assert not events["rekey-overdue"]


@long
def test_restart_of_gossipsa_keeps_a_sleeper(lan):
    events_of(f"g2 c1; {lan}; {PHONE}; 0 sleep c1 +190000; 500 crash g1 +3000; 9000 kill g2 +1000")


@pytest.mark.parametrize(
    "faults",
    [
        "0 cutoff g1 stream +2000; 100 ask c1; 300 ask c1; 500 ask c1; "
        "900 sleep c1 +8000; 999 crash g1 +9000",
        "0 sleep c1 +8000; 100 ask c1; 600 crash g1 +12000",
    ],
    ids=["ahead", "behind"],
)
def test_message_ids_are_repaired_on_waking(lan, faults):
    assert events_of(f"g2 c1; {lan}; {QUIET}; {faults}")["client-confirmed"]


@pytest.mark.parametrize(
    ("size", "faults"),
    [
        ("g2 c1", f"{SPLIT}; {REKEYS}"),
        ("g2 c1", f"{SPLIT}; {REKEYS}; 6000 kill g1 +500"),
        ("g3 c1", f"500 divide g1,c1|g2,g3 +8000; {REKEYS}"),
        ("g2 c2", f"0 reconnect c2 g1; 1500 divide g1,c1|g2,c2 +7000; {REKEYS}"),
    ],
    ids=["pair", "restart", "three", "address-leaves"],
)
def test_presumption_loses_to_an_owner_with_newer_keys(lan, size, faults):
    assert events_of(f"{size}; {lan}; {QUIET}; {faults}; 5000 sleep c1 +14000")["client-presumed"]


def test_presumption_loses_to_a_replica_with_newer_keys(lan):
    faults = "100 rekey c1 ike; 600 sleep c1 +9000; 700 crash g1 +12000"
    events = [
        events_of(f"g3 c1; {lan}; {QUIET}; 0 divide g1|{behind} stream +900; {faults}")
        for behind in ("g2", "g3")
    ]
    assert any(each["client-presumed"] == 2 for each in events)


def test_presumption_does_not_revive_a_terminated_client(lan):
    assert events_of(f"g2 c1; {lan}; {QUIET}; {SPLIT}; 3000 terminate c1", Fate.TERMINATED)["client-presumed"]


def test_client_that_ended_while_gossipsa_was_stopped_stays_ended(lan):
    text = f"g2 c3; {lan}; {QUIET}; 500 leave g1 +3000; 1500 terminate c1; 20000 ask c3"
    assert not events_of(text, Fate.TERMINATED)["client-presumed"]


def test_only_client_that_ended_while_gossipsa_was_stopped_stays_ended():
    events_of("g2 c1; 0 service lan; 500 leave g1 +6000; 2000 terminate c1", Fate.TERMINATED)


def test_presumption_does_not_evict_a_reconnected_client(lan):
    faults = f"{SPLIT}; 3000 reconnect c1 g1; 5000 sleep c1 +14000"
    assert events_of(f"g2 c1; {lan}; {QUIET}; {faults}", Fate.RECONNECTED)["client-presumed"]


@pytest.mark.parametrize("seconds", [1, 3, 15])
def test_traffic_returns_with_the_switch(lan, seconds):
    text = f"g2 c2; {lan}; 0 quirk c1 nat; 0 quirk c1 no-mobike; 500 switch +{seconds}000"
    assert receives(after(seconds + 2, text))
    events_of(text)


@pytest.mark.parametrize(
    "faults",
    [
        # An owner that came back would release the client, and the holder would then presume it.
        "g4 c1; 0 service route; 500 crash g1 +37000; 12000 crash g2 +25000; 24000 crash g3 +13000",
        f"g2 c1; 0 share; {THREE_CRASHES}",
    ],
    ids=["route", "redirect"],
)
def test_record_of_a_silent_client_stays_replicated(faults):
    assert not events_of(f"{faults}; {QUIET}; 0 sleep c1 +34000")["client-presumed"]


def test_silent_client_of_a_routed_address_survives_reboots_in_turn():
    assert events_of(f"g2 c1; 0 service route; {QUIET}; 0 sleep c1 +34000; {THREE_CRASHES}")[
        "client-presumed"
    ]


@pytest.mark.parametrize("seconds", [8, 22], ids=["redirecting", "held"])
def test_client_of_a_routed_address_is_found_at_a_new_port(seconds):
    faults = f"0 sleep c1 rebind +{seconds}000; 500 crash g1 +30000"
    assert receives(after(seconds + 2, f"g2 c1; 0 service route; {QUIET}; 0 quirk c1 nat; {faults}"))


def test_rebooted_gateway_serves_a_client_whose_nat_lets_no_standby_in():
    assert events_of("g2 c1; 0 quirk c1 nat; 0 crash g1 +500; 60000 ask c1")["client-moved"] == 1


def test_phone_that_wakes_is_served_by_its_rebooted_gateway():
    assert receives(after(20, "g2 c1; 500 crash g1 +2000; 0 quirk c1 android; 0 sleep c1 +18000"))


def test_presumed_client_is_found_where_only_its_former_owner_knew_it(lan):
    faults = "500 divide g1,c1|g2 +3000; 2000 roam c1; 3000 crash g1 +9000; 7000 ask c1"
    assert events_of(f"g2 c1; {lan}; {faults}")["client-presumed"]


def test_standbys_that_take_turns_do_not_both_redirect_a_client_that_wakes_up():
    """The client calls g1, which has rebooted, while g2 redirects it. The claim of g1 reaches g2 late."""
    sleeper = "g2 c1; 0 sleep c1 +16000; 500 crash g1 +8000; 16050 rekey c1 esp"
    outcome = play(f"{sleeper}; 15000 cutoff g2 stream +4000", 0)
    assert not outcome.problem
    events = outcome.cluster.trace.counts
    assert (events["client-moved"], events["client-yielded"]) == (1, 0)
