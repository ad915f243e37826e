"""The judge excuses a client only on evidence that a known cause has struck that client."""

from pathlib import Path

import pytest

from gossipsa.core.failover.message_ids import message_id_sync
from gossipsa.core.failover.ownership.custody import Custody
from gossipsa.core.failover.recovery.recovery_source import RecoverySource
from gossipsa.core.failover.repair.repairs import Repairs
from gossipsa.core.failover.repair.unserved_clients import UnservedClients
from gossipsa.core.failover.state import rekeying
from gossipsa.core.replication.recovery_requester import RecoveryRequester
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.tickets.issuing import TicketOffice
from sim.campaigns.rates import BASELINE, compare
from sim.campaigns.results import CampaignSummary, Source
from sim.engine.observations import SentUnsealed
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.causes import Cause
from sim.judge.play import judge
from sim.judge.repairs import repairs_in

ALL_CRASH = "0 crash g1 +500; 0 crash g2 +500"
ANDROID = "0 quirk c1 android"
ANDROID_REKEYS = f"{ANDROID}; 500 rekey c1 ike"
LOST_CHILD = "g2 c1; 0 quirk c1 host; 500 corrupt c1 child; 1500 kill g1 +2000"
MOVED_BY_TICKET = "g3 c3; 0 tickets 0; 500 suspend g1 +2000"
REBOOTED = "g2 c1; 0 quirk c1 host; 0 sleep c1 +19000; 500 crash g1 +1200"
RESTARTED = (
    "g2 c1; 0 service lan; 0 quirk c1 no-dpd; 0 sleep c1 +12000; 500 kill g1 wipe +1000; 8000 crash g1 +3000"
)
SITES = "0 service sites; 0 converge 3000"
CROSSING = (
    "g4 c4; 0 service sites; 0 quirk c2 nat; 0 quirk c2 android; 2546 divide g1,g2|g3,g4 +19460; "
    "4403 sleep c2 +15117"
)
EXAMPLES = (
    (Cause.IN_FLIGHT, 1, "g2 c1; 0 quirk c1 android; 490 roam c1; 500 crash g1 +20000"),
    (Cause.IN_FLIGHT, 1, "g2 c1; 0 cutoff g1 stream +900; 300 rekey c1 ike; 600 crash g1 +500"),
    (Cause.NO_COPY, 1, f"g2 c1; {ALL_CRASH}"),
    (Cause.NO_COPY, 1, f"{REBOOTED}; 2000 crash g2 +6000"),
    (Cause.NO_COPY, 1799900030, "g2 c5; 0 tickets 0; 0 defer 100; 5423 crash g1 +1247; 6757 crash g2 +6582"),
    (
        Cause.NO_COPY,
        1800000201,
        "g3 c1; 0 service route; 0 drain g2 +7800; 5000 sleep c1 +20000; 6100 crash g1 +2200; "
        "7700 crash g3 +1700",
    ),
    (Cause.NO_COPY, 1, "g2 c1; 0 tickets 0; 0 crash g1 +500; 0 kill g2 +500"),
    (
        Cause.NO_COPY,
        1,
        "g2 c1; 0 quirk c1 windows; 0 kill g1 wipe +1000; 0 kill g2 +1000; 4000 crash g1 +1000",
    ),
    (
        Cause.NO_COPY,
        1799300005,
        "g2 c2; 0 service route; 589 sleep c2 +19356; 7888 divide g1,c2|g2,c1 +6131; 8182 leave g2 +2092; "
        "15650 crash g2 +2000; 0 nostore",
    ),
    (Cause.FOREIGN_RESPONSE, 2, "g2 c1; 0 service lan; 0 divide g1|g2 +4000; 148 waver g1 40 +3500"),
    (
        Cause.REPEATED_REKEY,
        1798997734,
        f"g4 c4; {SITES}; 0 quirk c1 nat; 0 quirk c1 windows; 0 quirk c2 nat; 0 quirk c3 nat; "
        "0 quirk c3 android; 2247 divide g1,g2|g3,g4 +10017; 17418 divide g1,g2|g3,g4 +16040",
    ),
    (Cause.CROSSED_REKEY, 1799130055, f"{CROSSING}; 8018 lose from c2 1"),
    (Cause.FORMER_TICKET, 6, f"{MOVED_BY_TICKET}; 1000 sleep c1 +8000; 3000 crash g2 +1000"),
    (Cause.TIMEOUT, 1, f"g2 c1; {ANDROID_REKEYS}; 0 oneway c1 g1 ike +5000; 5000 oneway g1 c1 ike +4000"),
    (Cause.TIMEOUT, 1, f"g4 c1; 0 service sites; 2892 unroute g1 +23000; 4000 rekey c1 ike; {ANDROID}"),
    (Cause.TIMEOUT, 1, f"g2 c1; 0 service sites; {ANDROID}; 0 sleep c1 +2890; 2892 unroute g1 +23000"),
    (
        Cause.IN_FLIGHT,
        1800000180,
        "g2 c2; 0 tickets 0; 0 cutoff g2 all +7618; 0 defer off; 466 crash g1 +6053; 1453 roam c2",
    ),
    (
        Cause.SECOND_MOVE,
        1800000004,
        "g3 c5; 0 steps 500 +11246; 0 defer 1000; 0 timers short; 2269 interrupt any activate 1 kill +3195; "
        "2601 suspend g1 +1990",
    ),
    (Cause.CORRUPTION, 1, LOST_CHILD),
    (Cause.CORRUPTION, 1, "g2 c1; 500 corrupt c1 id; 550 kill g1 +2800"),
    (
        Cause.SHARED_IDS,
        1799900228,
        "g5 c4; 0 roam c4; 0 steps 500 +8968; 0 defer 1000; 0 quirk c2 busy-roaming; 3128 return 2500; "
        "3430 divide g4,g1,g2,c1|g3,g5,c2,c3,c4 +2771; 4615 rekey c1 esp; "
        "4895 interrupt any activate 1 crash +395; 5709 unplug g4 +7295",
    ),
    (Cause.PARTITIONED, 1, "g2 c2; 0 service sites; 1000 divide g1|g2 +14000; 1300 rekey c2 ike"),
    (Cause.PARTITIONED, 1, f"g2 c2; {SITES}; 1000 divide g1|g2 +14000; 3000 rekey c2 ike"),
    (
        Cause.OVERTAKEN,
        38,
        "g2 c1; 0 service sites; 0 converge 12000; 2391 crash g1 +2000; 15730 divide g1|g2 +7800",
    ),
    (
        Cause.SECOND_MOVE,
        1799118101,
        "g4 c5; 0 tickets 1; 0 steps 50 +8344; 0 defer 4000; 0 timers short; 6759 drain g2 +3379; "
        "4089 interrupt any import 8 stall +3419; 4641 interrupt any activate 1 crash +3669",
    ),
)


