"""Guards this gateway's clients while a gateway that it cannot see might take them over.

In a partition, the former owner does not learn that a client has moved. Its charon eventually drops the
client's policies, while the inner network still sends here. The guards must be in place by then, so they must
not affect a client that is still served. Virtual IPs get a route guard. Other traffic gets a guard policy
with the same selector as charon's policy.
"""

from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.guards.home_networks import HomeNetworks
from gossipsa.backends.guards.traffic import Match, policies_of, traffic_of
from gossipsa.backends.kernel.backend import ClientRoute, Destination, SaId
from gossipsa.backends.kernel.prefix import host_prefix
from gossipsa.backends.kernel.scope import PLAIN, Scope
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.netlink.rules import any_source
from gossipsa.backends.reconciler.client_parts import client_routes
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause
from gossipsa.daemon.features.guards.absent_clients import CLIENT_LINGER_S
from gossipsa.daemon.features.refusals import Refusals
from gossipsa.daemon.features.task import Daemon
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

_LOOK_S, _AT_ONCE = 1.0, 256
_YIELDS_S = 5.0
"""How long a failover to this gateway goes first."""
_RENEW_S = CLIENT_LINGER_S / 5

type SetPolicies = Callable[[Set[Match]], None]


async def guard_unseen_moves(daemon: Daemon, kernel: XfrmKernel, set_policies: SetPolicies) -> None:
    """Guard the clients while a gateway is out of sight, and until routes have had time to follow them."""
    refusals = Refusals(daemon, "guard-refused", "guards for a partition")

    def is_in_doubt() -> bool:
        return not all(map(daemon.inspection.has_left, daemon.missing_gateways()))

    async def update(guards: UnseenMoves) -> None:
        try:
            await guards.update(now_s=trio.current_time())
            refusals.note("")
        except KernelError as error:
            refusals.note(str(error))

    while True:
        await trio.sleep(_LOOK_S)
        if not is_in_doubt():
            # This removes the guards of the last doubt, or of the last instance.
            await update(UnseenMoves(kernel, set_policies, {}))
        while not is_in_doubt():  # noqa: ASYNC110
            await trio.sleep(_LOOK_S)
        guards = UnseenMoves(kernel, set_policies, {it.client: it.state for it in daemon.owned.records()})
        with daemon.owned.listening(guards.client_changed):
            until_s = trio.current_time() + CLIENT_LINGER_S
            while trio.current_time() < until_s:
                await trio.sleep(_LOOK_S)
                if is_in_doubt():
                    until_s = trio.current_time() + CLIENT_LINGER_S
                with trio.move_on_after(_YIELDS_S):
                    while daemon.is_moving_clients():  # noqa: ASYNC110
                        await trio.sleep(_LOOK_S)
                await update(guards)


@dataclass(frozen=True, slots=True)
class _Tunnels:
    """A client's traffic, apart from that to its virtual IPs."""

    policies: frozenset[Match]
    outer: frozenset[Match]
    sites: tuple[ClientRoute, ...]


