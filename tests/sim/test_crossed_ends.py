"""An end that crosses a move or a repair holds, and no other deletion is taken for one."""

from dataclasses import replace

import pytest

from sim.campaigns.standard import draw_faults, draw_schedule, prepare_schedule
from sim.engine.virtual_clock import SECOND_NS as S
from sim.faults.ends import END_KINDS, with_end
from sim.faults.schedule import parse_schedule
from sim.install.step_faults import Interruption
from sim.judge.fates import Fate
from sim.judge.play import judge
from sim.judge.reach import Reach
from sim.scenarios.scenario import with_fates

CLIENT = "g2 c1; 0 quirk c1 host; 0 quirk c1 no-dpd"
LAN, ROUTE, TICKETS = (f"{CLIENT}; 0 {each}" for each in ("service lan", "service route", "tickets 0"))
ASLEEP = "0 sleep c1 +6000"


def begin(text, *, until_s):
    """Prepare a run that ends soon after that time, unless its client has yet to recover."""
    run = prepare_schedule(parse_schedule(text), 2)
    run.scenario = replace(run.scenario, healed_s=until_s, rest_s=1)
    return run


def fate_of(run):
    outcome = with_fates(run.finish())
    assert outcome.violation is None
    return outcome.fates["c1"]


@pytest.mark.parametrize("how", ["gently", "force"])
@pytest.mark.parametrize("mesh", [LAN, f"{ROUTE}; {ASLEEP}"], ids=["lan", "route"])
def test_termination_on_the_former_owner_of_an_address_holds(mesh, how):
    text = f"{mesh}; 500 drain g1 +4000; 0 before remove 1 terminate c1 {how} everywhere"
    assert fate_of(begin(text, until_s=5)) is Fate.TERMINATED


def test_forced_termination_during_a_switchover_by_redirect_holds():
    text = "g2 c1; 500 drain g1 +2000; 589 terminate c1 force everywhere"
    assert judge(parse_schedule(text), 237)[0].fates == {"c1": Fate.TERMINATED}


@pytest.mark.parametrize("how", ["gently", "force"])
def test_planned_move_counts_although_a_gateway_has_long_been_missing(how):
    end = f"12000 before remove 1 terminate c1 {how} everywhere"
    text = f"{LAN.replace('g2', 'g3')}; 0 crash g3 +17000; 12000 drain g1 +4000; {end}"
    assert fate_of(begin(text, until_s=17)) is Fate.TERMINATED


@pytest.mark.parametrize("how", ["gently", "force"])
@pytest.mark.parametrize("kind", ["encapsulation", "child"])
def test_termination_that_meets_a_reinstallation_holds(kind, how):
    end = f"4000 lose to c1 1; 4000 before remove 1 terminate c1 {how}"
    assert fate_of(begin(f"{LAN}; 500 corrupt c1 {kind}; {end}; 9000 ask c1", until_s=10)) is Fate.TERMINATED


@pytest.mark.parametrize("how", ["gently", "force"])
@pytest.mark.parametrize("mesh", [LAN, CLIENT], ids=["lan", "redirect"])
def test_termination_on_a_gateway_that_has_just_been_cut_off_holds(mesh, how):
    text = f"{mesh}; 500 unplug g1 +4000; 900 terminate c1 {how} everywhere"
    assert fate_of(begin(text, until_s=6)) is Fate.TERMINATED


@pytest.mark.parametrize("how", ["gently", "force"])
def test_termination_holds_on_a_gateway_that_is_cut_off_while_another_has_long_been_missing(how):
    text = f"g3 c1; 0 crash g3 +20000; 13000 unplug g1 +4000; 13400 terminate c1 {how} everywhere"
    assert fate_of(begin(text, until_s=20)) is Fate.TERMINATED


@pytest.mark.parametrize("how", ["gently", "force"])
def test_termination_holds_if_the_other_site_takes_the_client_as_a_long_partition_ends(how):
    end = f"18456 before remove 2 terminate c1 {how} everywhere"
    text = f"g2 c1; 0 service sites; 0 quirk c1 nat; 500 divide g1|g2 +17956; {end}"
    assert judge(parse_schedule(text), 1)[0].fates == {"c1": Fate.TERMINATED}


@pytest.mark.parametrize("how", ["gently", "force"])
def test_termination_of_a_sleeper_holds_as_a_long_partition_ends(how):
    faults = f"0 sleep c1 +21925; 500 divide g1|g2 +22000; 21725 terminate c1 {how}"
    assert judge(parse_schedule(f"g2 c1; 0 service sites; {faults}"), 31)[0].fates == {"c1": Fate.TERMINATED}


