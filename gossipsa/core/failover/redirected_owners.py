"""Whose clients this gateway has told to come, kept over restarts.

A gateway that is cut off from the mesh takes the others for dead, calls their clients, and may die before any
of them could hear of it. Clients that obeyed it have no gateway then, and their owners take them for idle. So
the owners' names go to disk when clients of theirs are called: the next boot tells them, and they call back
whoever has been silent since. An owner whose gossipsa alone began anew meanwhile finds its clients with its
IKE daemon, and needs the word as much.
"""

from __future__ import annotations

from gossipsa.core.model.effects import RememberCalledOwners
from gossipsa.core.model.failover_messages import TellOfCalls
from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import GatewayInstance, GatewayName

CALLED_OWNERS_MAX = 256
_CALLING_BACK_NS = 10_000_000_000
"""An owner that begins anew so soon after it was told has not come to call its clients back."""

_TELLING_NS = 10_000_000_000
"""An owner that lives has heard of all its clients within that time."""


class RedirectedOwners:
    """The owners, by boot.

    Args:
        earlier: those that an earlier boot of ours left behind.
    """

    def __init__(self, *, outbox: Outbox, earlier: tuple[GatewayInstance, ...]) -> None:
        self._outbox = outbox
        self._earlier = dict.fromkeys(earlier[:CALLED_OWNERS_MAX])
        self._ours: dict[GatewayInstance, None] = {}
        self._alive_ns: dict[GatewayName, int] = {}
        """Since when those of `_ours` live that are being told."""
        self._told_ns: dict[GatewayName, int] = {}
        self._to_tell_again: dict[GatewayName, None] = {}

    def add(self, owner: GatewayInstance) -> None:
        """One of its clients is about to be called."""
        self._alive_ns.pop(owner.gateway, None)
        if owner not in self._ours:
            self._ours[owner] = None
            self._remember()

    def hear(self, sender: GatewayInstance, *, now_ns: int) -> None:
        """A gateway speaks to us, and will hear us: it learns what an earlier boot could not tell."""
        for told in [each for each, since_ns in self._alive_ns.items() if now_ns - since_ns >= _TELLING_NS]:
            self._forget_ours(told)
        name = sender.gateway
        if any(owner.gateway == name for owner in self._earlier):
            self._told_ns[name] = now_ns
            self._earlier = {owner: None for owner in self._earlier if owner.gateway != name}
            self._remember()
        # mark: redirect-reported-again
        elif name in self._to_tell_again:
            del self._to_tell_again[name]
        else:
            return
        self._outbox.send(name, TellOfCalls())

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        """Whatever this boot has done with its clients, it is told client by client: of those that are ours
        by now, once there are copies. Until then we may die."""
        if any(owner.gateway == name for owner in self._ours):
            self._alive_ns[name] = now_ns

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """It has forgotten what it was told of its clients."""
        told_ns = self._told_ns.pop(name, None)
        if told_ns is not None and now_ns - told_ns < _CALLING_BACK_NS:
            # mark: restarted-owner-told-again
            self._to_tell_again[name] = None
        self.gateway_alive(name, now_ns=now_ns)

    def _forget_ours(self, name: GatewayName) -> None:
        self._alive_ns.pop(name, None)
        before = len(self._ours)
        self._ours = {owner: None for owner in self._ours if owner.gateway != name}
        if len(self._ours) != before:
            self._remember()

    def _remember(self) -> None:
        owners = tuple({**self._ours, **self._earlier})
        self._outbox.do(RememberCalledOwners(owners=owners[:CALLED_OWNERS_MAX]))
