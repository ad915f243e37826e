"""Cores of different releases in one simulated mesh."""

from __future__ import annotations

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.settings import GatewaySettings
from sim.campaigns.standard import draw_schedule, run_schedule
from sim.checkers import Checker, Patience
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play
from sim.world.process import Core
from tests.releases.earlier_cores import (
    CoreBefore,
    EarlierCore,
    FifthCore,
    FirstCore,
    FourthCore,
    LatestCore,
    SixthCore,
    ThirdCore,
)
from tests.releases.simulated_upgrade import upgrade

EARLIER = [
    FirstCore,
    CoreBefore,
    pytest.param(ThirdCore, marks=pytest.mark.long),
    pytest.param(FourthCore, marks=pytest.mark.long),
    pytest.param(FifthCore, marks=pytest.mark.long),
    pytest.param(SixthCore, marks=pytest.mark.long),
    LatestCore,
]


@pytest.mark.parametrize("earlier", EARLIER)
def test_nobody_moves_while_gateways_are_upgraded_and_taken_back(earlier: type[EarlierCore]) -> None:
    found, violation = upgrade(gateways=4, clients=6, seed=1, earlier=earlier)
    assert violation is None
    assert not any(found.values()), found


@pytest.mark.parametrize(
    ("seed", "cores"),
    [
        (100, {"g1": FirstCore}),
        (101, {"g2": FirstCore, "g3": FirstCore}),
        (102, {"g1": CoreBefore, "g3": CoreBefore}),
        pytest.param(103, {"g1": FourthCore, "g3": FourthCore}, marks=pytest.mark.long),
        (104, {"g1": FirstCore, "g2": CoreBefore, "g3": ThirdCore}),
        pytest.param(105, {"g1": FifthCore, "g3": FifthCore}, marks=pytest.mark.long),
        (105, {"g1": LatestCore, "g3": LatestCore}),
        pytest.param(106, {"g1": FourthCore, "g2": FifthCore}, marks=pytest.mark.long),
        pytest.param(105, {"g1": SixthCore, "g3": SixthCore}, marks=pytest.mark.long),
    ],
)
def test_no_promise_is_broken_by_faults_while_releases_are_mixed(seed: int, cores: dict[str, type]) -> None:
    def make_core(**arguments: object) -> Core:
        core: Core = cores.get(arguments["keyring"].name, Gateway)(**arguments)
        return core

    outcome = run_schedule(draw_schedule(seed), seed, make_core=make_core)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"


@pytest.mark.parametrize("earlier", EARLIER)
def test_an_earlier_release_sees_a_failed_check_as_a_drain(earlier: type[EarlierCore]) -> None:
    def make_core(**arguments: object) -> Core:
        core: Core = (earlier if arguments["keyring"].name == "g2" else Gateway)(**arguments)
        return core

    seen = set()

    class Looking(Checker):
        def sample(self) -> None:
            if "g2" in (statuses := self.cluster.statuses()):
                seen.update(member.draining for member in statuses["g2"].members if member.name == "g1")

    outcome = run_schedule(
        parse_schedule("g2 c1; 0 break g1 link +3000"),
        1,
        make_core=make_core,
        make_watchers=(lambda cluster: Looking(cluster, Patience()),),
    )
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert seen == {False, True}
    assert outcome.cluster.gateway_of(outcome.cluster.clients["c1"]).name == "g2"


@pytest.mark.parametrize("earlier", EARLIER)
def test_an_earlier_release_answers_the_claims_of_an_armed_standby(earlier: type[EarlierCore]) -> None:
    def make_core(**arguments: object) -> Core:
        core: Core = (earlier if arguments["keyring"].name == "g2" else Gateway)(**arguments)
        return core

    schedule = parse_schedule("g3 c6; 0 defer 100; 0 arm; 100 crash g1 +3000")
    outcome = run_schedule(schedule, 2, make_core=make_core)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    counts = outcome.cluster.trace.counts
    assert counts["clients-forwarding"]
    assert not counts["claim-unanswered"]


@pytest.mark.parametrize(
    "earlier", [ThirdCore, pytest.param(FourthCore, marks=pytest.mark.long), FifthCore, SixthCore, LatestCore]
)
def test_an_earlier_release_takes_over_a_lan_address(earlier: type[EarlierCore]) -> None:
    def make_core(**arguments: object) -> Core:
        core: Core = (earlier if arguments["keyring"].name == "g2" else Gateway)(**arguments)
        return core

    schedule = parse_schedule("g2 c6; 0 service lan; 0 forward 2; 500 crash g1 +9000")
    outcome = run_schedule(schedule, 2, make_core=make_core)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.cluster.trace.counts["client-moved"]


@pytest.mark.parametrize("old", ["g1", "g2"])
@pytest.mark.parametrize("action", ["crash", "drain"])
def test_a_group_moves_to_and_from_a_release_without_groups(old: str, action: str) -> None:
    def make_core(*, settings: GatewaySettings, **arguments: object) -> Core:
        own[arguments["keyring"].name] = settings.addresses.own
        groups = tuple((each, ip_address(f"2001:db8::{each}")) for each in own["g1"])
        assert groups
        settings = replace(settings, addresses=replace(settings.addresses, groups=groups))
        core: Core = (FourthCore if arguments["keyring"].name == old else Gateway)(
            settings=settings, **arguments
        )
        return core

    own = {}
    schedule = parse_schedule(f"g2 c4; 0 service lan; 500 {action} g1 +9000")
    outcome = run_schedule(schedule, 2, make_core=make_core)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.cluster.trace.counts["client-moved"]
    assert outcome.cluster.trace.counts["address-held"] > 2
    assert not outcome.cluster.trace.counts["address-contested"]


@pytest.mark.parametrize(
    ("earlier", "faults"),
    [
        ("g1", "9000 cutoff g1 all +6000"),
        ("g2", "9000 cutoff g1 all +6000"),
        ("g2", "9000 leave g1 +4200; 12600 leave g2 +4000"),
    ],
)
@pytest.mark.parametrize("core", [SixthCore, LatestCore])
def test_sleeping_client_keeps_its_new_connection_beside_an_earlier_release(core, earlier, faults):
    def make_core(**arguments):
        return (core if arguments["keyring"].name == earlier else Gateway)(**arguments)

    outcome = play(
        f"g3 c1; 0 tickets 0; 0 quirk c1 host; 0 reconnect c1 g1; {faults}; "
        "10800 reconnect c1 g2; 10900 sleep c1 +20000",
        make_core=make_core,
    )
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.RECONNECTED})


def test_version_0_6_skips_the_hand_over_of_an_ended_session():
    def make_core(**arguments):
        return (SixthCore if arguments["keyring"].name == "g2" else Gateway)(**arguments)

    outcome = play(
        "g2 c3; 0 service lan; 0 share; 0 sleep c1 +14000; 500 terminate c1 gently; "
        "2000 kill g2 +500; 6000 drain g1 +20000",
        2,
        make_core=make_core,
    )
    assert not outcome.problem
    assert outcome.fates == {"c1": Fate.TERMINATED, "c2": Fate.SERVED, "c3": Fate.SERVED}
    assert outcome.cluster.trace.counts["messages-skipped"] == 1
