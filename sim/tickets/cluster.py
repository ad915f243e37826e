"""A cluster whose clients run the client agent, which stores their tickets."""

from collections.abc import Iterable

from gossipsa.agent.connection import Connection
from gossipsa.agent.datagram import AgentDatagram
from gossipsa.agent.keeper import Keeper
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, decode_answer
from gossipsa.core.model.ticket_datagrams import channel_key, peek_datagram
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ikev2.sa_keys import child_keys_of
from sim.engine.virtual_clock import SECOND_NS
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.host import Host
from sim.world.network import Traffic

_LOOK_INTERVAL_NS = SECOND_NS // 4


class TicketCluster(Cluster):
    """A cluster with one client agent for each client. The agent survives reconnections.

    Attributes:
        agents: the client agents, by client.
    """

    def __init__(self, *args: object, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)  # type: ignore[arg-type]
        self.agents: dict[str, Keeper] = {}
        self._moved_ns: dict[str, int] = {}

    def connect(self, name: str, number: int, gateway: Host, *, address: IpAddress | None = None) -> Client:
        client = super().connect(name, number, gateway, address=address)
        if name not in self.agents:
            self.agents[name] = Keeper(entropy=self.streams.stream(name, "helper").randbytes)
            self.clock.every(_LOOK_INTERVAL_NS, lambda: self._look(name))
        return client

    def client_moved(self, client: Client, source: IpAddress, destination: IpAddress) -> None:
        self._moved_ns[client.name] = self.clock.now_ns
        super().client_moved(client, source, destination)

    def answerable_since_ns(self, client: Client) -> int:
        """Count from the client's last move too, because its earlier requests went to a dead gateway.

        A ticket may be requested only at the next pinhole keepalive, up to 20 s after the last fault.
        """
        return max(self.disturbed_ns, self._moved_ns.get(client.name, 0))

    def send_to_client_or_gateway(
        self, host: Host, destination: Endpoint, data: bytes, *, source: Endpoint, is_ike: bool
    ) -> None:
        client = self.client_at(destination.address, host)
        is_for_agent = is_ike and (peek_datagram(data) is not None or decode_answer(data) is not None)
        if client is None or not is_for_agent:
            super().send_to_client_or_gateway(host, destination, data, source=source, is_ike=is_ike)
            return
        agent = self.agents[client.name]

        def receive(arrived: bytes) -> None:
            if self.arrives(host, client, source, destination):
                agent.hear(source, arrived, now_ns=self.clock.now_ns)
                self._send(client, agent.take_due(self.clock.now_ns))

        self.network.send(host.name, client.name, Traffic.IKE, data, receive)

    def _look(self, name: str) -> None:
        client = self.clients[name]
        # The agent sleeps with its device, but its clock runs on. So it sends what is overdue when it wakes.
        if client.is_dismissed or client.is_asleep or not client.session.state.children:
            return
        agent = self.agents[name]
        agent.see([connection_of(client)])
        for connection in agent.tickets.without_key():
            agent.tickets.take_key(connection, channel_key_of(client))
        self._send(client, agent.take_due(self.clock.now_ns))

    def _send(self, client: Client, datagrams: Iterable[AgentDatagram]) -> None:
        for each in datagrams:
            if each.destination.address not in self._by_ike:
                # The address came from a corrupted response to a pinhole keepalive.
                continue
            self.send_from_client(client, each.data, each.destination.address, is_ike=True)


def connection_of(client: Client) -> Connection:
    """Return the connection as the client's strongSwan would list it."""
    state = client.session.state
    return Connection(
        name=client.name,
        local=client.endpoint,
        gateway=state.ike_sa.remote,
        keepalive=PinholeKeepalive(state.ike_sa.spis, state.children[-1].outbound_spi),
    )


def channel_key_of(client: Client) -> Secret:
    """Derive the agent's channel key from the keys of the client's outbound ESP SA."""
    state = client.session.state
    child = state.children[-1]
    ike_sa = next(each for each in state.ike_sas if each.spis == child.ike_spis)
    keys = child_keys_of(ike_sa, child)
    sending = keys.initiator_to_responder if child.we_initiated else keys.responder_to_initiator
    return channel_key(sending.encryption_key, sending.integrity_key)
