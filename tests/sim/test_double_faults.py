"""Failures of the campaigns, most of them reduced to the one or two faults that cause them."""

import pytest

from gossipsa.core.failover.takeover.installing import Installs
from gossipsa.core.model.effects import RemoveClient
from sim.judge.fates import Fate
from sim.judge.play import play


@pytest.mark.parametrize("fault", ["crash g1 +4000", "drain g1 +9000"])
def test_a_rekey_whose_response_was_lost_is_repeated_at_the_next_owner(fault):
    lost = "400 oneway g1 c1 ike +300; 500 rekey c1 esp"
    assert not play(f"g2 c1; 0 service lan; 0 quirk c1 windows; {lost}; 800 {fault}").problem


@pytest.mark.parametrize("fault", ["crash g1 +4000", "drain g1 +9000", "charon g1 +500"])
def test_an_ike_sa_that_the_client_never_received_is_negotiated_again(fault):
    lost = "400 oneway g1 c1 ike +300; 500 rekey c1 ike"
    assert not play(f"g2 c1; 0 service lan; {lost}; 800 {fault}").problem


@pytest.mark.parametrize("down_ms", [500, 9000])
def test_a_restarted_ike_daemon_negotiates_it_again_without_a_service_address(down_ms):
    assert not play(f"g2 c1; 400 oneway g1 c1 ike +300; 500 rekey c1 ike; 800 charon g1 +{down_ms}").problem


def test_an_ike_sa_stays_if_the_ike_daemon_can_repeat_its_lost_response():
    assert not play("g3 c1; 0 service route; 500 switch +2000; 470 rekey c1 ike", 303).problem


@pytest.mark.parametrize("at_ms", [4200, 6500])
def test_a_ticket_works_soon_after_a_restart_of_gossipsa(at_ms):
    assert not play(f"g2 c1; 0 tickets 0; 500 kill g1 +3200; {at_ms} crash g1 +9000").problem


def test_a_site_that_refuses_the_rekey_after_its_ticket_creates_a_child_sa():
    assert not play("g3 c2; 0 tickets 0; 0 quirk c2 no-rekey; 5574 cutoff g3 all +3340", 62653041).problem


def test_an_idle_client_that_refuses_the_rekey_after_its_ticket_creates_a_child_sa_later():
    schedule = "g3 c2; 0 tickets 0; 0 quirk c2 no-rekey; 5000 idle c2 +9000; 5574 cutoff g3 all +3340"
    assert not play(schedule, 62653041).problem


def test_a_rebooted_gateway_takes_back_a_client_that_is_busy_roaming():
    assert not play(
        "g2 c1; 0 quirk c1 busy-roaming; 0 quirk c1 no-path-test; 500 crash g1 +9000; 600 roam c1"
    ).problem


@pytest.mark.parametrize(("method", "down_ms"), [("route", 700), ("lan", 9000)])
def test_a_resumed_owner_follows_a_client_that_roamed_at_its_lost_successor(method, down_ms):
    faults = f"500 pause g1 +5000; 3000 roam c1; 3500 crash g2 +{down_ms}"
    assert not play(f"g2 c1; 0 service {method}; {faults}").problem


def test_a_client_that_fails_over_without_its_keys_is_told_to_reconnect():
    faults = "0 sleep c1 +15000; 500 kill g1 +500; 500 kill g2 +500; 5000 crash g1 +4000"
    assert play(f"g2 c1; 0 service lan; 0 nostore; {faults}").fates == {"c1": Fate.LOST_SESSION}
    assert play(f"g2 c1; 0 service lan; {faults}").fates == {"c1": Fate.SERVED}


def test_a_new_holder_gets_the_copy_that_only_another_replica_has_received():
    faults = "0 oneway g1 g2 stream +3000; 100 reconnect c1 g1; 1200 crash g1 +9000"
    assert not play(f"g3 c1; 0 service lan; {faults}").problem


def test_an_entrusted_copy_outlasts_the_reboot_of_its_owner():
    site = "; ".join(f"1546 crash g{number} +4188" for number in (1, 2, 3))
    outcome = play(f"g6 c4; 0 service sites; 0 converge 12000; {site}", 7102051)
    assert not outcome.problem
    moved = next(each for each in outcome.cluster.trace.notes if each.text.startswith("client-moved"))
    assert moved.at_ns < 20 * 10**9


def test_a_failed_switchover_is_soon_repeated_while_a_check_fails():
    faults = "380 drain g3 +8949; 1980 flap g1,g4,g2 ping 1500 +4038; 2373 break g4,g5,g2 ping +4559"
    faults += "; 6551 break g1 link +37874; 9171 break g4 ping +8254; 9634 break g5,g1,g3,g4 ping +2008"
    assert not play(f"g5 c5; {faults}", 7104000).problem


def test_a_sleeper_that_echoes_no_cookie_confirms_with_a_few_responses():
    outcome = play("g2 c1; 0 service lan; 0 quirk c1 no-cookie; 0 sleep c1 +5000; 500 crash g1 +4000")
    assert not outcome.problem
    assert outcome.cluster.clients["c1"].session.state.ike_sa.message_id_responder < 20


def test_a_repeated_activation_does_not_undo_a_skip_of_message_ids():
    faults = "0 deny g2 +3000; 0 interrupt any activate 2 hang +3124; 500 crash g1 +6000"
    assert not play(f"g3 c1; 0 service lan; 0 defer off; {faults}").problem


def test_a_client_that_rekeyed_in_a_partition_keeps_its_traffic_when_that_heals():
    quirks = "; ".join(f"0 quirk {each}" for each in ("c1 android", "c2 android", "c3 windows"))
    nats = "; ".join(f"0 quirk c{number} nat" for number in range(1, 5))
    faults = "2099 divide g1,g2|g3,g4 +12614; 6817 sleep c4 +2528; 7816 receive c2 +4829; 8273 rekey c3 esp"
    outcome = play(f"g4 c4; 0 service sites; {quirks}; {nats}; {faults}; 9797 sleep c1 +18357", 7202000)
    assert not outcome.problem
    assert any(
        "rekeyed a CHILD_SA with its former owner" in each.text for each in outcome.cluster.trace.notes
    )


def test_the_older_keys_of_an_earlier_owner_are_not_installed():
    faults = "300 oneway g1 g2,g3 stream +12000; 400 roam c1; 700 pause g1 +12000; 12000 drain g2 +9000"
    outcome = play(f"g3 c1; 0 service lan; 0 quirk c1 no-dpd; {faults}", 0)
    assert not outcome.problem
    assert not any("rekeyed a CHILD_SA" in each.text for each in outcome.cluster.trace.notes)


def test_a_client_whose_sas_are_removed_before_its_activation_is_installed_again(monkeypatch):
    commit = Installs.commit

    def remove_once(installs, context, *, now_ns):
        monkeypatch.undo()
        state = context.installed.provisional
        installs._outbox.do(RemoveClient(client=context.client, epoch=context.attempt.epoch, state=state))
        commit(installs, context, now_ns=now_ns)

    monkeypatch.setattr(Installs, "commit", remove_once)
    assert not play("g2 c1; 0 service lan; 500 crash g1 +15000").problem


def test_a_resumed_owner_keeps_the_client_if_both_owners_have_answered_its_ike_rekey():
    faults = "2234 interrupt any import 2 hang +3688; 2317 suspend g1 +2249; 2325 crash g3 +7695"
    schedule = f"g4 c5; 0 steps 50 +11798; 0 defer 100; {faults}; 2559 rekey c5 ike"
    assert not play(schedule, 1799130038).problem