def delete_while_down(how, *, at_s, then, mesh, is_asleep=False):
    """gossipsa is down on the owner, which is then cut off, so that the standby takes over."""
    sleep = "; 0 sleep c1 +20000" * is_asleep
    run = begin(f"{mesh}{sleep}; 200 kill g1 +16000; 500 unplug g1 +15000", until_s=26)
    run.advance(int(at_s * S))
    host = run.stage.cluster.hosts["g1"]
    [known] = daemon = host.ike_daemon
    if how == "terminate":
        daemon.terminate(known)
    elif how == "timeout":
        daemon.session_gave_up(known.session)
    if then == "crash":
        host.kill_ike_daemon()
    elif then:
        host.shut_down_ike_daemon(is_announced=then == "stop")
    if then:
        host.start_ike_daemon()
    return run


@pytest.mark.parametrize("then", ["", "crash", "stop"])
@pytest.mark.parametrize("mesh", [CLIENT, LAN], ids=["redirect", "lan"])
def test_deletion_while_gossipsa_is_down_counts_if_it_precedes_the_takeover(mesh, then):
    run = delete_while_down("terminate", at_s=0.52, then=then, mesh=mesh)
    run.stage.cluster.clients["c1"].is_terminated = True
    assert fate_of(run) is Fate.TERMINATED


@pytest.mark.parametrize(
    ("mesh", "is_asleep"), [(LAN, False), (LAN, True), (ROUTE, False)], ids=["lan", "lan-asleep", "route"]
)
@pytest.mark.parametrize(
    ("how", "at_s", "then"),
    [
        ("", 0.52, "stop"),
        ("", 0.52, "signal"),
        ("", 6, "stop"),
        ("timeout", 6, ""),
        ("timeout", 14, "crash"),
        ("terminate", 14, ""),
    ],
)
def test_no_shutdown_or_late_deletion_in_the_backlog_ends_a_moved_session(how, at_s, then, mesh, is_asleep):
    assert (
        fate_of(delete_while_down(how, at_s=at_s, then=then, mesh=mesh, is_asleep=is_asleep)) is Fate.SERVED
    )


@pytest.mark.parametrize("then", ["stop", "signal"])
def test_shutdown_in_the_backlog_leaves_a_sleeper_to_the_standby_that_waits_for_it(then):
    assert fate_of(delete_while_down("", at_s=6, then=then, mesh=ROUTE, is_asleep=True)) is Fate.SERVED


def test_session_that_was_terminated_before_charon_died_ends_when_gossipsa_is_back():
    faults = (
        "500 leave g2 +5482; 800 sleep c2 +7844; 1200 terminate c2 force everywhere; 2400 charon g2 +3920"
    )
    outcome, _ = judge(parse_schedule(f"g2 c2; 0 service lan; {faults}"), 1800100059)
    assert outcome.violation is None
    assert outcome.fates == {"c1": Fate.SERVED, "c2": Fate.TERMINATED}


def restarted_alone(*faults, store):
    """The owner's gossipsa restarts while it reaches no replica. The other clients must not notice."""
    cuts = ("1000 cutoff g1 mesh +11000", "1000 cutoff g1 stream +11000", "2000 kill g1 +1000")
    ordered = sorted((*cuts, *faults), key=lambda fault: int(fault.split()[0]))
    return "; ".join(("g2 c3; 0 service lan" + "; 0 nostore" * (not store), *ordered))


ADDRESS_MOVES = "8500 cutoff g1 all +5000"


@pytest.mark.parametrize(
    "faults",
    [
        ("3300 terminate c1 gently everywhere", ADDRESS_MOVES),
        ("3300 quit c1", ADDRESS_MOVES),
        ("1200 rekey c1 ike", "7000 terminate c1 force everywhere"),
        ("2500 rekey c1 ike", "7000 quit c1"),
        ("100 rekey c1 ike", "7000 terminate c1 gently everywhere", ADDRESS_MOVES),
    ],
    ids=["unlisted", "unlisted-quit", "rekey-not-replicated", "rekey-while-down", "moved-and-back"],
)
@pytest.mark.parametrize("store", [False, True], ids=["nostore", "store"])
def test_session_that_ends_before_its_record_returns_stays_ended(faults, store):
    outcome, _ = judge(parse_schedule(restarted_alone(*faults, store=store)), 1)
    assert outcome.violation is None
    assert outcome.fates == {"c1": Fate.TERMINATED, "c2": Fate.SERVED, "c3": Fate.SERVED}


