"""A client or an address that is not served is reported and repaired, and nothing else is touched."""

from functools import partial

import pytest

from gossipsa.core.failover.repair.repairs import Repairs
from gossipsa.daemon.health.summary import assess
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.corruption import CORRUPTIONS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play
from sim.judge.repairs import repairs_in
from sim.scenarios.scenario import with_fates

PAIR, SITES = "g2 c1; 0 service lan; 0 quirk c1 host", "g2 c2; 0 service sites"
LONG = "90000 nofilter g1"


class Watch:
    def __init__(self, text):
        self.run = prepare_schedule(parse_schedule(text), 1)
        self.cluster = self.run.stage.cluster
        self.events = self.cluster.trace.counts

    def at(self, seconds):
        self.run.advance(seconds * SECOND_NS)
        assert self.run.violation is None
        return self

    def conditions(self, name):
        return {each.condition for each in assess(self.cluster.statuses()[name]).reasons}

    @property
    def address(self):
        return self.cluster.statuses()["g1"].addresses[0]

    @property
    def has_traffic(self):
        return all(
            self.cluster.clock.now_ns - it.served_ns < SECOND_NS for it in self.cluster.clients.values()
        )


@pytest.mark.parametrize("kind", [each for each in CORRUPTIONS if each != "inbound"])
@pytest.mark.parametrize("mesh", [PAIR, f"{PAIR}; 0 quirk c1 nat; 0 drain g1 +2000", "g2 c1"])
def test_wrong_state_is_reported_and_repaired(mesh, kind):
    watch = Watch(f"{mesh}; 8000 corrupt c1 {kind}; 38000 nofilter g1")
    watch.at(8 + 15)
    # A wrong message ID costs no traffic.
    assert watch.events["client-not-served"] == (kind != "id")
    assert watch.at(8 + 30).has_traffic
    assert watch.events["client-served-again"] == watch.events["client-not-served"]
    outcome = with_fates(watch.run.finish())
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.SERVED})
    assert all(each.is_injected for each in repairs_in(watch.cluster.trace))


@pytest.mark.parametrize("exchange", ["rekey c1 esp", "rekey c1 ike", "ask c1 esp", "roam c1"])
def test_a_child_sa_that_is_lost_beside_an_exchange_is_reported_but_not_created_again(exchange):
    watch = Watch(f"{PAIR}; 7400 {exchange}; 8000 corrupt c1 child; {LONG}")
    assert "clients-not-served" in watch.at(8 + 15).conditions("g1")
    assert not watch.has_traffic


@pytest.mark.parametrize("restart", ["leave", "kill"])
@pytest.mark.parametrize("mesh", [PAIR, f"{PAIR}; 0 quirk c1 nat", "g3 c1"])
def test_a_restart_of_gossipsa_does_not_hide_a_lost_child_sa(mesh, restart):
    watch = Watch(f"{mesh}; 8000 corrupt c1 child; 9000 {restart} g1 +2000; {LONG}")
    assert "clients-not-served" in watch.at(11 + 15).conditions("g1")
    assert not watch.has_traffic


def test_a_child_sa_that_the_operator_closes_raises_no_alarm():
    assert not Watch(f"{PAIR}; 8000 ask c1 close; {LONG}").at(8 + 15).events["client-not-served"]


def test_a_client_that_refuses_rekeys_is_reinstalled_and_stays_protected():
    watch = Watch(f"{PAIR}; 0 quirk c1 windows; 0 drain g1 +2000; 8000 corrupt c1 deaf; 25000 crash g2 +9000")
    assert watch.at(28).has_traffic
    assert (watch.events["client-served-again"], watch.events["no-lane"]) == (1, 0)


@pytest.mark.parametrize("corrupted_ms", [2000, 4300, 4900, 5200, 6300, 7200])
@pytest.mark.parametrize("event", ["drain g1 +40000", "rekey c1 esp", "kill g1 +2000", "charon g1 +1000"])
def test_no_event_hides_a_wrong_replay_window(event, corrupted_ms):
    assert Watch(f"{PAIR}; 5000 {event}; {corrupted_ms} corrupt c1 window; {LONG}").at(32).has_traffic


def test_a_wrong_replay_window_that_no_rekey_can_cure_is_reported_after_a_move():
    watch = Watch(f"{PAIR}; 0 quirk c1 windows; 4900 corrupt c1 window; 5000 drain g1 +40000; {LONG}")
    assert "clients-not-served" in watch.at(20).conditions("g2")


def test_liveness_checks_do_not_hide_that_a_client_sends_on_a_child_sa_that_died_with_its_gateway():
    faults = "500 pause g1 +4000; 3000 rekey c1 esp; 4000 crash g2 +3000"
    watch = Watch(f"{PAIR}; 0 quirk c1 windows; {faults}; {LONG}").at(22)
    assert not watch.has_traffic
    assert "clients-not-served" in watch.conditions("g1")


