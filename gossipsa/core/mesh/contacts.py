"""Tracks the endpoints of other gateways: those that they publish, and those that they were heard from.

It also opens TCP connections in advance, and saves members' endpoints for the next start.
"""

from collections.abc import Callable, Iterable

from gossipsa.core.mesh.introductions import REMEMBERED_MAX
from gossipsa.core.model.effects import OpenStream, RememberMembers
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.swim.member import Place
from gossipsa.identifiers import Endpoint, GatewayInstance, GatewayName

_REMEMBER_INTERVAL_NS = 10_000_000_000
_REMEMBER_FIRST_NS = 1_000_000_000


class Contacts:
    """The endpoints of other gateways.

    Args:
        seeds: the configured seeds, which need not be saved.
        remembered: the endpoints that the previous instance saved.
    """

    def __init__(self, seeds: tuple[Endpoint, ...], remembered: tuple[Endpoint, ...]) -> None:
        self.remembered = remembered[:REMEMBERED_MAX]
        self._seeds = frozenset(seeds)
        self._introduced: dict[GatewayName, Endpoint] = {}
        # The instance that last sent an authenticated packet, and its source.
        self._heard: dict[GatewayName, tuple[GatewayInstance, Endpoint]] = {}
        self._opened: dict[GatewayName, Endpoint] = {}
        self._kept = self.remembered
        self._remember_ns: int | None = None

    def set_seeds(self, seeds: tuple[Endpoint, ...], *, now_ns: int) -> None:
        """Replace the seeds that are configured as addresses.

        Members that were found by DNS name are remembered like any other, so a restart works without DNS.
        """
        if frozenset(seeds) != self._seeds:
            self._seeds = frozenset(seeds)
            self.members_changed(now_ns=now_ns)

    def introduced(self, name: GatewayName, source: Endpoint) -> None:
        """Record the endpoint from which a gateway's identity was presented. It is not authenticated."""
        self._introduced[name] = source

    def heard(self, sender: GatewayInstance, source: Endpoint) -> None:
        """Record the source of an authenticated UDP packet."""
        self._heard[sender.gateway] = (sender, source)

    def heard_over_stream(self, sender: GatewayInstance) -> None:
        """Record an authenticated TCP frame. It has no source endpoint, so use that of the introduction."""
        known, place = self._heard.get(sender.gateway), self._introduced.get(sender.gateway)
        if place is not None and (known is None or known[0].boot != sender.boot):
            self._heard[sender.gateway] = (sender, place)

    def forget(self, name: GatewayName) -> None:
        """Forget a gateway that is no longer a member."""
        for known in (self._introduced, self._heard, self._opened):
            known.pop(name, None)

    def endpoint(self, name: GatewayName, member: Place | None) -> Endpoint | None:
        """Return where to send to a gateway: normally the endpoint that it publishes.

        The endpoint that it was heard from is used instead if that was another instance, which has not
        published one yet, or another address family: a dual-stack gateway publishes only one endpoint, which
        a single-stack gateway may be unable to reach.
        """
        heard = self._heard.get(name)
        if member is not None and (
            heard is None
            or (heard[0].boot == member[0] and type(heard[1].address) is type(member[1].address))
        ):
            return member[1]
        if heard is not None:
            return heard[1]
        return self._introduced.get(name)

    def endpoints(self, name: GatewayName, member: Place | None) -> tuple[Endpoint, ...]:
        """Return the endpoints to try for a handshake: `endpoint`, and that of the last introduction."""
        places = (self.endpoint(name, member), self._introduced.get(name))
        return tuple(dict.fromkeys(place for place in places if place is not None))

    def open_streams(
        self,
        partners: Iterable[GatewayName],
        *,
        endpoint_of: Callable[[GatewayName], Endpoint | None],
        outbox: Outbox,
    ) -> None:
        """Open TCP connections to those replicas and owners that are new or have a new endpoint."""
        opened = {}
        for name in partners:
            endpoint = endpoint_of(name)
            if endpoint is None:
                continue
            opened[name] = endpoint
            if self._opened.get(name) != endpoint:
                outbox.do(OpenStream(to=name, destination=endpoint))
        self._opened = opened

    def members_changed(self, *, now_ns: int) -> None:
        """Schedule saving the members' endpoints: after 1 s if none are saved yet, otherwise after 10 s."""
        if self._remember_ns is None:
            self._remember_ns = now_ns + (_REMEMBER_INTERVAL_NS if self._kept else _REMEMBER_FIRST_NS)

    def next_deadline_ns(self) -> int | None:
        return self._remember_ns

    def is_due(self, *, now_ns: int) -> bool:
        """Return True if `remember` should be called."""
        return self._remember_ns is not None and now_ns >= self._remember_ns

    def remember(self, live: Iterable[Endpoint], *, outbox: Outbox) -> None:
        """Save the endpoints of live members. If none is left, keep the previous list."""
        self._remember_ns = None
        found = tuple(endpoint for endpoint in live if endpoint not in self._seeds)[:REMEMBERED_MAX]
        if found and found != self._kept:
            self._kept = found
            outbox.do(RememberMembers(endpoints=found))
