"""Tells nearby gateways how a stop of strongSwan proceeds here, and remembers their notices.

Gateways that stop at the same time use the notices to take turns, and to wait for a standby that is about to
return. A lost or false notice can make a stop slower or less smooth, but never longer than its time limit.
"""

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from enum import StrEnum

import trio

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import Input, SayToGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.features.task import Topic

_TOPIC = "stopping"
MESSAGES = Topic(_TOPIC)
_NOTIFIED_MAX = 64
_VALID_S = 600.0
"""Longer than a server needs to reboot."""
_GOSSIP_S = 3.0
"""A notice may arrive this long before the membership shows that its sender is draining."""
_RETURNED_S = 15.0
"""A booting gateway looks in service at first, and drains again if its charon is late."""


class Phase(StrEnum):
    """The subject of a notice."""

    MOVING = "moving"
    """The sender is draining, or will be in a moment."""
    WAITING = "waiting"
    """It has postponed its drain, and is in service."""
    RESTARTING = "restarting"
    """It has finished, and will be back."""
    STOPPED = "stopped"
    """It has finished, and stays down."""


class StopNotices:
    """The latest notice of each other gateway.

    Args:
        tell: passes an input to the core.
    """

    def __init__(self, inspection: Inspection, *, tell: Callable[[Input], Awaitable[None]]) -> None:
        self._inspection = inspection
        self._tell = tell
        self._heard: dict[str, tuple[Phase, float]] = {}
        self._absent_s: dict[str, float] = {}
        """When each sender was last known to be out of service."""

    def __len__(self) -> int:
        return len(self._heard)

    async def announce(self, phase: Phase) -> None:
        notice = AskGateway(number=0, topic=_TOPIC, subject=phase.value)
        for name in self._inspection.live_peers()[:_NOTIFIED_MAX]:
            if self._inspection.serves_clients(name):
                await self._tell(SayToGateway(to=name, message=notice))

    def hear(self, heard: HeardFromGateway) -> None:
        """Record a notice."""
        assert isinstance(heard.message, AskGateway)
        # A newer version may have more phases.
        with suppress(ValueError):
            self._heard[heard.sender] = (Phase(heard.message.subject), trio.current_time())
            self._absent_s[heard.sender] = trio.current_time()

    def senders(self, *phases: Phase) -> set[str]:
        """The gateways that are in one of these phases."""
        return {name for name, (phase, _) in self._heard.items() if phase in phases}

    def just_finished(self) -> set[str]:
        """The gateways that are stopping charon now, although the membership may not show that yet."""
        since_s = trio.current_time() - _GOSSIP_S
        return {
            name for name in self.senders(Phase.RESTARTING, Phase.STOPPED) if self._heard[name][1] > since_s
        }

    def expire(self, *, in_service: Collection[str]) -> None:
        """Forget old notices, and those of gateways that are back in service."""
        now_s = trio.current_time()
        for name, (_, heard_s) in tuple(self._heard.items()):
            if name not in in_service:
                self._absent_s[name] = now_s
            if now_s - heard_s >= _VALID_S or now_s - self._absent_s[name] >= _RETURNED_S:
                del self._heard[name], self._absent_s[name]
