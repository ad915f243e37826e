"""When the verifier drills, and what it tells the core. The lab tests the drills' packets."""

import dataclasses
from collections import Counter
from types import SimpleNamespace

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from gossipsa.core.drain import DrainReason
from gossipsa.daemon.features.drills.exchange import SILENT
from gossipsa.daemon.features.drills.runner import DrillRunner
from gossipsa.daemon.features.drills.schedule import SETTLE_S
from gossipsa.daemon.features.drills.settings import DrillSettings
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import GatewayInstance
from tests.daemon.features.drills.test_schedule import SETTINGS, UNANSWERED, WORKS

pytestmark = pytest.mark.virtual_time


class Owner(DrillRunner):
    """Gateway a, with the standbys b and c. A drill takes a second, and fails on the gateways in `broken`."""

    def __init__(self, monkeypatch):
        self.broken, self.drilled, self.demoted, self.events, self.failed = set(), [], [], [], []
        self.is_busy, self.accused, self.in_service = False, frozenset(), {"b", "c"}
        self.boots = {"b": b"1", "c": b"1"}
        self.configuration = SimpleNamespace(verify=SETTINGS)
        self.mesh = SimpleNamespace(
            name="a",
            rehearsal=None,
            is_faulty=False,
            drain_reasons=(),
            is_live=bool,
            serves_clients=bool,
            address_holders=dict,
            roles=Counter,
            site_connections=list,
            live_peers=lambda: list(self.boots),
            standby=lambda name: (GatewayInstance(name, self.boots[name]), ()),
            move_targets=lambda: self.in_service,
            keep_failed_drills=lambda drills: setattr(self, "failed", [each.standby for each, _ in drills]),
        )
        monkeypatch.setattr(
            "gossipsa.daemon.features.drills.runner.drill_own_path", lambda *_, **__: self._drill(["a"])
        )
        monkeypatch.setattr("random.uniform", lambda *_: 1)
        super().__init__(
            self.mesh,
            None,
            lambda: self.configuration,
            is_busy=lambda: self.is_busy,
            tell=self._demote,
            report=lambda report: self.events.append((report.event, report.gateway)),
            accused=lambda: self.accused,
            examine=lambda: None,
        )

    async def _demote(self, event):
        self.demoted.append(event.gateways)

    async def _pools(self):
        return []

    def _drills(self, settings, standbys, *, only, is_obsolete):
        return SimpleNamespace(run=lambda _: self._drill([name for name in standbys if name in only]))

    async def _drill(self, names):
        self.drilled += names
        await trio.sleep(bool(names))
        return [replace(UNANSWERED if name in self.broken else WORKS, standby=name) for name in names]


@pytest.fixture
async def owner(monkeypatch, nursery):
    """Its first drills have passed."""
    owner = Owner(monkeypatch)
    assert [each.outcome for each in owner.results()] == ["not-checked"] * 2
    nursery.start_soon(owner._follow_schedule)
    await trio.sleep(SETTLE_S + 40.25)
    assert (owner.drilled, owner.events) == (["a", "b", "c"], [("drill-passed", "b"), ("drill-passed", "c")])
    owner.drilled, owner.events = [], []
    return owner


@pytest.mark.parametrize("name", "ab")
async def test_gateway_that_drops_packets_comes_last_until_a_drill_passes(owner, name, autojump_clock):
    owner.broken = {name}
    owner.note_move(is_address=True)
    await trio.sleep(60)
    assert (owner.failed, owner.demoted) == ([name], [{name}])
    owner.broken = set()
    verification = await owner.verify([], "a")
    assert (verification.works, [each.standby for each in verification.results]) == (True, ["b", "c"])
    assert (owner.failed, owner.demoted) == ([], [{name}, set()])
    assert owner.events == [("drill-failed", name), ("drill-passed", name)]


@pytest.mark.parametrize(
    ("broken", "drilled", "demoted"), [("", "b", []), ("b", "ba", [{"b"}]), ("abc", "bac", [])]
)
async def test_failure_is_compared_with_other_gateways(owner, broken, drilled, demoted, autojump_clock):
    owner.broken, owner.boots["b"] = set(broken), b"2"
    await trio.sleep(SETTLE_S + 5)
    assert (owner.drilled, owner.demoted) == (list(drilled), demoted)


async def test_accused_gateway_comes_last_and_is_tested(owner, autojump_clock):
    owner.accused = frozenset("c")
    await trio.sleep(2)
    assert (owner.demoted, owner.drilled) == ([{"c"}], ["c"])


@pytest.mark.parametrize(
    ("change", "drilled"),
    [
        (lambda owner: setattr(owner, "is_busy", True), ""),
        (lambda owner: setattr(owner.mesh, "drain_reasons", (DrainReason.STOPPING,)), ""),
        (lambda owner: setattr(owner.mesh, "is_faulty", True), "bc"),
        (lambda owner: owner.in_service.remove("b"), "ac"),
    ],
    ids=["takeover", "stop", "failed check", "drained standby"],
)
async def test_no_drill_disturbs_a_move_or_blames_maintenance(owner, change, drilled, autojump_clock):
    change(owner)
    owner.note_move(is_address=True)
    await trio.sleep(10)
    assert owner.drilled == list(drilled)