@pytest.mark.parametrize("end", ["quit c1", "terminate c1 force"])
def test_end_at_the_new_owner_reaches_a_former_owner_that_knows_another_client_id(end):
    faults = "100 rekey c1 ike; 1000 unplug g1 +13077; 2000 kill g1 +1000"
    text = f"g2 c3; 0 nostore; 0 defer 2000; {faults}; 3512 {end}"
    outcome, _ = judge(parse_schedule(text), 107)
    assert outcome.violation is None
    assert outcome.fates["c1"] is Fate.TERMINATED


def test_forced_termination_behind_an_overdue_request_holds():
    run = begin(f"{CLIENT}; 500 unplug g1 +4000; 600 ask c1", until_s=9)
    run.advance(3 * S)
    daemon = run.stage.cluster.hosts["g1"].ike_daemon
    daemon.terminate(*daemon)
    run.stage.cluster.clients["c1"].is_terminated = True
    assert fate_of(run) is Fate.TERMINATED


@pytest.mark.parametrize(("size", "at_ms", "seed"), [("g2", 975, 276), ("g3", 1023, 34)])
def test_client_that_confirms_a_standby_while_its_delete_is_answered_is_gone(size, at_ms, seed):
    text = f"{size} c1; 500 cutoff g1 all +2000; {at_ms} quit c1"
    assert judge(parse_schedule(text), seed)[0].fates == {"c1": Fate.TERMINATED}


def test_former_owner_without_replicas_learns_of_the_end_after_a_long_partition():
    run = begin(f"{TICKETS}; 500 unplug g1 +15000; 14000 quit c1", until_s=16)
    assert fate_of(run) is Fate.TERMINATED


@pytest.mark.parametrize("is_hung", [False, True], ids=["exits", "hangs"])
def test_shutdown_of_the_former_owners_ike_daemon_ends_no_moved_session(is_hung):
    run = begin(f"{LAN}; 500 drain g1 +9000", until_s=10)
    faults, clock = run.stage.faults, run.stage.cluster.clock

    def shut_down(name):
        daemon = run.stage.cluster.hosts[name].ike_daemon
        daemon.shut_down()
        if is_hung:
            faults.stall_ike_daemon(name, 7 * S)
        clock.after(6 * S if is_hung else 3 * S // 2, lambda: faults.kill_ike_daemon(name))

    faults.interrupt(["g1"], Interruption(procedure="remove", step=1, strike=shut_down))
    assert fate_of(run) is Fate.SERVED
    assert run.stage.cluster.trace.counts["ike-daemon-stopped"]


@pytest.mark.parametrize(("how", "at_s"), [("dismiss", 13), ("terminate", 13), ("session_gave_up", 3)])
def test_stale_ike_sa_is_cleared_away_without_harm(how, at_s):
    run = begin(f"{LAN}; 500 unplug g1 +{at_s + 4}000", until_s=at_s + 8)
    run.advance(at_s * S)
    daemon = run.stage.cluster.hosts["g1"].ike_daemon
    [known] = daemon
    if how == "dismiss":
        known.session.dismiss()
    else:
        getattr(daemon, how)(known if how == "terminate" else known.session)
    assert fate_of(run) is Fate.SERVED


@pytest.mark.parametrize(
    ("faults", "is_limit"),
    [
        ("490 terminate c1 gently; 500 crash g1 +2000", True),
        ("0 kill g1 +4000; 100 terminate c1 gently; 2000 crash g1 +2000", False),
    ],
)
def test_revived_session_fails_its_run_even_where_the_grid_knows_a_limit(faults, is_limit):
    reach = Reach()
    with reach.tapped():
        outcome, _ = judge(parse_schedule(f"{LAN}; {ASLEEP}; {faults}"), 2)
    assert "c1: revived" in str(outcome.violation)
    assert reach.is_end_unnoticed(outcome.cluster.clients["c1"]) == is_limit


def test_campaign_draws_each_way_and_leaves_the_other_entries_alone():
    ways = set()
    for seed in range(200):
        drawn, faults = draw_schedule(seed), draw_faults(seed)
        assert tuple(each for each in drawn.faults if each.kind not in END_KINDS) == faults.faults
        assert with_end(drawn, seed) == drawn
        assert drawn.healed_ms == faults.healed_ms
        ways.update(word for each in drawn.faults if each.kind in END_KINDS for word in str(each).split())
    assert ways >= {*END_KINDS, "gently", "force", "everywhere"}


@pytest.mark.parametrize("restart", ["leave g3 +60", "kill g3 +600"])
def test_termination_in_a_partition_holds_although_gossipsa_restarts_at_once(restart):
    text = f"g3 c3; 6202 divide g2,c3,c2,c1|g1,g3 +3600; 6349 terminate c3 force everywhere; 6959 {restart}"
    assert judge(parse_schedule(text), 1799456523)[0].fates["c3"] is Fate.TERMINATED
