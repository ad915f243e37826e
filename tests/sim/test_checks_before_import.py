"""Liveness checks that gossipsa answers before the import, and faults that strike just then."""

from random import Random
from typing import NamedTuple

import pytest

from gossipsa.core.clients.input_router import InputRouter
from gossipsa.core.failover.hot_standby import groups
from gossipsa.ikev2.message import peek_header
from gossipsa.ikev2.registry import ExchangeType
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import MILLISECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.play import judge
from sim.world.client import Client
from sim.world.ike_session import IkeSession, _Request

_START = "g3 c1; 0 service lan; 0 defer 3600000; 0 quirk c1 nat; 100 crash g1 +15000"
_SEEDS = (2, 4, 6, 7, 8)
"""Some other seeds draw a client that sends no liveness checks."""
_FAULTS = (
    "crash {owner} +6000",
    "kill {owner} +300",
    "charon {owner} +300",
    "hang {owner} +2000",
    "drain {owner} +4000",
    "disconnect c1 {owner}",
    "quit c1",
    "roam c1",
    "rekey c1 esp",
)


class Answer(NamedTuple):
    owner: str
    response: bytes


@pytest.fixture
def answers(monkeypatch):
    """The responses that the core has sent for its driver. Each has raised the record's message ID."""
    found, handle = [], InputRouter._check_answered

    def watched(router, event, now_ns):
        handle(router, event, now_ns)
        if (ours := router._parts.contexts.ours(event.client)) is not None:
            assert ours.ike_sa.message_id_responder == peek_header(event.response).message_id + 1
            found.append(Answer(ours.record.owner, event.response))

    monkeypatch.setattr(InputRouter, "_check_answered", watched)
    monkeypatch.setattr(groups, "_CROWD_ABOVE", 0)
    return found


def _first_answer(answers, seed, start=_START):
    """Return the time of the first answer in milliseconds, and the answer."""
    run = prepare_schedule(parse_schedule(start), seed)
    for at_ms in range(6_000):
        run.advance(at_ms * MILLISECOND_NS)
        if answers:
            return at_ms, answers.pop()
    pytest.fail("gossipsa has answered no liveness check")


def _run(text, seed):
    outcome, causes = judge(parse_schedule(text), seed)
    assert not outcome.problem
    assert not causes
    return outcome.cluster.trace.counts


def test_the_ike_daemon_continues_with_the_next_message_id(answers):
    events = _run(_START, 1)
    assert answers
    assert events["client-imported"]
    assert not events["client-ahead"] + events["answer-lost"]


@pytest.mark.parametrize("has_new_port", [False, True], ids=["same port", "new port"])
@pytest.mark.parametrize("is_imported", [False, True], ids=["before the import", "after it"])
def test_a_retransmission_gets_the_identical_response(answers, monkeypatch, is_imported, has_new_port):
    def check_with_nat_detection(session):
        payloads = session._nat_detection(session.state.ike_sa.remote)
        if session._in_flight is None:
            exchange = ExchangeType.INFORMATIONAL
            session._ask(_Request(exchange=exchange, build=lambda: payloads, complete=lambda _: None))

    if has_new_port:
        monkeypatch.setattr(IkeSession, "check_peer", check_with_nat_detection)
    start = _START.replace("3600000", "4000") if is_imported else _START
    _, first = _first_answer(answers, 1, start)
    responses, receive = [], Client.receive_ike

    def lose_first(client, data, source):
        is_wanted = data[:24] == first.response[:24]
        if is_wanted:
            responses.append((data, bool(client._world.trace.counts["client-imported"])))
        if not is_wanted or len(responses) > 1:
            receive(client, data, source)
        elif has_new_port:
            client.rebind()

    monkeypatch.setattr(Client, "receive_ike", lose_first)
    _run(start, 1)
    assert responses == [(first.response, False), (first.response, is_imported)]


@pytest.mark.parametrize("seed", [1, *(pytest.param(each, marks=pytest.mark.long) for each in _SEEDS)])
@pytest.mark.parametrize("fault", _FAULTS)
def test_a_fault_just_then_costs_no_session(answers, fault, seed):
    at_ms, first = _first_answer(answers, seed)
    at_ms += Random(f"{fault} {seed}").choice((0, 0, 1, 5, 30, 200))
    _run(f"{_START}; {at_ms} {fault.format(owner=first.owner)}", seed)
    assert first in answers


@pytest.mark.parametrize("method", ["lan", "route"])
@pytest.mark.parametrize("restart", ["kill g2 +200", "leave g2 +500"])
def test_a_lost_response_is_repeated_after_a_restart_of_gossipsa(answers, method, restart):
    start = f"g2 c1; 0 service {method}; 0 defer 20000; 0 quirk c1 android; 100 sleep c1 +2000"
    events = _run(f"{start}; 500 drain g1 +9000; 2000 lose to c1 1; 2200 {restart}", 1 + (method == "route"))
    assert answers
    assert events["answer-lost"]
