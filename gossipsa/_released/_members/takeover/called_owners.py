"""Whose clients this gateway told to come: kept over restarts, for what it dies with.

A gateway that is cut off from the mesh takes the others for dead, calls their clients, and may die before
any of them could hear of it. Clients that obeyed it have no gateway then, and their owners take them for
idle. So the owners' names go to disk when clients of theirs are called: the next boot tells those that live,
and they call back whoever has been silent since (called_away.py). An owner that is really dead has another
boot when it is back, and needs no word.
"""

from __future__ import annotations

from gossipsa.effects import RememberCalledOwners
from gossipsa.identifiers import GatewayName, Holder
from gossipsa.outbox import Outbox
from gossipsa.takeover.messages import TellOfCalls

CALLED_OWNERS_MAX = 256


class CalledOwners:
    """The owners, by boot.

    Args:
        earlier: those that an earlier boot of ours left behind.
    """

    def __init__(self, *, outbox: Outbox, earlier: tuple[Holder, ...]) -> None:
        self._outbox = outbox
        self._earlier = dict.fromkeys(earlier[:CALLED_OWNERS_MAX])
        self._ours: dict[Holder, None] = {}

    def add(self, owner: Holder) -> None:
        """One of its clients is about to be called."""
        if owner not in self._ours:
            self._ours[owner] = None
            self._remember()

    def hear(self, sender: Holder) -> None:
        """A gateway speaks to us, and will hear us: it learns what an earlier boot could not tell."""
        if sender in self._earlier:
            self._outbox.send(sender.gateway, TellOfCalls())
            self._forget(sender.gateway)

    def gateway_alive(self, name: GatewayName) -> None:
        """Whatever this boot has begun with its clients, it is told client by client (takeovers.py)."""
        if any(owner.gateway == name for owner in self._ours):
            self._forget(name)

    def gateway_restarted(self, name: GatewayName) -> None:
        """It was dead, or has forgotten its clients."""
        self._forget(name)

    def _forget(self, name: GatewayName) -> None:
        before = len(self._earlier) + len(self._ours)
        self._earlier = {owner: None for owner in self._earlier if owner.gateway != name}
        self._ours = {owner: None for owner in self._ours if owner.gateway != name}
        if len(self._earlier) + len(self._ours) != before:
            self._remember()

    def _remember(self) -> None:
        owners = tuple({**self._ours, **self._earlier})
        self._outbox.do(RememberCalledOwners(owners=owners[:CALLED_OWNERS_MAX]))