def test_the_last_lanes_are_not_spent():
    watch = Watch(f"{PAIR}; 0 quirk c1 windows; 8000 corrupt c1 encapsulation; {LONG}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("gossipsa.core.failover.keys.kept_keys._LANES_MIN", 1_000)
        assert "clients-not-served" in watch.at(25).conditions("g1")
    assert not watch.events["client-moved"]


def test_two_repairs_in_vain_leave_the_alarm_and_the_session(monkeypatch):
    started = []
    monkeypatch.setattr(Repairs, "start", lambda *_, now_ns, **__: started.append(now_ns) or "nothing")
    monkeypatch.setattr("sim.checkers.clients_are_served.ClientsAreServed.sample", lambda _: None)
    watch = Watch(f"{PAIR}; 1000 corrupt c1 encapsulation; {LONG}").at(60)
    assert watch.run.violation is None
    assert len(started) == 2
    [client] = watch.cluster.statuses()["g1"].clients
    assert client.not_served == "the kernel drops its authentic packets"
    assert "clients-not-served" in watch.conditions("g1")


@pytest.mark.parametrize("move", ["0 share", "3500 drain g1 +1000"])
@pytest.mark.parametrize("is_forged", [False, True])
def test_replayed_and_forged_packets_cause_nothing(move, is_forged):
    watch = Watch(f"{PAIR}; 0 quirk c1 no-dpd; 3000 idle c1 +40000; {move}").at(6)
    cluster, client = watch.cluster, watch.cluster.clients["c1"]
    packets, receive = [*cluster.wiretap["c1"]][-15:], cluster.gateway_of(client).receive_esp
    assert len(packets) == 15
    for second, packet in enumerate(packets):
        sent = packet[:5] + b"\1" + packet[6:] if is_forged else packet
        cluster.clock.after(second * SECOND_NS, partial(receive, sent, client.endpoint, client.gateway))
    watch.at(30)
    assert not watch.events["client-not-served"] + watch.events["client-rekeyed"]


def replay_early_packets(faults):
    watch = Watch(f"{PAIR}; 0 quirk c1 no-dpd; {faults}; 200000 nofilter g1").at(2)
    cluster, client = watch.cluster, watch.cluster.clients["c1"]
    packets = [*cluster.wiretap["c1"]][-15:]
    assert len(packets) == 15
    receive = watch.at(20).cluster.gateway_of(client).receive_esp
    for second, packet in enumerate(packets):
        cluster.clock.after(second * SECOND_NS, partial(receive, packet, client.endpoint, client.gateway))
    return watch


@pytest.mark.parametrize("move", ["0 share", "9000 drain g1 +1000"])
def test_old_packets_cause_nothing_below_a_window_that_has_worked(move):
    watch = replay_early_packets(f"{move}; 15000 idle c1 +40000").at(45)
    assert not watch.events["client-not-served"] + watch.events["client-rekeyed"]


def test_old_packets_below_an_untried_window_cost_a_sleeping_client_nothing():
    watch = replay_early_packets("15000 sleep c1 +200000; 17000 drain g1 +1000")
    assert watch.at(40).events["client-not-served"]
    assert watch.at(240).has_traffic
    assert with_fates(watch.run.finish()).fates == {"c1": Fate.SERVED}


@pytest.mark.parametrize(
    "faults",
    [
        "0 sleep c1 +27000; 1000 ask c1; 55000 ask c1",
        "0 receive c1 +30000",
        "0 hang g1 +20000",
        "500 crash g1 +9000; 20000 drain g2 +5000",
        "500 lose from c1 1; 500 roam c1 nat",
        "0 quirk c1 no-dpd; 500 charon g1 +1050; 500 rekey c1 esp; 1600 sleep c1 +9000",
        "0 quirk c1 no-dpd; 0 rekey c1 ike; 3000 lose to c1 1; 3000 roam c1; 3500 crash g1 +9000",
    ],
)
def test_ordinary_events_need_no_backstop(faults):
    outcome = play(f"{PAIR}; {faults}")
    assert not outcome.problem
    assert not outcome.cluster.trace.counts.keys() & {"client-not-served", "address-unreachable"}


def test_a_firewall_that_drops_all_packets_is_reported_and_moves_nothing():
    watch = Watch(f"{PAIR}; 0 quirk c1 no-dpd; 20000 firewall g1 g2 +18000; 20000 noprobe g2 +18000")
    assert "clients-not-served" in watch.at(35).conditions("g1")
    assert "clients-not-served" not in watch.at(41).conditions("g1")
    assert not watch.events["client-moved"]


def test_a_stalled_holder_does_not_end_a_session_that_is_being_taken_over():
    assert not play("g3 c1; 0 service route; 200 waver g1 40 +5000; 1100 pause g1 +1200", 2).problem


@pytest.mark.parametrize("at_ms", [990, 1200, 1330])
def test_a_delete_around_a_stall_stays_final(at_ms):
    assert play(f"{PAIR}; 1000 stall g1 +320; {at_ms} terminate c1").fates == {"c1": Fate.TERMINATED}


def test_an_unreachable_address_goes_to_the_other_site_and_stays_there():
    watch = Watch("g4 c2; 0 service sites; 0 return 2500; 20000 unroute g1 +40000")
    assert "address-not-served" in watch.at(29).conditions("g3")
    assert watch.at(35).has_traffic
    address = watch.at(55).address
    assert (address.reach, address.unreached_at, watch.events["address-left"]) == ("answers", ("g1",), 1)
    assert address.holder in ("g3", "g4")


def test_a_fault_that_all_share_moves_the_address_there_and_back():
    watch = Watch(f"{SITES}; 20000 unroute g1 g2 +130000")
    assert watch.at(55).address.holder == "g2"
    assert watch.at(70).address.holder == "g1"
    assert "address-not-served" in watch.at(149).conditions("g1")
    assert watch.at(155).has_traffic
    address = watch.at(175).address
    assert (watch.events["address-left"], address.reach, address.unreached_at) == (2, "answers", ())


@pytest.mark.parametrize(
    ("faults", "reach"),
    [
        ("20000 noprobe g2 +60000", "doubted"),
        ("20000 noprobe g2 +60000; 35000 sleep c1 +40000; 35000 sleep c2 +40000", "doubted"),
        ("20000 sleep c1 +60000; 20000 sleep c2 +60000", "answers"),
        ("20000 kill g2 +60000; 20000 sleep c1 +60000; 20000 sleep c2 +60000", "unchecked"),
    ],
)
def test_neither_failed_probes_nor_silent_clients_alone_move_an_address(faults, reach):
    watch = Watch(f"{SITES}; {faults}").at(60)
    assert (watch.address.reach, watch.events["address-left"]) == (reach, 0)
    assert "address-not-served" not in watch.conditions("g1")


def _rare_sender(until_s):
    """Return the entries for a client that sends for one second in twenty."""
    return "; ".join(("0 quirk c1 no-dpd", *(f"{at}000 idle c1 +19000" for at in range(1, until_s, 20))))


@pytest.mark.parametrize("at_s", [42, 47, 55])
def test_the_usual_pause_of_a_rare_sender_moves_nothing(at_s):
    watch = Watch(f"{PAIR}; {_rare_sender(110)}; {at_s}000 noprobe g2 +70000").at(110)
    assert (watch.address.reach, watch.events["address-left"]) == ("doubted", 0)


def test_the_address_of_a_rare_sender_moves_after_twice_its_pause():
    watch = Watch(f"{PAIR}; {_rare_sender(110)}; 42000 unroute g1 +70000")
    assert (watch.at(57).address.reach, watch.events["address-left"]) == ("silent", 0)
    assert watch.at(85).events["address-left"] == 1


def test_probes_that_fail_again_and_again_move_an_idle_address_once():
    faults = "; ".join(f"{at}000 unroute g1 g2 +18000" for at in (20, 42, 64))
    watch = Watch(f"{PAIR}; 10000 sleep c1 +80000; {faults}")
    assert watch.at(85).events["address-left"] == 1


def test_nothing_returns_to_a_drained_gateway_by_itself():
    watch = Watch(f"{SITES}; 0 quirk c1 no-dpd; 0 quirk c2 no-dpd; 0 unroute g2 +60000; 5000 drain g1 +60000")
    assert watch.at(20).address.reach == "silent"
    assert watch.at(55).address.holder == "g2"


def test_a_new_clients_route_beats_those_of_earlier_holders():
    watch = Watch(f"{SITES}; 0 drain g1 +2000; 5000 drain g2 +2000; 10000 drain g1 +2000; {LONG}")
    earlier = max(watch.at(9).cluster.hosts["g1"].kernel.route_generations().values())
    instance = watch.at(15).cluster.hosts["g2"]
    client = watch.cluster.connect("c3", 3, instance)
    watch.at(16)
    assert instance.kernel.route_generations()[client.behind] > earlier


def test_dummy_packets_are_no_evidence():
    watch = Watch(f"{PAIR}; 6000 firewall g1 +60000").at(5)
    watch.cluster.clients["c1"].next_header = 59
    assert not watch.at(40).events["client-not-served"]


@pytest.mark.parametrize(
    "before", ["", "; 1000 drain g1 +3000", "; 1000 crash g1 +3000", "; 1000 kill g1 +500"]
)
@pytest.mark.parametrize("direction", ["g1,g2 c1", "c1 g1,g2"])
def test_line_that_loses_an_ike_rekey_causes_no_repair(before, direction):
    lifetimes = "0 lifetimes c1 rekey_time=60 over_time=200 rand_time=0"
    schedule = (
        f"{PAIR}; 0 quirk c1 no-dpd; {lifetimes}{before}; 25000 oneway {direction} ike +75000; 130000 end"
    )
    outcome = play(schedule, 1)
    assert not outcome.problem
    assert not {"client-not-served", "client-ahead"} & outcome.cluster.trace.counts.keys()
