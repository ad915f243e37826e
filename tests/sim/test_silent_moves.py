"""A planned move of an address sends its clients nothing, and what follows a failure ends no session."""

from collections import Counter

import pytest
from msgspec.structs import replace

from gossipsa.core.gateway import Gateway
from gossipsa.ikev2.header import decode_header
from sim.campaigns.standard import prepare_schedule
from sim.engine.observations import EspAccepted
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import judge, play
from sim.scenarios.scenario import with_fates
from sim.world.client import Client
from sim.world.cluster import Cluster
from tests.releases.earlier_cores import latest_on

PAIR = "g2 c1; 0 service lan; 0 quirk c1 host"
PHONE, NO_DPD = "0 quirk c1 android; 0 quirk c1 nat", "0 quirk c1 no-dpd"
UNHEARD = "380 cutoff g1 mesh,stream +160"


@pytest.fixture
def requests(monkeypatch):
    """The IKE requests that clients have received."""
    found, receive = [], Client.receive_ike

    def note(client, data, source):
        if not decode_header(data).is_response:
            found.append(data)
        receive(client, data, source)

    monkeypatch.setattr(Client, "receive_ike", note)
    return found


def started(text, **planted):
    return prepare_schedule(parse_schedule(text), 2, **planted)


def drains(count):
    return "; ".join(f"{500 + 7000 * n} drain g{n % 2 + 1} +3000" for n in range(count))


def with_takeover(**changes):
    def make_core(*, settings, **others):
        return Gateway(settings=replace(settings, takeover=replace(settings.takeover, **changes)), **others)

    return make_core


def notes(outcome, event):
    return [each for each in outcome.cluster.trace.notes if each.text.startswith(event)]


@pytest.mark.parametrize(
    "text",
    [
        f"{PAIR}; 500 drain g1 +9000",
        "g2 c1; 0 service route; 500 drain g1 +9000",
        "g4 c3; 0 service sites; 500 drain g1 +9000",
        f"{PAIR}; {PHONE}; 0 sleep c1 +12000; 500 drain g1 +3000",
        f"{PAIR}; {PHONE}; 0 sleep c1 +1010; 900 drain g1 +3000",
        f"{PAIR}; 0 return 2500; 500 drain g1 +2000",
    ],
)
def test_clients_get_no_request(text, requests):
    outcome = started(text).finish()
    assert notes(outcome, "client-moved")
    assert not requests
    assert not with_fates(outcome).problem


@pytest.mark.parametrize("quirk", ["no-dpd", "no-rekey", "windows"])
def test_twenty_drains_and_a_power_cut(quirk):
    run = started(f"{PAIR}; 0 quirk c1 {quirk}; {drains(20)}; 142000 crash g1 +9000")
    run.advance(141 * SECOND_NS)
    [client] = run.stage.cluster.statuses()["g1"].clients
    assert (client.role, client.movable) == ("owner", True)
    outcome = with_fates(run.finish())
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.SERVED})
    assert len(notes(outcome, "client-moved")) == 21
    assert not notes(outcome, "no-lane")


def test_moves_do_not_postpone_a_rekey():
    run = started(f"{PAIR}; {NO_DPD}; {drains(3)}; 30000 nofilter g1")
    for host in run.stage.cluster.hosts.values():
        host._world.rekey_times["c1", "net"] = 25
    outcome = run.finish()
    age_ns = notes(outcome, "client-rekeyed")[0].at_ns - notes(outcome, "client-connected")[0].at_ns
    assert 22 * SECOND_NS < age_ns < 26 * SECOND_NS  # By default, `rand_time` is about a tenth.