class UnseenMoves:
    """The guards of one period of doubt.

    Args:
        set_policies: replaces the guard policies.
        clients: those that this gateway owns.
    """

    def __init__(
        self, kernel: XfrmKernel, set_policies: SetPolicies, clients: Mapping[ClientId, ClientState]
    ) -> None:
        self._kernel, self._set_policies = kernel, set_policies
        self._unread = dict(clients)
        self._addresses = HomeNetworks()
        self._addresses.publish(())
        self._written_version = -1
        self._served: dict[ClientId, _Tunnels] = {}
        self._dropped: list[_Tunnels] = []
        self._sites: dict[Destination, ClientRoute] = {}
        """Those whose tunnel has gone. They are guarded as after a known move."""
        self._outer_until_s: dict[Match, float] = {}
        self._policies: Set[Match] = frozenset()
        self._review_s = 0.0

    def client_changed(self, change: OwnedClientChanged) -> None:
        """Learn from the record of an owned client. Never blocks."""
        if change.after is not None:
            self._unread[change.client] = change.after.state
            return
        self._unread.pop(change.client, None)
        if tunnels := self._served.pop(change.client, None):
            self._review_s = 0.0
            if change.cause is not OwnershipCause.MOVED:
                self._dropped.append(tunnels)

    async def update(self, *, now_s: float) -> None:
        """Bring the kernel up to date. Raises KernelError."""
        async for clients in in_turns(tuple(self._unread), _AT_ONCE):
            await self._read({each: self._unread[each] for each in clients if each in self._unread})
        if (version := self._addresses.version) != self._written_version:
            networks = [each.to_network() for each in self._addresses.networks()]
            for ip in (4, 6):
                own = [each for each in networks if each.version == ip]
                sources = [any_source(ip)] if own else []
                await self._kernel.guard_networks("unseen moves", ip, sources=sources, destinations=own)
            self._written_version = version
        if now_s >= self._review_s:
            await self._review(now_s)

    async def _read(self, states: Mapping[ClientId, ClientState]) -> None:
        policies = {client: policies_of(state) for client, state in states.items()}
        ids = [sa for each in policies.values() for sa in each]
        scopes = await self._kernel.scopes_of(ids) if ids else {}
        for client, state in states.items():
            leased = [each for each in state.ike_sa.virtual_addresses if each != state.ike_sa.remote.address]
            self._addresses.add(map(host_prefix, leased))
            tunnels = _tunnels_of(state, policies[client], scopes)
            if tunnels is None or self._unread.get(client) is not state:
                continue
            del self._unread[client]
            before = self._served.pop(client, None)
            if tunnels.policies or tunnels.outer or tunnels.sites:
                self._served[client] = tunnels
            if before != self._served.get(client):
                self._review_s = 0.0
                self._dropped += filter(None, [before])

    async def _review(self, now_s: float) -> None:
        """A dropped site gets its route guard before its guard policies go."""
        self._review_s = now_s + _RENEW_S
        dropped, self._dropped = self._dropped, []
        served = tuple(self._served.values())
        sites = {route.destination for each in served for route in each.sites}
        outer = {match for each in served for match in each.outer}
        back = [*(self._sites.keys() & sites)]
        self._sites |= {route.destination: route for each in dropped for route in each.sites}
        self._sites = {at: route for at, route in self._sites.items() if at not in sites}
        self._outer_until_s |= {match: now_s + CLIENT_LINGER_S for each in dropped for match in each.outer}
        self._outer_until_s = {
            it: s for it, s in self._outer_until_s.items() if now_s < s and it not in outer
        }
        policies = {match for each in served for match in each.policies}.union(self._outer_until_s)
        self._replace_policies(policies.union(self._policies))
        await self._kernel.end_departures(back)
        for error in await self._kernel.guard_departing([*self._sites.values()]) if self._sites else ():
            if error is not None:
                self._review_s = 0.0
                raise error
        self._replace_policies(policies)

    def _replace_policies(self, policies: Set[Match]) -> None:
        self._policies = policies
        self._set_policies(policies)


def _tunnels_of(
    state: ClientState, policies: Mapping[SaId, list[Match]], scopes: Mapping[SaId, Scope]
) -> _Tunnels | None:
    """None until the kernel has the SAs.

    A policy with a mark or an interface gets no guard, which would drop packets before they get either.
    """
    if not policies:
        return _Tunnels(frozenset(), frozenset(), ())
    if not policies.keys() <= scopes.keys():
        return None
    return _Tunnels(
        policies=frozenset(
            match for sa, matches in policies.items() if scopes[sa] == PLAIN for match in matches
        ),
        outer=frozenset(traffic_of(state).outer),
        sites=tuple(route for route in client_routes(state) if not route.is_leased),
    )