def verdict(text, seed=1, **planted):
    """Return the checker that fails the run, and the causes."""
    outcome, causes = judge(parse_schedule(text), seed, **planted)
    return outcome.violation and outcome.violation.checker, causes


@pytest.mark.parametrize(("cause", "seed", "text"), EXAMPLES, ids=[each[0].name for each in EXAMPLES])
def test_known_cause_is_recognised(cause, seed, text):
    checker, causes = verdict(text, seed)
    assert (checker, set(causes.values())) == (None, {cause})


@pytest.mark.parametrize("cause", [each for each in Cause if each is not Cause.UNKNOWN])
def test_known_cause_has_a_description_and_an_example(cause):
    assert f"| {cause}. |" in (Path(__file__).parents[2] / "docs/internals/known-races.md").read_text()
    assert cause in {each[0] for each in EXAMPLES}


@pytest.mark.parametrize(
    "no_second_fault",
    [
        "0 idle c2 +500; 0 steps 50 +9000",
        "0 lose to c2 1; 0 corrupt c2 window",
        "0 lose to c1 9; 0 interrupt any restore 1 kill +100",
        "17000 kill g2 +100",
        "0 drift g2 100; 0 replay c1; 0 weather double=5 +9000",
        "600 stall g2 +50; 700 jump g2 150; 0 slow g2 2 +9000",
        "0 refuse g1 add ENOMEM 1",
    ],
)
def test_second_fault_must_have_struck_that_client_in_time(no_second_fault):
    text = f"g2 c2; {ANDROID_REKEYS}; 0 oneway c1 g1 ike +9000; {no_second_fault}"
    assert verdict(text) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_fault_that_the_client_has_got_over_is_no_second_fault():
    text = f"g2 c1; {ANDROID}; 0 kill g2 +100; 6000 oneway c1 g1 ike +9000; 6500 rekey c1 ike"
    assert verdict(text) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_restarted_owner_uses_its_returned_records():
    assert verdict(RESTARTED) == (None, {})


