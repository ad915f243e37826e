"""A service address that moves between two data centres by routing, with replies that are routed too."""

import pytest

from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.service_addresses import ServiceAddresses
from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.takeover.retries import TakeoverRetries
from gossipsa.core.model.effects import Report
from gossipsa.daemon.features.history.entries import join
from gossipsa.daemon.features.history.ledger import Ledger
from gossipsa.daemon.features.history.recorder import Recorder
from sim.addresses.campaign import draw_sites_schedule
from sim.addresses.service_cluster import SERVICE_NETWORK
from sim.addresses.sites import SitesCluster
from sim.campaigns.standard import prepare_schedule
from sim.checkers.checker import Checker, Patience
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import Fault, Schedule, parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play
from sim.world.driver import Driver

SITES = "0 service sites"
SPLIT = "2000 divide g1,g2|g3,g4 +20000"


def phone(name):
    return f"0 quirk {name} nat; 0 quirk {name} android"


def site_lost(gateways, lasts_ms):
    return "; ".join(f"500 crash g{number} +{lasts_ms}" for number in range(1, gateways + 1))


def outages_s(text, seed=1):
    """Play a schedule that must end no session, and return each client's longest time without service."""
    longest, served_ns = {}, {}

    class Outages(Checker):
        def __init__(self, cluster):
            super().__init__(cluster, Patience())

        def sample(self):
            for name, client in self.cluster.clients.items():
                served_ns[name] = max(served_ns.get(name, 0), client.served_ns)
                if served_ns[name]:
                    longest[name] = max(longest.get(name, 0), (self.now_ns - served_ns[name]) / SECOND_NS)

    outcome = play(text, seed, make_watchers=(Outages,))
    assert not outcome.problem
    assert set(outcome.fates.values()) == {Fate.SERVED}
    return longest


def after(seconds, text):
    run = prepare_schedule(parse_schedule(text), 1)
    run.advance(int(seconds * SECOND_NS))
    assert run.violation is None
    return run.stage.cluster


def receives(cluster, name):
    return cluster.clock.now_ns - cluster.clients[name].received_ns < SECOND_NS


def test_clients_survive_a_site_with_more_gateways_than_copies():
    assert max(outages_s(f"g6 c2; {SITES}; {phone('c1')}; {site_lost(3, 6000)}").values()) < 3


@pytest.mark.parametrize("at_a_site", [2, 3])
def test_the_standby_with_the_copies_gets_the_address_although_its_turn_is_late(monkeypatch, at_a_site):
    """After a stall, a gateway overestimates the round trips that its turn is made of."""
    wait_ns = AddressPriority.wait_ns

    def late_ns(priority, known):
        return wait_ns(priority, known) + 2 * SECOND_NS * (len(priority._before_us(known)) == 1)

    monkeypatch.setattr(AddressPriority, "wait_ns", late_ns)
    assert outages_s(f"g{2 * at_a_site} c1; {SITES}; {phone('c1')}; {site_lost(at_a_site, 9000)}")["c1"] < 3


def test_the_standby_with_the_copies_gets_the_address_although_its_verdict_is_late(monkeypatch):
    failed = ServiceAddresses.gateway_failed

    def not_at_the_replica(addresses, name, *, now_ns):
        if addresses._me.gateway != "g4":
            failed(addresses, name, now_ns=now_ns)

    monkeypatch.setattr(ServiceAddresses, "gateway_failed", not_at_the_replica)
    cluster = after(5, f"g4 c1; {SITES}; {phone('c1')}; {site_lost(2, 9000)}")
    assert cluster.gateway_of(cluster.clients["c1"]).name == "g4"


@pytest.mark.parametrize("stall", ["0 stall g3 +1500", "500 stall g4 +1500"])
def test_a_witness_that_has_stalled_soon_probes_at_its_usual_pace(stall):
    assert outages_s(f"g4 c1; {SITES}; {phone('c1')}; {site_lost(2, 20000)}; {stall}")["c1"] < 5


@pytest.mark.parametrize("absence", ["500 stall g4 +5000", "0 charon g4 +20000"])
def test_a_holder_without_copies_gets_them_from_a_replica_at_once(absence):
    assert outages_s(f"g4 c1; {SITES}; {phone('c1')}; {site_lost(2, 20000)}; {absence}")["c1"] < 8


def test_another_zone_at_the_same_site_does_not_count_as_outside(monkeypatch):
    build = SitesCluster.__init__

    def with_zones(self, *arguments, **named):
        build(self, *arguments, **named)
        for name, host in self.hosts.items():
            zone = "second-provider" if name == "g2" else "first-provider"
            host.enrolment = self.authority.enrol(name, site=self.site_of(name), zone=zone)

    monkeypatch.setattr(SitesCluster, "__init__", with_zones)
    assert max(outages_s(f"g6 c1; {SITES}; {phone('c1')}; {site_lost(3, 6000)}").values()) < 3


