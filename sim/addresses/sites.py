"""Two data centres with one routed service address, and a server at each.

The first half of the gateways is at site a, and the rest at site b. Routers choose the announcement with the
highest epoch, and see a change only after a delay. In a partition of the sites, each client reaches the site
nearest to it if that announces the address, and each server sees only the client routes of its own site.
"""

from dataclasses import replace
from functools import partial
from typing import Any

from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import IpAddress
from sim.addresses.service_cluster import SERVICE_NETWORK, ServiceCluster, ServiceHost
from sim.checkers.checker import Checker, Patience
from sim.engine.virtual_clock import MICROSECOND_NS, MILLISECOND_NS, SECOND_NS
from sim.world.client import Client
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.host import Host
from sim.world.network import Traffic, Weather

_HOME = "g1"
_LAN_NS, _WAN_NS = 200 * MICROSECOND_NS, 8 * MILLISECOND_NS
_ROUTING_NS = 50 * MILLISECOND_NS
_HOLD_TIME_NS = 30 * SECOND_NS
"""How long BGP keeps the announcement of a gateway that has fallen silent."""
_CONNECT_AFTER_NS = 2 * SECOND_NS
_UNANSWERED_NS = 5 * SECOND_NS


class SiteHost(ServiceHost):
    """A gateway that gets a client's traffic only if a server's route leads to it."""

    _lan: SitesCluster

    def _take(self, address: IpAddress, counter: int) -> None:
        if address == self._lan.address:
            super()._take(address, counter)

    def send_inner(self, client: str, inner_address: IpAddress) -> None:
        if self.name in self._lan.next_hops(client).values():
            super().send_inner(client, inner_address)


class SitesCluster(ServiceCluster):
    """All clients connect to g1's service address. Odd ones are near site a, and even ones near site b.

    Attributes:
        convergence_ns: how long the routers take to follow a change of the address's announcements.
    """

    make_host = SiteHost

    def __init__(self, settings: ClusterSettings, **named: Any) -> None:
        super().__init__(replace(settings, connect_after_ns=_CONNECT_AFTER_NS), **named)
        self.address = self.hosts[_HOME].home
        self.convergence_ns = 0
        self._site = {name: "ab"[2 * index >= len(self.hosts)] for index, name in enumerate(self.hosts)}
        self._announced: dict[str, int] = {_HOME: 0}
        """The epoch counter of each announcement, as the gateways have sent it."""
        self._routes = dict(self._announced)
        """The same, as the routers have it."""
        self._online_ns: dict[str, int] = {}
        self._replied_ns: dict[str, int] = {}
        for one, host in self.hosts.items():
            host.enrolment = self.authority.enrol(one, site=self._site[one])
            for other in self.hosts:
                self.network.set_latency(
                    one, other, _LAN_NS if self._site[one] == self._site[other] else _WAN_NS
                )
        self.clock.every(_ROUTING_NS, self._follow_announcements)

    def site_of(self, node: str) -> str:
        return self._site.get(node) or "ba"[int(node[1:]) % 2]

    @property
    def is_partitioned(self) -> bool:
        """True if no gateway reaches one at the other site."""
        return bool(self.network.cuts) and not any(
            self.network.passes(one, other, Traffic.MESH)
            for one in self.hosts
            for other in self.hosts
            if self._site[one] < self._site[other]
        )

    def next_hops(self, client: str) -> dict[str, str | None]:
        """Return, by site, the gateway to which its server sends a client's traffic."""
        behind, is_partitioned = self.clients[client].behind, self.is_partitioned
        routes = {
            name: generation
            for name, host in self.hosts.items()
            if host.is_up and (generation := host.kernel.route_generations().get(behind)) is not None
        }
        return {
            site: max(
                (name for name in routes if not is_partitioned or self._site[name] == site),
                key=routes.__getitem__,
                default=None,
            )
            for site in "ab"
        }

    def _follow_announcements(self) -> None:
        before, now_ns = dict(self._announced), self.clock.now_ns
        for name, host in self.hosts.items():
            if host.is_up and not host.is_paused:
                self._online_ns[name] = now_ns
                self._announced.pop(name, None)
                if self.address in host.has:
                    self._announced[name] = host.has[self.address]
            elif now_ns - self._online_ns.get(name, 0) > _HOLD_TIME_NS:
                self._announced.pop(name, None)
        if self._announced != before:
            self.clock.after(self.convergence_ns, partial(self._converge, dict(self._announced)))

    def _converge(self, routes: dict[str, int]) -> None:
        if routes:
            self._routes, self.disturbed_ns = routes, self.clock.now_ns

    def _leads_to(self, node: str, address: IpAddress) -> ServiceHost | None:
        if node in self.hosts and address in self.hosts[node].has:
            return self.hosts[node]
        near = self.site_of(node) if self.is_partitioned else ""
        best = max(self._routes, key=lambda name: (self._site[name] == near, self._routes[name]))
        return None if best == node else self.hosts[best]

    # Overrides of `ServiceCluster`.

    def address_settings(self, host: Host) -> AddressSettings:
        return AddressSettings(own=(self.address,) if host.name == _HOME else (), takes=(SERVICE_NETWORK,))

    def address_holders(self) -> dict[str, list[str]]:
        return {str(self.address): self.holders_of(self.address)}

    def can_be_at(self, client: Client, host: Host) -> bool:
        return self.gateway_of(client) is host and super().can_be_at(client, host)

    def client_received(self, client: Client, source: IpAddress, serial: int) -> None:
        """Only the server that gets the client's packets replies. Packets of the other one are no service."""
        super().client_received(client, source, serial)
        assert self._speaks is not None
        if self._speaks.name == self.next_hops(client.name)[self._site[self.gateway_of(client).name]]:
            self._replied_ns[client.name] = self.clock.now_ns
        client.received_ns = self._replied_ns.get(client.name, 0)

    def first_gateway(self, number: int) -> Host:
        return self.hosts[_HOME]


class RepliesArrive(Checker):
    """A client whose packets a gateway forwards gets the replies, also in a partition."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, Patience())
        self._unanswered_ns: dict[str, int] = {}

    def sample(self) -> None:
        is_lossy = self.cluster.network.weather != Weather()
        for name, client in self.cluster.clients.items():
            is_forwarded = self.now_ns - client.heard_ns < SECOND_NS and not client.lulls
            if is_lossy or not is_forwarded or self.now_ns - client.received_ns < SECOND_NS:
                self._unanswered_ns.pop(name, None)
                continue
            since_ns = max(self._unanswered_ns.setdefault(name, self.now_ns), self.cluster.disturbed_ns)
            if self.now_ns - since_ns > _UNANSWERED_NS:
                gateway = self.cluster.gateway_of(client).name
                self.object_for(name, f"{name} sends through {gateway}, and gets no replies")
