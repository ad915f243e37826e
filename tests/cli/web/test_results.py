"""The page's total of clients, its results of planned moves, and the events that it hides."""

from __future__ import annotations

import pytest

from gossipsa.cli.web._client_total import ClientTotal
from gossipsa.cli.web._moves import Moves
from gossipsa.cli.web._routine import _NOTABLE, is_routine
from gossipsa.cli.web.outlook import look_out
from gossipsa.daemon._events.event_catalogue import EVENTS
from gossipsa.daemon._events.event_details import detail_in_words
from gossipsa.status import Happening, Unserved
from tests.cli.web.told_mesh import ToldMesh


def statuses(**arguments):
    mesh = ToldMesh(**arguments)
    return [mesh.status(name) for name in mesh.alive]


def test_total_stays_during_a_failover_and_then_follows_the_reports():
    total, survivors = ClientTotal(), statuses(clients=32, dead=("edinburgh",))
    assert total.update(statuses(), (), now_s=0) == 200
    assert total.update(statuses()[:4], (), now_s=1) == 200, "silent, but not yet declared dead"
    assert total.update(survivors, (), now_s=2) == 200, "no takeover has begun"
    held = Unserved(counts={"edinburgh": {"silent": 7}}, clients=())
    assert total.update(survivors, [held], now_s=10) == 167
    assert total.update(survivors, (), now_s=11) == 160
    shown = look_out(survivors, silent=(), unserved=(), films=(), now=0, total=200)
    assert shown.title == "Degraded: 4 of 5 gateways up, 160 of 200 clients protected"


def test_planned_moves_are_summed_up_and_admit_missed_events():
    moves = Moves()
    for time, own, number, takeover in (
        (1, "b", 1, ""),
        (2, "c", 1, ""),
        (3, "c", 2, ""),
        (4, "c", 3, "a-1"),
        (60, "b", 9, ""),
    ):
        moves.note(
            time,
            Happening(
                number=number, ago_s=0, event="client-activated", own=own, gateway="a", takeover=takeover
            ),
        )
    assert [each.text for each in moves.results()] == [
        "3 clients moved from a without reconnecting (2 to c, 1 to b)",
        "At least 1 client moved from a without reconnecting (1 to b)",
    ]


@pytest.mark.parametrize(
    ("event", "detail", "words", "is_hidden"),
    [
        ("message-refused", "stranger", "the sender has not presented its mesh identity yet", True),
        ("message-refused", "forged hello", "forged handshake request", False),
        ("message-refused", "too many hellos", "too many handshake requests", False),
        ("welcome-unexpected", "unexpected welcome", "no handshake is in progress", True),
        ("ike-daemon-started", "anew", "newly started", True),
        ("replicas-chosen", "replicas changed for 3 shards; now: anew, b", "anew, b", True),
        ("gateway-left", "", "", False),
    ],
)
def test_protocol_steps_are_hidden_and_in_plain_words(event, detail, words, is_hidden):
    happening = Happening(number=1, ago_s=0, event=event, own="a", detail=detail)
    assert is_routine(happening, EVENTS[event].level) == is_hidden
    assert detail_in_words(event, detail) == words


def test_notable_events_exist():
    assert EVENTS.keys() >= _NOTABLE