def test_one_gateway_fails_over_within_its_site():
    cluster = after(3, f"g6 c1; {SITES}; {phone('c1')}; 500 crash g1 +9000")
    assert cluster.site_of(cluster.gateway_of(cluster.clients["c1"]).name) == cluster.site_of("g1")


def test_phone_that_sleeps_through_the_loss_of_a_site_has_traffic_when_it_wakes():
    text = f"g4 c2; {SITES}; {phone('c2')}; 0 sleep c2 rebind +31000; {site_lost(2, 35000)}"
    assert outages_s(text)["c2"] < 1


def test_sleeper_raises_no_alarm_and_does_not_hold_up_a_stop():
    cluster = after(40, f"g4 c2; {SITES}; {phone('c2')}; 0 sleep c2 +60000; {site_lost(2, 60000)}")
    holder = cluster.gateway_of(cluster.clients["c1"]).name
    statuses = {name: cluster.hosts[name].process.status() for name in ("g3", "g4")}
    assert {name: (each.asleep, each.unserved) for name, each in statuses.items()} == {
        name: (int(name == holder), 0) for name in statuses
    }
    assert not any(cluster.hosts[name].process.core.inspection.count_arriving() for name in statuses)
    assert not cluster.trace.counts["client-held"]


def test_history_counts_a_sleeper_as_unconfirmed_and_later_as_moved(monkeypatch):
    text = f"g2 c2; {SITES}; {phone('c2')}; 0 sleep c2 +60000; 500 crash g1 +30000"
    run = prepare_schedule(parse_schedule(text), 1)
    run.advance(0)
    cluster, accounts = run.stage.cluster, {}
    inspection = cluster.hosts["g2"].process.core.inspection

    def now_s():
        return cluster.clock.now_ns / SECOND_NS

    recorder = Recorder(
        inspection,
        now_s=now_s,
        unix_s=now_s,
        fails_back=False,
        stored=Ledger(),
        reported=lambda *_: 2,
        changed=list,
    )
    note = inspection.note

    def record(report, *, now_ns):
        note(report, now_ns=now_ns)
        if isinstance(report, Report) and report.event in recorder.handlers:
            recorder.handlers[report.event](report)

    monkeypatch.setattr(inspection, "note", record)
    cluster.clock.every(
        SECOND_NS, lambda: accounts.update({each.time: each for each in recorder.take_changes()})
    )
    for seconds, expected in ((28, (1, 0, 1)), (40, (2, 0, 0))):
        run.advance(seconds * SECOND_NS)
        assert [(each.moved, each.lost, each.unconfirmed) for each in join(accounts.values())] == [expected]


