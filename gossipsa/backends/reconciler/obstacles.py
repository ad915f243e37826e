"""What on this host keeps a client from being installed. Takeovers and their prediction both ask here."""

from contextlib import suppress
from typing import NamedTuple

from gossipsa.backends.kernel.prefix import Prefix, host_prefix
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.traffic import Traffic, why_unblockable
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.replication.peer_index import PeerKeys, peer_keys
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState

LOOK_S = 2.0
_LOOKING_SHARE = 0.02
_SETTLED_S = 8.0
"""The core ignores refusals for some seconds after a change, so changes must be further apart than that."""
_WATCHED_MAX = 8_192
_AT_ONCE = 256


class Needs(NamedTuple):
    """What a client needs of a host. Unlike its state, this holds no keys."""

    client: ClientId
    traffic: tuple[Traffic, ...]
    virtual_ips: tuple[Prefix, ...]
    connection: str
    gateway: IpAddress


def needs_of(host: Host, client: ClientId, state: ClientState) -> Needs:
    ike_sa = state.ike_sa
    virtual_ips = tuple(map(host_prefix, ike_sa.virtual_addresses))
    return Needs(client, host.scopes.traffic(state), virtual_ips, ike_sa.connection, ike_sa.local.address)


def why_unfit(host: Host, needs: Needs) -> str | None:
    """Return a reason if the host's configuration or interfaces rule the client out."""
    for each in needs.traffic:
        if each.policy and not each.policy.has_script and each.scope in host.scopes.unusable:
            return IneligibleReason.NO_INTERFACE.because(
                f"{host.scopes.unusable[each.scope]}; set the interface up on every gateway, or in the "
                "child's updown script"
            )
    return why_unblockable(needs.traffic)


def why_in_use(host: Host, needs: Needs, *, ignored_peer: PeerKeys = ()) -> str | None:
    """Return a reason if the client would take the traffic of one that is served here."""
    for traffic in needs.traffic:
        is_leased = traffic.remote in needs.virtual_ips
        # A virtual IP has one route, whatever its scope.
        wanted = Traffic(traffic.remote, traffic.local) if is_leased else traffic
        for user in host.served.users_of(wanted, besides=needs.client):
            other = host.table.entries[user].state
            if ignored_peer and not set(ignored_peer).isdisjoint(peer_keys(other)):
                continue
            is_leased_twice = is_leased and user in host.served.users_of(traffic, besides=None)
            if is_leased_twice or not _belong_together(host, needs, other):
                return IneligibleReason.IN_USE.because(
                    f"another connection on this gateway uses {traffic.remote}"
                )
    return None


def _belong_together(host: Host, needs: Needs, other: ClientState) -> bool:
    """True for two connections of one service address, which one IKE daemon always serves side by side."""
    return (
        needs.connection != other.ike_sa.connection
        and needs.gateway == other.ike_sa.local.address
        and host.is_service_address(needs.gateway)
    )


class Forecast:
    """Predicts the obstacles to other gateways' clients, and notices when a prediction no longer holds.

    The core decides between two connections of one peer, so these are no obstacle to each other here.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._watched: dict[ClientId, tuple[Needs, PeerKeys, str | None]] = {}
        self._basis: object = None
        """The configuration and the interfaces at the first prediction that still stands."""
        self._settled_s = 0.0

    @property
    def is_watching(self) -> bool:
        """False on a host that cannot be watched. Only obstacles that never pass are predicted there."""
        return self._host.scopes.sources is not None

    def obstacle(self, client: ClientId, state: ClientState) -> str | None:
        host, needs = self._host, needs_of(self._host, client, state)
        self._basis = self._basis or (host.scopes.policies, host.scopes.unusable)
        self._watched.pop(client, None)
        if (reason := why_unfit(host, needs)) or not self.is_watching:
            return reason
        peer = peer_keys(state)
        reason = why_in_use(host, needs, ignored_peer=peer)
        # Road warriors are too many to watch. `doctor` reports pools that overlap.
        if reason or any(each.remote not in needs.virtual_ips for each in needs.traffic):
            self._watched[client] = (needs, peer, reason)
        return reason

    async def outdated(self) -> None:
        """Return once the core must ask about all its copies again."""
        runtime = self._host.runtime
        while True:
            began_s = runtime.now_s()
            with suppress(KernelError):
                await self._host.refresh_scopes()
            if began_s >= self._settled_s and await self._has_changed():
                self._watched, self._basis, self._settled_s = {}, None, began_s + _SETTLED_S
                return
            await runtime.sleep(min(max(LOOK_S, (runtime.now_s() - began_s) / _LOOKING_SHARE), _SETTLED_S))

    async def _has_changed(self) -> bool:
        host = self._host
        # The core does not say when it drops a copy, so the oldest predictions go.
        dropped = [self._watched.pop(client) for client in tuple(self._watched)[:-_WATCHED_MAX]]
        if any(reason for _, _, reason in dropped):
            return True
        for number, (needs, peer, reason) in enumerate(tuple(self._watched.values())):
            if number % _AT_ONCE == 0:
                await host.runtime.checkpoint()
            if why_in_use(host, needs, ignored_peer=peer) != reason:
                return True
        return self._basis not in (None, (host.scopes.policies, host.scopes.unusable))
