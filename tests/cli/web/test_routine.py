"""The events that the page hides."""

import pytest

from gossipsa.cli.web.routine import _NOTABLE, is_routine
from gossipsa.daemon.events.event_catalogue import EVENTS
from gossipsa.daemon.events.event_details import detail_in_words
from gossipsa.status import Happening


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