@pytest.mark.long
@pytest.mark.parametrize(("hours", "rekey_hours", "is_kept"), [(8, 5, True), (3, 1, False)])
def test_phone_sleeps_for_hours_after_a_failure(hours, rekey_hours, is_kept):
    """A plain gateway gives a sleeper up at its first unanswered rekey."""
    hours_ms = hours * 3_600_000
    # The text of a schedule is limited to one hour.
    faults = (
        *parse_schedule(f"g2 c1; {SITES}; {phone('c1')}; 0 quirk c1 host").faults,
        Fault(0, "sleep", ("c1", "rebind"), hours_ms),
        Fault(500, "crash", ("g1",), hours_ms + 9000),
    )
    run = prepare_schedule(Schedule(2, 1, faults), 1)
    cluster = run.stage.cluster
    cluster.rekey_times = dict.fromkeys(cluster.rekey_times, rekey_hours * 3_600)
    run.advance((hours_ms // 1000 + 2) * SECOND_NS)
    assert run.violation is None
    assert receives(cluster, "c1") == is_kept
    assert bool(cluster.trace.counts["client-given-up"]) != is_kept


def test_receivers_with_and_without_nat_do_not_wait_after_a_planned_move():
    clients = f"{phone('c1')}; 0 quirk c2 android; 0 receive c1 +15000; 0 receive c2 +15000"
    assert max(outages_s(f"g4 c2; {SITES}; {clients}; 1000 drain g1 +9000").values()) < 1


def test_release_that_arrives_while_an_unanswered_attempt_is_removed_counts_at_once(monkeypatch):
    hear_release, remove, delayed = Coordinator.hear_release, TakeoverRetries._remove, []

    def remove_and_hear(self, context, now_ns):
        remove(self, context, now_ns)
        hear_release(*delayed[0], now_ns=now_ns)

    monkeypatch.setattr(Coordinator, "hear_release", lambda *arguments, now_ns: delayed.append(arguments))
    monkeypatch.setattr(TakeoverRetries, "_remove", remove_and_hear)
    text = f"g2 c1; {SITES}; 0 arm off; {phone('c1')}; 0 sleep c1 +40000; 500 crash g1 +5000"
    assert after(26, text).trace.counts["client-presumed"] == 1


def test_each_site_keeps_its_clients_in_a_partition():
    assert max(outages_s(f"g4 c4; {SITES}; 0 quirk c1 nat; {phone('c3')}; {SPLIT}").values()) < 3


def test_cut_wan_moves_nobody_and_raises_no_alarm_while_the_address_answers(monkeypatch):
    probe = Driver.probe_ike
    monkeypatch.setattr(
        Driver, "probe_ike", lambda self, it: it.address in SERVICE_NETWORK and probe(self, it)
    )
    ways = (f"{way} {traffic}" for way in ("g1,g2 g3,g4", "g3,g4 g1,g2") for traffic in ("mesh", "stream"))
    cuts = "; ".join(f"500 oneway {each} +45000" for each in ways)
    for seconds in (5, 40):
        cluster = after(seconds, f"g4 c2; {SITES}; {phone('c1')}; {cuts}")
        assert cluster.holders_of(cluster.address) == ["g1"]
        assert receives(cluster, "c1")
        assert not cluster.trace.counts["client-held"]
        counts = (
            each.process.core.inspection.count_asleep(also_unreachable=True)
            for each in cluster.hosts.values()
        )
        assert max(each["g1"] for each in counts) == 2, "the failover history would count them as lost"
        for far in (cluster.hosts[name].process for name in ("g3", "g4")):
            assert (far.status().unserved, far.status().asleep, far.core.inspection.count_arriving()) == (
                0,
                0,
                0,
            )


@pytest.mark.parametrize("seed", [1, 2])
def test_drain_in_a_partition_leaves_the_other_sites_clients_alone(seed):
    schedule = f"g4 c4; {SITES}; {phone('c3')}; {SPLIT}; 8000 drain g1 +6000"
    assert max(outages_s(schedule, seed).values()) < 3


def test_treating_a_routed_address_as_one_on_a_lan_breaks_the_clients_that_stayed(monkeypatch):
    monkeypatch.setattr("sim.campaigns.standard.forwards_early", lambda _: True)
    outcome = play(f"g4 c4; {SITES}; 0 quirk c1 nat; {phone('c3')}; {SPLIT}", 1)
    assert outcome.violation.checker == "RepliesArrive"


@pytest.mark.parametrize("seed", [1, 2])
def test_healing_keeps_clients_that_rekeyed_in_the_partition(seed):
    rekeys = "6000 rekey c1 ike; 6000 rekey c3 ike"
    text = f"g4 c3; {SITES}; 0 quirk c1 nat; {phone('c3')}; {SPLIT}; {rekeys}"
    assert max(outages_s(text, seed).values()) < 3


@pytest.mark.parametrize("fault", ["drain", "crash"])
def test_slow_routers_add_only_their_own_delay(fault):
    text = f"g4 c1; {SITES}; {phone('c1')}; 0 converge 12000; 2000 {fault} g1 +20000"
    assert outages_s(text)["c1"] < 12 + 2


@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.long) for each in range(1, 20))])
def test_drawn_faults_of_two_sites_break_no_promise(seed):
    assert play(str(draw_sites_schedule(seed)), seed).violation is None


def test_planned_move_waits_for_a_rekey_whose_response_was_lost():
    faults = "1361 lose from c1 3; 2649 idle c1 +22742; 2701 crash g1 +14560; 23792 drain g2 +9000"
    assert not play(f"g2 c1; {SITES}; 0 quirk c1 android; {faults}", 8).problem


@pytest.mark.parametrize(("fault", "lost"), [("", 0), ("; 500 crash g3 +9000; 500 crash g4 +9000", 2)])
def test_rehearsal_counts_the_clients_without_a_copy_outside_the_site(fault, lost):
    cluster = after(5, f"g4 c2; {SITES}; {phone('c1')}{fault}")
    *_, rehearsal = cluster.hosts["g1"].process.core.inspection.rehearse("g1")
    assert (rehearsal.site, rehearsal.carried, rehearsal.lost_with_site) == ("a", {"g2": 2}, lost)


def test_a_reclaimed_phone_is_not_rekeyed_while_it_repeats_the_liveness_check_of_its_waking():
    faults = "0 converge 12000; 500 pause g1 +7000; 2000 sleep c1 +16000"
    assert not play(f"g2 c1; {SITES}; {phone('c1')}; {faults}", 1).problem