def test_restarted_owner_that_discards_its_returned_records_has_no_excuse(monkeypatch):
    finish = RecoveryRequester.finish
    monkeypatch.setattr(RecoveryRequester, "finish", lambda self: finish(self)[:0])
    assert verdict(RESTARTED) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_owner_that_stores_no_records_has_no_excuse(monkeypatch):
    text = "g2 c1; 0 quirk c1 windows; 0 kill g1 +1000; 0 kill g2 +1000; 4000 crash g1 +1000"
    monkeypatch.setattr(Replicator, "take_unsaved", lambda _: ())
    assert verdict(text) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_record_that_a_rebooted_owner_has_released_must_be_entrusted_to_it_soon(monkeypatch):
    text = f"{REBOOTED}; 5500 crash g2 +6000"
    assert verdict(text) == (None, {})
    monkeypatch.setattr(Custody, "review", lambda *_, **__: None)
    assert verdict(text, kinds_of_checker=()) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_standby_that_drops_its_copy_has_no_excuse(monkeypatch):
    monkeypatch.setattr(RecordStore, "put", lambda *_: None)
    text = "g2 c1; 0 drift g2 100; 500 crash g1 +500"
    assert verdict(text, kinds_of_checker=()) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_rekey_that_ignores_a_request_which_has_arrived_has_no_excuse(monkeypatch):
    monkeypatch.setattr(rekeying, "_pause_ns", lambda _, wanted_ns: wanted_ns)
    text = "g2 c1; 0 drift g2 100; 0 quirk c1 android; 500 crash g1 +9000; 5800 lose to c1 1; 5800 roam c1"
    assert verdict(text)[0] == "NoDismissal"


def test_new_owner_that_issues_no_ticket_has_no_excuse(monkeypatch):
    hear = TicketOffice.hear

    def hear_unless_at_g2(office, *arguments, **named):
        if office._me.gateway != "g2":
            hear(office, *arguments, **named)

    monkeypatch.setattr(TicketOffice, "hear", hear_unless_at_g2)
    text = f"{MOVED_BY_TICKET}; 6000 crash g2 +1000"
    assert verdict(text, kinds_of_checker=())[1]["c1"] is Cause.UNKNOWN


def test_copy_that_a_reachable_replica_does_not_return_is_no_excuse(monkeypatch):
    monkeypatch.setattr(RecoverySource, "_copies_for", lambda *_: ())
    text = "g2 c2; 0 service route; 589 sleep c2 +13356; 7888 divide g1,c2|g2,c1 +4131; 8182 leave g2 +5092"
    assert verdict(f"{text}; 0 nostore", 1799300005) == ("SessionsSurvive", {"c2": Cause.UNKNOWN})


def test_corruption_without_an_alarm_is_no_excuse(monkeypatch):
    monkeypatch.setattr(UnservedClients, "observed", lambda *_, **__: None)
    assert verdict(LOST_CHILD) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_repair_that_nothing_hinders_must_succeed(monkeypatch):
    monkeypatch.setattr(Repairs, "start", lambda *_, **__: "")
    text = "g2 c1; 0 quirk c1 host; 500 corrupt c1 child; 1500 kill g2 +2000"
    assert verdict(text) == ("SessionsSurvive", {"c1": Cause.UNKNOWN})


def test_no_cause_excuses_clear_text():
    class Leak:
        observes = ()

        def __init__(self, cluster):
            cluster.clock.after(
                8 * SECOND_NS, lambda: cluster.observe(SentUnsealed(gateway="g1", client="c1"))
            )

        def sample(self):
            pass

    assert verdict(f"g2 c1; {ALL_CRASH}", make_watchers=(Leak,))[0] == "NothingLeavesUnsealed"


