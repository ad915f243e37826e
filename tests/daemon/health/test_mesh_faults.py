"""A fault reaches the other gateways at once, and ends with its cause or its instance."""

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.questions import AnswerGateway, AskGateway
from gossipsa.daemon.health.conditions import Condition
from gossipsa.daemon.health.mesh_faults import MeshFaults
from gossipsa.daemon.health.summary import assess
from gossipsa.findings import Check, ConnectionDigest, Examination, GatewayDigest, problem
from tests.daemon.health.test_faults import DROPPED, STATUS

pytestmark = pytest.mark.virtual_time
BROKEN = (problem(Check.ADDRESSES, "no such device", ""),)


class Node:
    """One gateway's `MeshFaults`, and the membership that it sees."""

    rehearsal = None

    def __init__(self, name, mesh):
        self.name, self.mesh, self.boot = name, mesh, bytes(16)
        self.known, self.forwards, self.notices, self.ends, self.is_muted = {}, (4,), 0, [], False
        self.connections = {}
        self.watch = MeshFaults(
            self,
            status=self.status,
            examination=self.examination,
            ended=lambda: self.ends.append(True),
            ask=self.ask,
            tell=self.tell,
            report=pytest.fail,
        )

    def live_peers(self):
        return [*(name for name in self.mesh if name != self.name), "observer"]

    def serves_clients(self, name):
        return name != "observer"

    def instance(self, name):
        return self.mesh.get(name)

    def status(self):
        return replace(STATUS, name=self.name, boot=self.boot.hex(), members=(), **self.known)

    def examination(self):
        digest = GatewayDigest(
            unix_s=trio.current_time(),
            charon_version="6",
            connections=self.connections,
            pools={"p": "10.9.0.1"},
            forwards=self.forwards,
        )
        return None if self.forwards is None else Examination(findings=(), digest=digest)

    async def ask(self, topic, among, *, age_max_s=0):
        answer = Node.status if topic == "status" else Node.examination
        await self.watch.note(topic, {name: answer(self.mesh[name]) for name in (self.name, *among)})

    async def tell(self, said):
        self.notices += 1
        assert self.is_muted or self.mesh[said.to].watch.hear(
            HeardFromGateway(sender=self.name, message=said.message)
        )

    async def change(self, forwards=(4,), **known):
        self.forwards, self.known = forwards, known
        self.watch.look()
        await trio.sleep(2)

    def faulty(self):
        return {each.gateway for each in self.watch.faults()}


@pytest.fixture
async def pair(nursery, monkeypatch):
    async def without_thread(function):
        return function()

    monkeypatch.setattr(trio.to_thread, "run_sync", without_thread)
    mesh = {}
    mesh.update({name: Node(name, mesh) for name in "ab"})
    for each in mesh.values():
        nursery.start_soon(each.watch.run)
    await trio.sleep(7)
    return tuple(mesh.values())


async def test_fault_and_its_end_are_announced_once(pair, autojump_clock):
    a, b = pair
    await b.change(findings=BROKEN)
    assert (a.faulty(), b.faulty(), a.ends) == ({"b"}, set(), [])
    await trio.sleep(10)
    await b.change()
    assert (a.faulty(), a.ends) == (set(), [True])
    await trio.sleep(700)
    assert b.notices == 3


@pytest.mark.parametrize("fault", [{"findings": BROKEN}, {"forwards": ()}], ids=["reported", "compared"])
class TestAlarm:
    async def test_survives_no_lost_notice(self, pair, fault, autojump_clock):
        a, b = pair
        await b.change(**fault)
        assert a.faulty() == {"b"}
        b.is_muted = True
        await b.change()
        await trio.sleep(26)
        assert not a.faulty()

    async def test_is_raised_without_a_notice_too(self, pair, fault, autojump_clock):
        a, b = pair
        b.is_muted = True
        await b.change(**fault)
        await trio.sleep(610)
        assert a.faulty() == {"b"}

    async def test_ends_with_its_instance(self, pair, fault, autojump_clock):
        a, b = pair
        await b.change(**fault)
        late, b.boot = b.status(), b"2" * 16
        assert not a.faulty()
        await a.watch.note("status", {"b": late, "unknown": late})
        assert not a.faulty()
        await trio.sleep(1)
        await b.change(findings=(problem(Check.CERTIFICATES, "no key", ""),))
        assert a.faulty() == {"b"}
        del a.mesh["b"]
        assert not a.faulty()