@pytest.mark.parametrize(
    "change",
    [
        lambda owner: owner.boots.update(b=b"2"),
        lambda owner: owner.in_service.remove("b"),
        lambda owner: setattr(owner.mesh, "address_holders", lambda: {"192.0.2.100": "b"}),
        lambda owner: setattr(owner.mesh, "drain_reasons", (DrainReason.STOPPING,)),
        lambda owner: setattr(owner.configuration, "verify", dataclasses.replace(SETTINGS, timeout_s=5)),
    ],
    ids=["restart", "drain", "address move", "own stop", "reload"],
)
async def test_loss_during_a_change_counts_against_no_gateway(owner, change, autojump_clock):
    owner.broken = {"b"}
    owner.note_move(is_address=True)
    await trio.sleep(3)
    change(owner)
    await trio.sleep(5)
    assert (owner.drilled, owner.failed) == (["a", "b", "c"], [])


async def test_failure_is_checked_again_after_a_change_in_the_mesh(owner, autojump_clock):
    owner.broken = {"b"}
    for _ in range(3):
        await owner.verify([], "a")
    owner.broken = set()
    await trio.sleep(15)
    assert owner.failed
    owner.in_service.remove("c")
    await trio.sleep(5)
    assert not owner.failed


async def test_drill_to_another_target_changes_nothing(owner, autojump_clock):
    owner.broken = {"b"}
    assert not (await owner.verify(["10.0.8.81"], "a")).works
    assert [each.outcome for each in owner.results()] == ["works"] * 2


@pytest.mark.parametrize("lacking", ["standby", "targets"])
async def test_drill_that_cannot_run_is_no_success(owner, lacking, autojump_clock):
    if lacking == "standby":
        owner.boots.clear()
    else:
        owner.configuration.verify = DrillSettings()
    verification = await owner.verify([], "a")
    assert (verification.works, owner.results()) == (False, ())
    assert f"has no {lacking}" in verification.results[0].cause


@pytest.mark.parametrize(("broken", "certain", "count"), [("", 1, 0), ("", 2, 2), ("a", 0, 5)])
async def test_clients_without_replies_start_a_drill_that_weighs_them(
    owner, broken, certain, count, autojump_clock
):
    owner.broken = set(broken)
    owner.replies.take_suspicion = lambda: True
    owner.replies.unanswered = lambda _, only_certain: certain if only_certain else 5
    await trio.sleep(5)
    assert (owner.drilled[0], owner.unanswered()) == ("a", count)


@pytest.mark.parametrize(("is_alone", "has_replies"), [(True, True), (True, False), (False, True)])
async def test_replies_end_an_alarm_that_no_drill_can_end(owner, is_alone, has_replies, autojump_clock):
    owner.broken = {"a"}
    owner.note_move(is_address=True)
    await trio.sleep(5)
    if is_alone:
        owner.boots.clear()
    owner.replies.has_replies = lambda _: has_replies
    await trio.sleep(2)
    assert bool(owner.failed) != (is_alone and has_replies)


async def test_gateway_that_does_not_answer_fails_the_verification_of_the_mesh(owner, autojump_clock):
    async def ask(name, request, **_):
        return await owner._answer(name, request) if name == "a" else SILENT

    owner._exchange = SimpleNamespace(ask=ask)
    owner.mesh.serves_clients = "b".__eq__
    verification = await owner.verify([], None)
    assert not verification.works
    assert {(each.owner, each.outcome) for each in verification.results} == {
        ("a", "works"),
        ("b", "not-checked"),
    }
    with pytest.raises(GossipsaError, match="no gateway named c"):
        await owner.verify([], "c")


async def test_drill_without_any_result_is_no_success(owner, autojump_clock):
    owner.configuration.verify = DrillSettings()
    owner._drills = lambda *_, **__: SimpleNamespace(run=lambda _: owner._drill([]))
    verification = await owner.verify(["10.0.8.81"], "a")
    assert (verification.works, verification.results[0].cause) == (False, "a gave an invalid answer")


async def test_pass_says_that_sites_were_not_tested(owner, autojump_clock):
    assert not owner.results()[0].notes
    owner.mesh.site_connections = lambda: ["branch"]
    assert "not tested: branch" in (await owner.verify([], "a")).results[0].notes[0]


async def test_drill_that_a_command_has_interrupted_counts_against_no_gateway(owner, autojump_clock):
    owner.broken = {"b"}
    owner.note_move(is_address=True)
    await trio.sleep(3)
    await owner.verify(["10.0.8.81"], "a")
    assert not owner.failed


@pytest.mark.parametrize("is_address", [False, True])
async def test_single_clients_cause_drills_less_often_than_addresses(owner, is_address, autojump_clock):
    await owner.verify([], "a")
    assert owner.drilled == ["b", "c"]
    owner.note_move(is_address=is_address)
    await trio.sleep(15)
    assert owner.drilled.count("b") == 1 + is_address


@pytest.mark.parametrize(
    "change", [lambda owner: owner.boots.clear(), lambda owner: owner._schedule.forget("a")]
)
async def test_one_client_without_replies_counts_if_no_drill_speaks_against_it(owner, change, autojump_clock):
    owner.replies.unanswered = lambda *_, **__: 1
    change(owner)
    assert owner.unanswered() == 1
