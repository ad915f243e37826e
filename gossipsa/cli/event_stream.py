"""What the gateways of the mesh report, from one question to the next."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from gossipsa.cli.mesh_answers import MeshAnswers
from gossipsa.cli.times import now_s
from gossipsa.daemon.gateway_answers import Events, InvalidAnswerError, checked_answer
from gossipsa.status import Happening


class EventStream:
    """Remembers what each gateway said last.

    Args:
        ask: asks a daemon for events, with `since` if anything is known.
    """

    def __init__(self, ask: Callable[..., dict[str, Any]]) -> None:
        self._ask = ask
        self._known: dict[str, tuple[str, int]] = {}
        """By gateway, its boot and the number of its last event."""

    def more(self) -> tuple[list[tuple[float, Happening]], MeshAnswers]:
        """What is new, with its time in Unix seconds, the oldest first; and who answered."""
        since = {name: number for name, (_, number) in self._known.items()}
        answers = msgspec.convert(self._ask(**({"since": since} if since else {})), MeshAnswers)
        now = now_s()
        news = []
        for name, answer in answers.answers.items():
            try:
                events: Events = checked_answer("events", answer, sender=name)
            except InvalidAnswerError:
                # The running daemon is of a release that passes answers on unchecked.
                answers = msgspec.structs.replace(answers, invalid=(*answers.invalid, name))
                continue
            boot, _ = self._known.get(name, (events.boot, 0))
            if boot != events.boot:
                # It began anew, and counts from the start: what it said since comes with the next question.
                self._known[name] = (events.boot, 0)
                continue
            news += [(now - event.ago_s, event) for event in events.events]
            if events.events:
                self._known[name] = (events.boot, events.events[-1].number)
            else:
                self._known.setdefault(name, (events.boot, 0))
        return sorted(news, key=lambda pair: pair[0]), answers
