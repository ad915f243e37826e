"""A cluster whose clients connect to service addresses, on a network that may route them wrongly.

A gateway that takes an address announces it to every node that it reaches, so the two sides of a partition
may send to different gateways. Nodes normally switch when the holder is gone and another host answers for the
address. Faults can keep a stale neighbour entry or route, or make it flap.
"""

from collections import deque
from functools import partial
from ipaddress import IPv4Network
from typing import Any

from gossipsa.backends.addresses.lan import LanBackend
from gossipsa.core.addresses.probes import is_address_probe
from gossipsa.core.model.effects import AddressEffect, FreezeIke, ListenForClients, ProveAddress, TakeAddress
from gossipsa.core.model.inputs import AddressesThere, AddressFailed, AddressLeft, AddressTaken, ClientHeard
from gossipsa.core.model.settings import AddressSettings
from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis
from sim.engine.observations import ClientMoved
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.world.client import Client
from sim.world.cluster import IKE_PORT, Cluster
from sim.world.host import Host
from sim.world.ike_daemon import DaemonSession
from sim.world.network import Traffic
from sim.world.process import Process

SERVICE_NETWORK = IPv4Network("192.0.2.128/25")
_FROM_OWN_TO_SERVICE = 128
_STEP_MIN_NS = 1 * MILLISECOND_NS
_STEP_MAX_NS = 20 * MILLISECOND_NS
_PAUSED_NS = 5 * MILLISECOND_NS
_REMOVED_NS = 200 * MILLISECOND_NS
"""SAs that were unblocked when their address left have sent a packet, or are removed, within this time."""