async def test_different_issuers_are_a_warning_in_status_while_they_last(pair, autojump_clock):
    a, b = pair

    async def reasons(issuer):
        for node, authority in ((a, "CN=A"), (b, issuer)):
            node.connections = {"staff": ConnectionDigest(authority=authority)}
            await node.change()
        health = assess(replace(a.status(), faults=a.watch.faults()))
        return [
            (each.condition, each.gateways) for each in health.reasons if each.check is Check.CERTIFICATES
        ]

    assert await reasons("CN=B") == [(Condition.CHECK_WARNING, ("a",)), (Condition.CHECK_WARNING, ("b",))]
    assert await reasons("CN=A") == []


async def test_restarted_gateway_is_told_of_a_standing_fault(pair, autojump_clock):
    a, b = pair
    await b.change(findings=BROKEN)
    a.boot, b.notices = b"2" * 16, 0
    await trio.sleep(6)
    assert b.notices == 1


async def test_only_a_proven_loss_accuses_a_gateway(pair, autojump_clock):
    a, b = pair
    drills = (
        DROPPED,
        replace(DROPPED, standby="c", dropped_by=""),
        replace(DROPPED, standby="d", outcome="not-checked"),
    )
    await b.change(drills=drills, forwards=None)
    assert a.watch.accused() == {DROPPED.standby}


@pytest.mark.parametrize(
    "message", [AskGateway(number=1, topic="status"), AnswerGateway(number=1, answer=b"")]
)
def test_other_messages_are_left_to_their_handlers(message):
    assert not Node("a", {}).watch.hear(HeardFromGateway(sender="b", message=message))


async def test_fault_reaches_gateways_that_are_not_compared(pair, monkeypatch, autojump_clock):
    monkeypatch.setattr("gossipsa.daemon.health.mesh_faults._NEIGHBOURS_MAX", 0)
    a, b = pair
    await b.change(findings=(problem(Check.CERTIFICATES, "no key", ""),))
    assert a.faulty() == {"b"}
    await b.change()
    assert (a.faulty(), a.ends) == (set(), [])


async def test_gateway_compares_its_own_change_at_once(pair, autojump_clock):
    _, b = pair
    await b.change(forwards=())
    assert b.faulty() == {"b"}


async def test_lost_notice_of_a_fault_is_repeated_ever_more_rarely(pair, autojump_clock):
    a, b = pair
    b.is_muted = True
    await b.change(findings=BROKEN)
    b.is_muted = False
    await trio.sleep(26)
    assert a.faulty() == {"b"}
    await trio.sleep(600)
    b.notices = 0
    await trio.sleep(130)
    assert 1 <= b.notices <= 2


@pytest.mark.parametrize("unexamined", [0, 1])
async def test_comparison_needs_both_examinations(pair, unexamined, autojump_clock):
    a, b = pair
    b.boot, b.forwards = b"2" * 16, ()
    pair[unexamined].forwards = None
    await a.ask("doctor", ["b"])
    assert not a.faulty()


async def test_missing_connection_is_a_fault_once_all_gateways_are_compared(pair, autojump_clock):
    a, b = pair
    digest = replace(
        b.examination().digest, connections={"site": ConnectionDigest(children={"net": "TUNNEL"})}
    )
    for gateways, faulty in ((("b", "observer"), set()), (("b",), {"a"})):
        a.serves_clients = gateways.__contains__
        await a.watch.note("doctor", {"b": Examination(findings=(), digest=digest)})
        assert a.faulty() == faulty
