"""A cluster in which every client is behind a symmetric NAT.

The NAT maps a client to a different address for each gateway, admits only replies, and drops a mapping after
30 s without outbound traffic. With `has_agents`, each client runs the client agent.
"""

from ipaddress import IPv4Address

from gossipsa.agent.connection import Connection
from gossipsa.agent.pinhole_keeper import PinholeKeeper
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, decode_answer, encode_keepalive
from gossipsa.identifiers import Endpoint, IpAddress
from sim.engine.virtual_clock import SECOND_NS
from sim.world.client import Client
from sim.world.cluster import IKE_PORT, Cluster, ClusterSettings
from sim.world.host import Host
from sim.world.network import Traffic

_REMEMBERED_NS = 30 * SECOND_NS
_NAT_NETWORK = IPv4Address("203.0.113.0")
LIAR = Endpoint(IPv4Address("192.88.99.1"), IKE_PORT)
_LOOK_INTERVAL_NS = SECOND_NS // 2


class MasqueradedCluster(Cluster):
    """A cluster that passes all client traffic through NAT mappings."""

    def __init__(self, settings: ClusterSettings, *, seed: int, has_agents: bool) -> None:
        super().__init__(settings, seed=seed)
        self._has_agents = has_agents
        self._seen_at: dict[tuple[str, str], Endpoint] = {}
        """By client and gateway: the client's public endpoint."""
        self._mappings: dict[tuple[str, str], int] = {}
        """By client and gateway: when the NAT mapping expires."""
        self._keepers: dict[str, PinholeKeeper] = {}

    def connect(self, name: str, number: int, gateway: Host, *, address: IpAddress | None = None) -> Client:
        client = super().connect(name, number, gateway, address=address)
        for host in self.hosts.values():
            endpoint = client.endpoint
            if host is not gateway:
                endpoint = Endpoint(_NAT_NETWORK + len(self._seen_at), IKE_PORT)
            self._seen_at[name, host.name] = endpoint
            self._ever_at[str(endpoint.address)] = name
        self._mappings[name, gateway.name] = self.clock.now_ns + _REMEMBERED_NS
        if self._has_agents:
            self._keepers[name] = PinholeKeeper()
            self.clock.every(_LOOK_INTERVAL_NS, lambda: self._look(client))
        return client

    def endpoint_towards(self, host: Host, client: Client) -> Endpoint:
        return self._seen_at[client.name, host.name]

    def client_at(self, address: IpAddress, host: Host) -> Client | None:
        for (name, gateway), endpoint in self._seen_at.items():
            if gateway == host.name and endpoint.address == address:
                is_open = self.clock.now_ns < self._mappings.get((name, gateway), 0)
                return self.clients[name] if is_open else None
        return None

    def send_from_client(self, client: Client, data: bytes, to: IpAddress, *, is_ike: bool) -> None:
        self._mappings[client.name, self._by_ike[to].name] = self.clock.now_ns + _REMEMBERED_NS
        super().send_from_client(client, data, to, is_ike=is_ike)

    def send_to_client_or_gateway(
        self, host: Host, destination: Endpoint, data: bytes, *, source: Endpoint, is_ike: bool
    ) -> None:
        client = self.client_at(destination.address, host)
        if client is not None and is_ike and decode_answer(data) is not None:
            keeper = self._keepers[client.name]
            self.network.send(
                host.name, client.name, Traffic.IKE, data, lambda arrived: _hear(keeper, source, arrived)
            )
            return
        super().send_to_client_or_gateway(host, destination, data, source=source, is_ike=is_ike)

    def lie(self, name: str) -> None:
        """Send all gateways a forged pinhole keepalive, as an attacker who knows the client's SPIs could."""
        keepalive = _connection(self.clients[name]).keepalive
        for host in self.hosts.values():
            host.receive_ike(encode_keepalive(keepalive), LIAR, Endpoint(host.ike_address, IKE_PORT))

    def _look(self, client: Client) -> None:
        if self.clients[client.name] is not client or client.is_dismissed:
            return
        keeper = self._keepers[client.name]
        keeper.see([_connection(client)] if client.session.state.children else [])
        for keepalive in keeper.take_due(self.clock.now_ns):
            self.send_from_client(client, keepalive.data, keepalive.destination.address, is_ike=True)


def _connection(client: Client) -> Connection:
    state = client.session.state
    return Connection(
        name=client.name,
        local=client.endpoint,
        gateway=state.ike_sa.remote,
        keepalive=PinholeKeepalive(state.ike_sa.spis, state.children[-1].outbound_spi),
    )


def _hear(keeper: PinholeKeeper, source: Endpoint, data: bytes) -> None:
    keeper.hear(source, data)