@pytest.mark.parametrize(("count", "mark"), [(0, ""), (6, ""), (14, ", RISEN")])
def test_count_is_marked_if_it_has_risen_beyond_chance(count, mark, tmp_path):
    baseline = tmp_path / "baseline.jsonl"
    for earlier in (1, 2):
        CampaignSummary(
            source=Source("", ""),
            kind="sites",
            first_seed=0,
            seeds=150,
            violations={},
            clients=0,
            excused=0,
            causes={"NO_COPY": earlier},
        ).append_to(baseline)
    assert list(compare("sites", 300, {Cause.NO_COPY: count}, baseline)) == [
        f"  {Cause.NO_COPY}: {count} of 300 runs (baseline: 3 of 300{mark})"
    ]


@pytest.mark.parametrize("kind", ["standard", "service addresses", "sites", "tickets", "tracking"])
def test_each_campaign_has_a_baseline(kind):
    [line] = (
        each for each in compare(f"{kind}, faults: 3", 9, {Cause.TIMEOUT: 9}, BASELINE) if "9 of 9" in each
    )
    assert line.endswith("RISEN)")


def test_a_request_that_the_former_owner_has_ignored_excuses_no_crossed_rekey(monkeypatch):
    monkeypatch.setattr(message_id_sync, "_repeats_inherited_check", lambda *_: False)
    text = (
        "g2 c1; 0 service lan; 0 defer 20000; 0 quirk c1 android; 100 sleep c1 +2000; 500 drain g1 +9000; "
        "2000 lose to c1 1; 2200 leave g2 +500; 9600 drain g2 +4000"
    )
    outcome, causes = judge(parse_schedule(text), 1)
    assert outcome.violation
    assert Cause.CROSSED_REKEY not in causes.values()


def test_deletion_while_the_fates_are_found_is_explained_too():
    text = (
        "g4 c4; 0 service sites; 0 converge 12000; 0 quirk c2 nat; 0 quirk c2 android; 0 quirk c3 nat; "
        "533 idle c4 +4140; 1617 lose to c3 1; 2840 divide g1,g2|g3,g4 +11228; 3206 sleep c3 +15728; "
        "3376 sleep c2 +9390; 3939 idle c1 +23595; 6206 lose to c4 5; 14120 disconnect c3 g1"
    )
    assert verdict(text, 6) == (None, {"c2": Cause.REPEATED_REKEY})


def test_keys_from_before_a_partition_must_be_on_both_sides(monkeypatch):
    put = RecordStore.put

    def put_unless_rekeyed(store, copy, *arguments, **named):
        is_rekeyed = len(copy.record.state.ike_sas) > 1
        return None if is_rekeyed else put(store, copy, *arguments, **named)

    monkeypatch.setattr(RecordStore, "put", put_unless_rekeyed)
    checker, causes = verdict("g2 c2; 0 service sites; 0 rekey c2 ike; 3000 divide g1|g2 +14000")
    assert checker
    assert Cause.PARTITIONED not in causes.values()


def test_windows_client_that_is_reclaimed_with_outdated_keys_is_reported():
    quirks = "; ".join(f"0 quirk {name} no-path-test" for name in ("c1", "c3", "c2", "c5"))
    text = (
        f"g2 c5; 0 tickets 0; 0 defer off; {quirks}; 0 quirk c2 windows; 5947 roam c4; "
        "8881 suspend g2 +2853; 9823 return 2500; 10829 leave g1 wipe +4342"
    )
    outcome, causes = judge(parse_schedule(text), 1799700255)
    assert (outcome.violation, causes) == (None, {"c2": Cause.NO_COPY})
    assert len(list(repairs_in(outcome.cluster.trace))) == 1


def test_session_that_a_known_cause_has_deleted_needs_no_record():
    text = (
        "g6 c4; 0 service sites; 0 quirk c2 nat; 0 quirk c2 windows; 0 quirk c3 nat; 0 quirk c4 nat; "
        "0 quirk c4 android; 771 sleep c3 +14919; 2477 divide g1,g2,g3|g4,g5,g6 +39913; "
        "2539 terminate c2 force; 3240 sleep c1 +22984; 3253 rekey c4 esp; 3720 lose from c4 2"
    )
    assert verdict(text, 1799700281) == (None, {"c4": Cause.REPEATED_REKEY})
