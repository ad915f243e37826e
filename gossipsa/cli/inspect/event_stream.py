"""Polls the mesh for events, and returns each event once."""

from collections.abc import Callable
from typing import Any

import msgspec

from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.times import now_s
from gossipsa.daemon.admin.gateway_answers import Events
from gossipsa.status import Happening


class EventStream:
    """Remembers the last event of each gateway.

    Args:
        ask: sends the `events` request to a daemon; gets `since` after the first call.
    """

    def __init__(self, ask: Callable[..., dict[str, Any]]) -> None:
        self._ask = ask
        self._known: dict[str, tuple[str, int]] = {}
        """By gateway: its instance ID and the number of its last event."""

    def more(self) -> tuple[list[tuple[float, Happening]], MeshAnswers]:
        """The new events with their Unix times, oldest first, and the gateways' raw answers."""
        since = {name: number for name, (_, number) in self._known.items()}
        answers = msgspec.convert(self._ask(**({"since": since} if since else {})), MeshAnswers)
        now = now_s()
        news = []
        for name, answer in answers.answers.items():
            events = msgspec.convert(answer, Events)
            boot, _ = self._known.get(name, (events.boot, 0))
            if boot != events.boot:
                # The gateway has restarted and numbers its events from 1. The next poll fetches them.
                self._known[name] = (events.boot, 0)
                continue
            news += [(now - event.ago_s, event) for event in events.events]
            if events.events:
                self._known[name] = (events.boot, events.events[-1].number)
            else:
                self._known.setdefault(name, (events.boot, 0))
        return sorted(news, key=lambda pair: pair[0]), answers
