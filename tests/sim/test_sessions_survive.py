"""Small schedules in which a fault meets a kind of client or its action, and the session must survive."""

import pytest

from sim.campaigns.standard import prepare_schedule, run_schedule
from sim.engine.trace import Trace
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.scenarios.scenario import with_fates

pytestmark = pytest.mark.usefixtures("standby")


def served(schedule: str, seed: int = 1) -> Trace:
    outcome = with_fates(run_schedule(parse_schedule(schedule), seed))
    assert outcome.violation is None
    assert set(outcome.fates.values()) == {Fate.SERVED}
    return outcome.cluster.trace


@pytest.mark.parametrize(("method", "seed"), [("", 849), ("0 service lan", 505), ("0 tickets 0", 910)])
def test_client_gets_a_new_child_sa_after_a_stalled_owner_answered_its_rekey(method: str, seed: int) -> None:
    trace = served(f"g2 c1; {method}; 500 pause g1 +1000; 700 rekey c1 esp", seed)
    assert any("rekeyed a CHILD_SA with its former owner" in note.text for note in trace.notes)


def test_child_sa_that_the_client_closes_after_the_new_owners_rekey_stays_closed() -> None:
    run = prepare_schedule(parse_schedule("g2 c1; 0 crash g1 +19000"), 1)
    run.advance(15 * SECOND_NS)
    assert run.stage.cluster.trace.counts["client-rekeyed"]
    session = run.stage.cluster.clients["c1"].session
    session.delete_child(session.state.children[0].outbound_spi)
    run.advance(18 * SECOND_NS)
    assert run.violation is None
    assert not session.state.children


@pytest.mark.installs_singly
def test_takeover_of_a_client_that_has_responded_is_finished_when_the_owner_returns() -> None:
    trace = served("g5 c5; 0 pause g4 +781; 0 quirk c4 no-cookie", 5023)
    assert trace.counts["moved"] == 1


def test_restarted_new_owner_keeps_a_client_of_which_it_has_the_former_owners_copy() -> None:
    trace = served("g2 c1; 0 suspend g1 +2500; 2200 kill g2 +1500; 2600 roam c1")
    assert trace.counts["moved"] == 1


def test_client_with_a_ticket_that_refuses_the_rekey_soon_creates_a_child_sa() -> None:
    served("g3 c2; 0 tickets 0; 0 quirk c2 no-rekey; 0 crash g2 +2000", 7036)


def test_client_that_was_restored_without_a_child_sa_can_create_one() -> None:
    rekeys = "0 quirk c1 windows; 0 rekey c1 esp; 3927 rekey c1 esp"
    served(f"g2 c1; 0 service lan; {rekeys}; 35 crash g1 +7380; 3615 charon g2 +3043", 71)


_PHONE = "0 quirk c1 android; 0 quirk c1 nat"


@pytest.mark.parametrize("method", ["route", "lan"])
def test_holder_that_stalls_briefly_as_a_phone_wakes_sends_it_no_request(method: str) -> None:
    served(
        f"g3 c1; 0 service {method}; 500 drain g1 +9000; {_PHONE}; 0 sleep c1 +9000; 9002 pause g3 +1000", 213
    )


@pytest.mark.parametrize(
    ("schedule", "seed"),
    [
        (f"g2 c1; 0 service lan; 500 pause g1 +2000; {_PHONE}; 490 roam c1 public", 505),
        (f"g3 c1; 0 service lan; 500 unplug g1 +6000; {_PHONE}; 490 roam c1 public", 916),
        # The former owner yields before it has resumed replication.
        (f"g3 c1; 0 service lan; 500 unplug g1 +6000; {_PHONE}; 490 roam c1 public", 6),
        ("g3 c1; 0 service route; 500 pause g1 +2000; 0 quirk c1 android; 490 roam c1 nat", 949),
    ],
)
@pytest.mark.installs_singly
def test_new_owner_learns_from_the_former_one_that_a_client_has_crossed_a_nat(
    schedule: str, seed: int
) -> None:
    served(schedule, seed)


@pytest.mark.installs_singly
def test_client_that_sleeps_until_its_gateway_has_rebooted_is_asked_for_its_ticket() -> None:
    served("g2 c1; 0 tickets 0; 500 crash g1 +2000; 0 quirk c1 no-dpd; 0 sleep c1 +18000", 444)


@pytest.mark.parametrize(("method", "lull"), [("route", ""), ("lan", ""), ("route", "600 sleep c1 +18000")])
@pytest.mark.installs_singly
def test_client_whose_new_address_died_with_its_owner_is_found_by_its_spi(method: str, lull: str) -> None:
    text = f"g3 c1; 0 service {method}; 0 quirk c1 no-dpd; 470 roam c1; 500 crash g1 +30000; {lull}"
    run = prepare_schedule(parse_schedule(text), 775)
    run.advance((23 if lull else 9) * SECOND_NS)
    cluster = run.stage.cluster
    assert run.violation is None
    assert cluster.clock.now_ns - cluster.clients["c1"].served_ns < SECOND_NS
