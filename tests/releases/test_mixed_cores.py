"""The cores of the latest release and of today in one simulated mesh."""

from enum import Enum
from typing import get_args, get_type_hints

import msgspec
import pytest

from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import Input
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.status import GatewayStatus
from gossipsa.wire.sessions import Sessions
from sim.campaigns.standard import draw_schedule, run_schedule
from sim.checkers import Checker, Patience
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play
from tests.authorities import old_trust_list
from tests.releases.earlier_cores import OURS, THEIRS, classes_named, counterpart, latest_on, shared_fields
from tests.releases.simulated_upgrade import upgrade

DELETED = {
    "StartForwarding",
    "ForwardingStarted",
    "FreezeIke.hidden",
    "DeleteWasBegun",
    "ClientDeleted.is_premature",
    "RekeyTimesListed.lifetimes",
}
"""The classes and fields of the release's interface that today's core has no use for."""


def test_every_input_effect_and_setting_of_the_release_has_a_counterpart() -> None:
    """Otherwise the release's core would silently run without it."""
    classes_named("Gateway", THEIRS, below="core")
    waiting = [counterpart(each, THEIRS) for each in (GatewaySettings, GatewayStatus)]
    waiting += [kind for base in (Input, Effect) for kind in counterpart(base, THEIRS).__subclasses__()]
    kinds, lacking = set(), set()
    while waiting:
        waiting += get_args(kind := waiting.pop())
        if isinstance(kind, type) and issubclass(kind, msgspec.Struct | Enum) and kind not in kinds:
            kinds.add(kind)
            waiting += get_type_hints(kind).values()
    assert len(kinds) > 150
    for kind in kinds:
        if counterpart(kind, OURS) is None:
            lacking.add(kind.__name__)
        elif issubclass(kind, msgspec.Struct):
            fields = set(kind.__struct_fields__) - shared_fields(kind, OURS).keys()
            lacking.update(f"{kind.__name__}.{field}" for field in fields)
    assert lacking - DELETED == set(), "add these to RENAMED, or to DELETED"


def test_nobody_moves_while_gateways_are_upgraded_and_taken_back() -> None:
    found, violation = upgrade(gateways=4, clients=6, seed=1)
    assert violation is None
    assert not any(found.values()), found


@pytest.mark.parametrize(
    ("seed", "earlier"),
    [
        (100, "g1"),
        (105, "g1 g3"),
        *(pytest.param(seed, "g2 g3", marks=pytest.mark.long) for seed in (101, 102, 103, 104, 106)),
    ],
)
def test_no_promise_is_broken_by_faults_while_releases_are_mixed(seed: int, earlier: str) -> None:
    outcome = run_schedule(draw_schedule(seed), seed, make_core=latest_on(*earlier.split()))
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"


def test_the_latest_release_sees_a_failed_check_as_a_drain() -> None:
    seen = set()

    class Looking(Checker):
        def sample(self) -> None:
            if "g2" in (statuses := self.cluster.statuses()):
                seen.update(member.draining for member in statuses["g2"].members if member.name == "g1")

    outcome = run_schedule(
        parse_schedule("g2 c1; 0 break g1 link +3000"),
        1,
        make_core=latest_on("g2"),
        make_watchers=(lambda cluster: Looking(cluster, Patience()),),
    )
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert seen == {False, True}
    assert outcome.cluster.gateway_of(outcome.cluster.clients["c1"]).name == "g2"


def test_the_latest_release_answers_the_claims_of_an_armed_standby() -> None:
    schedule = parse_schedule("g3 c6; 0 defer 100; 0 arm; 100 crash g1 +3000")
    outcome = run_schedule(schedule, 2, make_core=latest_on("g2"))
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    counts = outcome.cluster.trace.counts
    assert counts["clients-forwarding"]
    assert not counts["claim-unanswered"]


def test_the_latest_release_takes_over_a_lan_address() -> None:
    schedule = parse_schedule("g2 c6; 0 service lan; 0 forward 2; 500 crash g1 +9000")
    outcome = run_schedule(schedule, 2, make_core=latest_on("g2"))
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.cluster.trace.counts["client-moved"]


@pytest.mark.parametrize(
    ("earlier", "faults"),
    [
        ("g1", "9000 cutoff g1 all +6000"),
        ("g2", "9000 cutoff g1 all +6000"),
        ("g2", "9000 leave g1 +4200; 12600 leave g2 +4000"),
    ],
)
def test_sleeping_client_keeps_its_new_connection_beside_the_latest_release(earlier, faults):
    outcome = play(
        f"g3 c1; 0 tickets 0; 0 quirk c1 host; 0 reconnect c1 g1; {faults}; "
        "10800 reconnect c1 g2; 10900 sleep c1 +20000",
        make_core=latest_on(earlier),
    )
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.RECONNECTED})


@pytest.mark.parametrize("earlier", ["g1", "g2"])
def test_retired_handshake_is_ignored_in_a_mesh_whose_trust_list_allows_it(monkeypatch, earlier):
    def note_hellos(sessions, data, **arguments):
        hellos.add(data[:2])
        return open_packet(sessions, data, **arguments)

    hellos, open_packet = set(), Sessions.open
    monkeypatch.setattr("sim.world.mesh_authority.first_trust_list", old_trust_list)
    monkeypatch.setattr(Sessions, "open", note_hellos)
    schedule = parse_schedule("g2 c3; 0 service lan; 500 drain g1 +4000; 9000 crash g2 +9000")
    outcome = run_schedule(schedule, 2, make_core=latest_on(earlier))
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.cluster.trace.counts["client-moved"]
    assert b"\1\1" in hellos
    for status in outcome.cluster.statuses().values():
        assert [(member.state, member.is_older) for member in status.members] == [("alive", False)]