class ServiceHost(Host):
    """A gateway with a service address of its own.

    Attributes:
        home: its own service address.
        has: the service addresses on its interface, with their epoch counters.
        denies: requests to add an address fail.
        is_unreachable: no packet for a service address gets here, as when a provider filters the route.
        drops_ike: a firewall rule has closed both IKE ports, at all of the host's addresses.
        stopped: what it has silenced for a planned move, since it last took an address.
    """

    def __init__(self, name: str, *, world: ServiceCluster, **parts: Any) -> None:
        super().__init__(name, world=world, **parts)
        self.home: IpAddress = self.ike_address + _FROM_OWN_TO_SERVICE
        self.has: dict[IpAddress, int] = {}
        self.denies = self.is_unreachable = self.drops_probes = self.drops_ike = False
        self.stopped: set[IkeSpis | IpAddress] = set()
        self._lan = world
        self._free_at_ns: dict[IpAddress, int] = {}
        self._wanted: dict[IpAddress, AddressEffect] = {}
        self._queued: dict[IpAddress, deque[AddressEffect]] = {}
        self._awaited: dict[IpAddress, frozenset[IpAddress | int]] = {}
        self._left_ns: dict[IpAddress, int] = {}
        self._held_at_power_off: set[IpAddress] = set()

    def is_own(self, address: IpAddress) -> bool:
        return super().is_own(address) or address in SERVICE_NETWORK

    def is_here(self, address: IpAddress) -> bool:
        """Return whether this host accepts packets for the address."""
        return address == self.ike_address or (address in self.has and not self.is_unreachable)

    def power_on(self) -> None:
        """Boot, and take the home address unless it is in use, as `gossipsa addresses boot` does."""
        holder = self._lan.gateway_at(self.home, self)
        if holder is None or not self._lan.network.passes(self.name, holder.name, Traffic.IKE):
            self._take(self.home, 0)
        self._held_at_power_off.clear()
        super().power_on()

    def power_off(self) -> None:
        super().power_off()
        self._held_at_power_off.update(self.has)
        self.has.clear()
        self._awaited.clear()

    def start_process(self) -> None:
        before = self.process
        super().start_process()
        if self.process is not None and self.process is not before:
            self._wanted.clear()
            self._queued.clear()
            self._awaited.clear()
            addresses, counters = tuple(self.has), tuple(self.has.values())
            self.process.feed(
                AddressesThere(
                    addresses=addresses,
                    counters=counters,
                    is_in_one_place=self.forwards_early,
                    can_probe=True,
                    route_generations=800,
                )
            )

    def may_forward_early(self, address: IpAddress, client: str) -> bool:
        is_held = address in self.has or self.clock.now_ns < self._left_ns.get(address, 0) + _REMOVED_NS
        last = self._lan.last_gateway(client)
        return is_held and (self.forwards_early or address not in {*last.has, *last._held_at_power_off})

    def freeze(self, effect: FreezeIke, process: Process) -> None:
        if effect.awaits_reports:
            self.stopped.update(subject for subject, _ in effect.frozen)
        super().freeze(effect, process)

    def change_address(self, effect: AddressEffect, process: Process) -> None:
        address = effect.address
        if isinstance(effect, ProveAddress):
            return
        if isinstance(effect, ListenForClients):
            self._awaited[address] = frozenset((*effect.sources, *effect.spis) if effect.sources else ())
            return
        self._wanted[address] = effect
        step_ns = self.random_stream("address", address, self.clock.now_ns).randrange(
            _STEP_MIN_NS, _STEP_MAX_NS
        )
        at_ns = max(self.clock.now_ns, self._free_at_ns.get(address, 0)) + step_ns
        self._free_at_ns[address] = at_ns
        self._queued.setdefault(address, deque()).append(effect)
        self.clock.at(at_ns, partial(self._change, address, process))

    def receive_ike(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        if not self.drops_ike:
            super().receive_ike(data, source, destination)

    def send_ike_message(self, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        # A kernel sends nothing from an address that it does not have.
        if self.is_here(source.address) and is_address_probe(data):
            self._lan.send_probe(self, source, destination, data)
        elif self.is_here(source.address):
            self._lan.note_question(self.name, data)
            super().send_ike_message(source, destination, data)

    def client_dismissed(self, daemon_session: DaemonSession) -> None:
        if not self._lan.has_left_unnoticed(daemon_session.name, self):
            super().client_dismissed(daemon_session)

    def _change(self, address: IpAddress, process: Process) -> None:
        """Carry out the oldest effect on an address. Like the daemon, keep their order across a stall."""
        if not process.is_running:
            if process.is_alive:
                self.clock.after(_PAUSED_NS, partial(self._change, address, process))
            return
        effect = self._queued[address].popleft()
        if not isinstance(effect, TakeAddress):
            self.has.pop(address, None)
            self._left_ns[address] = self.clock.now_ns
            process.feed(AddressLeft(address=address))
        elif self.denies:
            process.feed(AddressFailed(address=address, reason="the host denies it"))
        else:
            self._take(address, effect.epoch.counter)
            for after_s in LanBackend.announced_after_s:
                self.clock.after(int(after_s * SECOND_NS), partial(self._announce, effect, process))
            process.feed(AddressTaken(address=address))

    def _take(self, address: IpAddress, counter: int) -> None:
        if address not in self.has:
            self.stopped.clear()
        self.has[address] = counter
        self._lan.announce(address, self)

    def _announce(self, effect: AddressEffect, process: Process) -> None:
        """Repeat the announcement, unless a later effect on the address has superseded this one."""
        is_wanted = self._wanted.get(effect.address) is effect and effect.address in self.has
        if is_wanted and process.is_running:
            self._lan.announce(effect.address, self)

    def _receive_ike(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        if self.is_here(destination.address):
            self._note_packet(source, destination.address)
            super()._receive_ike(data, source, destination)

    def _receive_esp(self, packet: bytes, source: Endpoint, destination: IpAddress) -> None:
        if self.is_here(destination):
            self._note_packet(source, destination, int.from_bytes(packet[:4]))
            super()._receive_esp(packet, source, destination)

    def _note_packet(self, source: Endpoint, destination: IpAddress, spi: int = 0) -> None:
        awaited = self._awaited.get(destination, frozenset())
        if source.address in awaited or spi in awaited:
            self._feed(ClientHeard(source=source, destination=Endpoint(destination, IKE_PORT), spi=spi))


class ServiceCluster(Cluster):
    """A cluster of `ServiceHost`s that tracks where each node sends packets for each service address."""

    make_host = ServiceHost
    hosts: dict[str, ServiceHost]  # type: ignore[assignment]

    def __init__(self, *arguments: Any, **named: Any) -> None:
        self._led_to: dict[tuple[str, IpAddress], ServiceHost] = {}
        """By node and service address: the host that the node sends to."""
        self._kept: dict[IpAddress, int] = {}
        """By service address: the time until which nodes ignore announcements."""
        self._served_by: dict[str, str] = {}
        """By client: the gateway that it answered last."""
        self._askers: dict[tuple[bytes, int, int], set[str]] = {}
        """By IKE_SA, message ID and exchange: the gateways that sent such a request."""
        self._answered: set[tuple[bytes, int, int]] = set()
        super().__init__(*arguments, **named)

    # The location of addresses.

    def announce(self, address: IpAddress, host: ServiceHost) -> None:
        """Point every node that the host reaches to this host for the address."""
        if self.clock.now_ns < self._kept.get(address, 0):
            return
        for name in (*self.clients, *self.hosts):
            if name == host.name or not self.network.is_cut(host.name, name, Traffic.ESP):
                self._led_to[name, address] = host

    def send_probe(self, host: ServiceHost, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        other = self.gateway_at(destination.address, host)
        if other is not None and not host.drops_probes:
            deliver = partial(other.receive_ike, data, source, destination)
            self.network.send_aside(host.name, other.name, Traffic.IKE, deliver)

    def holders_of(self, address: IpAddress) -> list[str]:
        """Return the running hosts that have the address."""
        return [host.name for host in self.hosts.values() if host.is_up and address in host.has]

    def last_gateway(self, client: str) -> ServiceHost:
        """Return the gateway that the client has answered last."""
        return self.hosts[self._served_by[client]]

    def address_holders(self) -> dict[str, list[str]]:
        return {str(host.home): self.holders_of(host.home) for host in self.hosts.values()}

    def keep_neighbours(self, name: str, duration_ns: int) -> None:
        """Keep sending a gateway's service address to the same hosts, ignoring announcements."""
        self._kept[self.hosts[name].home] = self.clock.now_ns + duration_ns

    def waver(self, name: str, interval_ns: int, duration_ns: int) -> None:
        """Send packets for a gateway's service address to each running host in turn."""
        address, end_ns = self.hosts[name].home, self.clock.now_ns + duration_ns
        self._kept[address] = end_ns

        def change(number: int) -> None:
            if self.clock.now_ns < end_ns:
                able = [host for host in self.hosts.values() if host.is_up]
                for node in (*self.clients, *self.hosts) if able else ():
                    self._led_to[node, address] = able[number % len(able)]
                self.clock.after(interval_ns, partial(change, number + 1))

        change(0)

    def has_left_unnoticed(self, client: str, host: Host) -> bool:
        """Return whether the client has left the host in a way that the host could not know of.

        The host's IKE daemon may then reuse a message ID, and delete its stale IKE_SA. That is harmless only
        if the gateway that the client confirmed last still serves it. The host cannot know of that gateway if
        it has no record, or cannot see the gateway.
        """
        other = self.hosts[self._served_by[client]]
        if other is host or not self.serves(other, self.clients[client]):
            return False
        known = self.records()[client].get(host.name)
        # A client that was just found in the IKE daemon has no complete record yet.
        has_record = known is not None and known.role == "owner" and bool(known.inbound_spis)
        if not has_record or host.process is None or other not in self.running():
            return True
        members = host.process.status().members
        return not any(member.name == other.name and member.state == "alive" for member in members)

    def _leads_to(self, node: str, address: IpAddress) -> ServiceHost | None:
        known = self._led_to.get((node, address))
        if known is not None and known.is_up and address in known.has:
            return known
        if self.clock.now_ns < self._kept.get(address, 0):
            return known
        # The known host is gone. The node queries again, and any running host with the address answers.
        for host in self.hosts.values():
            is_running = host.is_up and not host.is_paused
            if is_running and address in host.has and self.network.passes(node, host.name, Traffic.ESP):
                self._led_to[node, address] = host
                return host
        return known

    # Overrides of `Cluster`.

    def address_of(self, gateway: Host) -> IpAddress:
        # A client connects to any service address of the gateway, or else to its fixed address.
        return next(iter(self.hosts[gateway.name].has), gateway.ike_address)

    def address_settings(self, host: Host) -> AddressSettings:
        return AddressSettings(own=(self.hosts[host.name].home,), takes=(SERVICE_NETWORK,))

    def host_at(self, address: IpAddress, client: Client) -> Host:
        if address not in SERVICE_NETWORK:
            return super().host_at(address, client)
        host = self._leads_to(client.name, address)
        assert host is not None
        return host

    def gateway_at(self, address: IpAddress, host: Host) -> Host | None:
        if address not in SERVICE_NETWORK:
            return super().gateway_at(address, host)
        return self._leads_to(host.name, address)

    def is_home(self, client: str, gateway: str) -> bool:
        # The client may have connected to this gateway's address while another gateway held it.
        return super().is_home(client, gateway) or self.clients[client].gateway == self.hosts[gateway].home

    def can_be_at(self, client: Client, host: Host) -> bool:
        address = client.gateway
        if address not in SERVICE_NETWORK:
            return super().can_be_at(client, host)
        is_kept = self.clock.now_ns < self._kept.get(address, 0)
        if is_kept and self._led_to.get((client.name, address)) is not host:
            # The client's packets go elsewhere, whatever is announced.
            return False
        # The IKE daemon's session may be stale. Only a record lets the host redirect the client.
        is_known = self._served_by[client.name] == host.name or host.name in self.records()[client.name]
        # If the holder's kernel refuses requests, no other gateway can step in.
        return self.hosts[host.name].is_here(address) and is_known and not any(host.refusals.values())

    def connect(self, name: str, number: int, gateway: Host, *, address: IpAddress | None = None) -> Client:
        self._served_by[name] = gateway.name
        client = super().connect(name, number, gateway, address=address)
        if client.gateway in SERVICE_NETWORK:
            self._led_to[name, client.gateway] = self.hosts[gateway.name]
        return client

    def hear_client(
        self, client: Client, host: Host, data: bytes, source: Endpoint, destination: Endpoint
    ) -> None:
        """Deliver a client's message. A response moves the client to the gateway that sent the request."""
        before = self._served_by[client.name]
        is_heard = host.is_up and self.hosts[host.name].is_here(destination.address)
        is_asked = is_heard and self._is_first_answer(host, data)
        # The last response of an abandoned connection does not move the next one.
        is_current = client is self.clients[client.name]
        if is_asked and is_current and host.name != before and destination.address in SERVICE_NETWORK:
            self._came_to(client, host)
        super().hear_client(client, host, data, source, destination)

    def note_question(self, gateway: str, data: bytes) -> None:
        """Record the sender of an IKE request. Responses and IKE_SA_INIT are ignored."""
        header = decode_header(data)
        if not header.is_response and header.exchange != ExchangeType.IKE_SA_INIT:
            self._askers.setdefault((header.spi_i, header.message_id, header.exchange), set()).add(gateway)

    def _is_first_answer(self, host: Host, data: bytes) -> bool:
        """Return whether this is the first response to a request, arriving at a gateway that sent it."""
        try:
            header = decode_header(data)
        except PeerError:
            return False
        question = (header.spi_i, header.message_id, header.exchange)
        is_asked = header.is_response and host.name in self._askers.get(question, ())
        if not is_asked or question in self._answered:
            return False
        self._answered.add(question)
        return True

    def client_moved(self, client: Client, source: IpAddress, destination: IpAddress) -> None:
        """Note a confirmed address update, which may lead to the same gateway as before."""
        host = self.host_at(destination, client)
        if host.name != self._served_by[client.name]:
            self._came_to(client, host)

    def client_heard(self, client: str, host: Host) -> None:
        """After stop-and-copy, a client is asked nothing, so its traffic shows the move."""
        if (
            host.name != self._served_by[client]
            and self._was_stopped(self.clients[client])
            and host.ike_daemon is not None
            and host.ike_daemon.serves(client)
        ):
            self._came_to(self.clients[client], host)
        super().client_heard(client, host)

    def _was_stopped(self, client: Client) -> bool:
        last = self.last_gateway(client.name)
        return client.session.state.ike_sa.spis in last.stopped and client.gateway not in last.has

    def _came_to(self, client: Client, host: Host) -> None:
        was_stopped = self._was_stopped(client)
        before, self._served_by[client.name] = self._served_by[client.name], host.name
        self.trace.note(client.name, f"moved from {before} to {host.name}")
        self.observe(
            ClientMoved(client=client.name, source=before, destination=host.name, was_stopped=was_stopped)
        )