@pytest.mark.parametrize(
    ("faults", "planted", "why"),
    [
        ("0 kill g1 +100; 4000 drain g1 +20000", {}, "not known for certain"),
        ("490 hang g1 +4000; 500 drain g1 +20000", {}, "charon there did not report in time"),
        ("0 nofilter g1; 500 drain g1 +20000", {}, "could not hold back"),
        ("400 oneway g1 c1 ike +5000; 450 ask c1; 600 drain g1 +20000", {}, "middle of an IKE exchange"),
        ("500 drain g1 +20000", {"make_core": with_takeover(rekey_after_planned_move=True)}, "is set"),
    ],
)
def test_a_client_that_misses_a_condition_is_rekeyed(faults, planted, why):
    outcome = play(f"{PAIR}; {NO_DPD}; {faults}", 2, **planted)
    assert not outcome.problem
    assert why in notes(outcome, "move-not-silent")[0].text
    assert notes(outcome, "client-rekeyed")[-1].node == "g2"


def test_one_lost_request_only_delays_a_silent_move():
    outcome = play(f"{PAIR}; {NO_DPD}; 400 oneway g1 c1 ike +300; 450 ask c1; 600 drain g1 +20000", 2)
    assert not outcome.problem
    assert notes(outcome, "client-moved")
    assert not notes(outcome, "move-not-silent")


@pytest.mark.parametrize(("older", "is_silent"), [("g1", False), ("g2", True)])
def test_a_move_from_the_latest_release_brings_no_deadlines_and_one_to_it_is_silent(older, is_silent):
    outcome = play(f"{PAIR}; 500 drain g1 +20000", 2, make_core=latest_on(older))
    assert not outcome.problem
    assert notes(outcome, "client-moved")
    reasons = [each.text for each in notes(outcome, "move-not-silent")]
    assert len(reasons) == (not is_silent)
    assert all("lifetime of its keys is unknown" in each for each in reasons)


@pytest.mark.parametrize("faults", ["1500 replay c1", "1075 crash g1 +3000; 20000 replay c1"])
def test_no_packet_is_accepted_twice(faults, monkeypatch):
    accepted, observe = Counter(), Cluster.observe

    def count(cluster, observation):
        if isinstance(observation, EspAccepted):
            accepted[observation.packet] += 1
        observe(cluster, observation)

    monkeypatch.setattr(Cluster, "observe", count)
    assert not play(f"{PAIR}; {NO_DPD}; 880 idle c1 +25000; 900 drain g1 +9000; {faults}", 2).problem
    assert set(accepted.values()) == {1}


@pytest.mark.parametrize(
    "faults",
    [
        f"{NO_DPD}; {UNHEARD}; 390 rekey c1 esp; 520 crash g1 +9000",
        f"{NO_DPD}; {UNHEARD}; 390 ask c1 esp; 520 crash g1 +9000",
        f"{UNHEARD}; 390 ask c1 esp; 520 crash g1 +1000; 4000 drain g2 +3000",
        f"{PHONE}; 400 oneway g1 c1 ike +300; 500 rekey c1 ike; 800 drain g1 +9000",
        f"{PHONE}; 400 oneway g1 c1 ike +300; 500 rekey c1 ike; 800 crash g1 +9000",
    ],
)
def test_a_rekey_that_one_side_has_missed_is_repaired(faults):
    assert play(f"{PAIR}; {faults}", 2).fates == {"c1": Fate.SERVED}


@pytest.mark.parametrize("lost", ["to c1 1", "to c1 2", "to c1 3", "from c1 1", "from c1 2"])
@pytest.mark.parametrize("fault", ["crash", "drain"])
def test_a_phone_loses_one_message_as_it_wakes_after_a_move(fault, lost):
    text = f"{PAIR}; {PHONE}; 0 sleep c1 +15000; 500 {fault} g1 +25000; 14990 lose {lost}"
    assert play(text, 2).fates == {"c1": Fate.SERVED}


def test_the_judge_notices_if_no_rekey_follows_a_failure(monkeypatch):
    monkeypatch.setattr("sim.checkers.key_replacement.KeysAreReplaced.settle", lambda _: None)
    text = f"{PAIR}; {NO_DPD}; {UNHEARD}; 390 rekey c1 esp; 520 crash g1 +9000"
    outcome, _ = judge(parse_schedule(text), 2, make_core=with_takeover(rekey_after_takeover=False))
    assert outcome.violation.checker == "SessionsSurvive"
