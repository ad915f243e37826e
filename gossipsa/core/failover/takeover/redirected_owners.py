"""Remembers across restarts which gateways' clients this gateway has redirected.

A gateway that is cut off from the mesh declares the others dead, redirects their clients, and may die before
it can report that. Clients that followed the redirect then have no gateway, and their owners consider them
idle. So an owner's name is written to disk when one of its clients is redirected. The next instance notifies
those owners, which reclaim the clients that have been silent since. An owner whose gossipsa has restarted
meanwhile needs the notification too, because it adopts its clients from its IKE daemon.
"""

from gossipsa.core.model.effects import RememberCalledOwners
from gossipsa.core.model.failover_messages import ReportRedirects
from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import GatewayInstance, GatewayName

REDIRECTED_OWNERS_MAX = 256
_RECLAIM_NS = 10_000_000_000
"""An owner that restarts within this time of the notification has not reclaimed its clients yet."""

_REPORTING_NS = 10_000_000_000
"""A live owner has received the reports about all its clients within this time."""


class RedirectedOwners:
    """The owner instances whose clients we have redirected.

    Args:
        earlier: the owners that our previous instance wrote to disk.
    """

    def __init__(self, *, outbox: Outbox, earlier: tuple[GatewayInstance, ...]) -> None:
        self._outbox = outbox
        self._earlier = dict.fromkeys(earlier[:REDIRECTED_OWNERS_MAX])
        self._ours: dict[GatewayInstance, None] = {}
        self._alive_ns: dict[GatewayName, int] = {}
        """Since when each owner in `_ours` has been alive again, and receiving our reports."""
        self._notified_ns: dict[GatewayName, int] = {}
        self._to_notify_again: dict[GatewayName, None] = {}

    def add(self, owner: GatewayInstance) -> None:
        """Remember an owner, before one of its clients is redirected."""
        self._alive_ns.pop(owner.gateway, None)
        if owner not in self._ours:
            self._ours[owner] = None
            self._remember()

    def hear(self, sender: GatewayInstance, *, now_ns: int) -> None:
        """On a message from a gateway, notify it if our previous instance redirected any of its clients."""
        for told in [each for each, since_ns in self._alive_ns.items() if now_ns - since_ns >= _REPORTING_NS]:
            self._forget_ours(told)
        name = sender.gateway
        if any(owner.gateway == name for owner in self._earlier):
            self._notified_ns[name] = now_ns
            self._earlier = {owner: None for owner in self._earlier if owner.gateway != name}
            self._remember()
        # mark: redirect-reported-again
        elif name in self._to_notify_again:
            del self._to_notify_again[name]
        else:
            return
        self._outbox.send(name, ReportRedirects())

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        """Start the time after which an owner that is alive again is forgotten.

        This instance reports its redirects client by client, and those that succeeded only once the clients
        have copies. The owner stays on disk meanwhile, in case we die first.
        """
        if any(owner.gateway == name for owner in self._ours):
            self._alive_ns[name] = now_ns

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """Repeat a recent notification, which the restarted gateway has forgotten."""
        told_ns = self._notified_ns.pop(name, None)
        if told_ns is not None and now_ns - told_ns < _RECLAIM_NS:
            # mark: restarted-owner-told-again
            self._to_notify_again[name] = None
        self.gateway_alive(name, now_ns=now_ns)

    def _forget_ours(self, name: GatewayName) -> None:
        self._alive_ns.pop(name, None)
        before = len(self._ours)
        self._ours = {owner: None for owner in self._ours if owner.gateway != name}
        if len(self._ours) != before:
            self._remember()

    def _remember(self) -> None:
        owners = tuple({**self._ours, **self._earlier})
        self._outbox.do(RememberCalledOwners(owners=owners[:REDIRECTED_OWNERS_MAX]))
