"""Everything in one run: gateways, clients, the network, traffic and the checkers.

Inner traffic is routed in the worst possible way: every gateway whose kernel has an SA for a client gets
packets for that client, regardless of routes.
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import IPv4Address
from typing import IO, Any, ClassVar, Protocol

import msgspec

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.settings import (
    AddressSettings,
    GatewaySettings,
    ReplicationSettings,
    TakeoverSettings,
)
from gossipsa.core.swim.settings import LAN, SwimSettings
from gossipsa.identifiers import BootId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState
from gossipsa.status import ClientStatus, GatewayStatus
from gossipsa.wire.keyring import Keyring
from sim.campaigns.standby import TakeoverPaths
from sim.engine.observations import (
    ClientConnected,
    ClientDismissed,
    ClientMoved,
    EspDelivered,
    Milestone,
    MilestoneReached,
    Observation,
)
from sim.engine.random_streams import RandomStreams
from sim.engine.trace import Trace
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS, VirtualClock
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_client import TimedClient
from sim.timers.timed_session import TimedSession
from sim.world.client import Client
from sim.world.driver import Driver
from sim.world.habits import Lull, Quirk, draw_habits
from sim.world.host import Host
from sim.world.ike_daemon import DaemonSession
from sim.world.ike_session import CHARON_WAITS_NS, SHORT_WAITS_NS
from sim.world.mesh_authority import START_S, MeshAuthority
from sim.world.nat import KEEPALIVE_NS
from sim.world.negotiation import client_name
from sim.world.network import Network, Traffic, Weather
from sim.world.process import Core, Process

MESH_PORT = 4600
IKE_PORT = 4500
SAMPLE_INTERVAL_NS = 100 * MILLISECOND_NS
_ROAMING_NETWORK = IPv4Address("198.18.0.0")
_WIRETAP_PACKETS = 128

_ZONES = 3
_SEEDS = 3
"""How many gateways are configured as seeds."""


class Watcher(Protocol):
    """The cluster's view of a checker or another observer."""

    @property
    def observes(self) -> tuple[type[Observation], ...]:
        """The observation types that `observe` receives."""

    def observe(self, observation: Observation) -> None:
        """Check one observation. Raises Violation."""

    def sample(self) -> None:
        """Check the cluster's state, every 100 ms. Raises Violation."""

    def settle(self) -> None:
        """Check the final state, after all repairs. Raises Violation."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSettings:
    """The parameters of a cluster, apart from its seed."""

    gateways: int = 4
    clients: int = 6
    weather: Weather = field(default_factory=Weather)
    packet_interval_ns: int = 100 * MILLISECOND_NS
    """The interval between ESP packets, for each client and direction."""
    peer_check_interval_ns: int = 2 * SECOND_NS
    """Between two empty INFORMATIONAL requests of a client."""
    quiet: float = 0.0
    """The share of clients that send no liveness checks, and so do not notice a dead gateway."""
    sites: float = 0.0
    """The share of clients that are sites, with a network behind them and no virtual IP."""
    connections_a_peer: int = 1
    """If above 1, groups of this many clients are one site, with one identity and several IKE_SAs."""
    quirks: tuple[tuple[str, Quirk], ...] = ()
    """Pairs of a client's name and one of its quirks."""
    shares_lanes: bool = True
    """False turns rule R11 off, which makes lanes scarce."""
    rekey_interval_ns: int | None = None
    """The interval between a client's rekeys, every third of which is of the IKE_SA; None for never."""
    connect_after_ns: int = 300 * MILLISECOND_NS
    """From the start until the first client may connect."""
    is_watched: bool = True
    """False disables the sampling, ten times a second, for checkers and charts."""
    calm_records_ns: int = 0
    """While no node reports anything, samples reuse the gateways' records for this long."""
    swim: SwimSettings = LAN
    replication: ReplicationSettings = field(default_factory=ReplicationSettings)
    takeover: TakeoverSettings = field(default_factory=TakeoverSettings)
    import_delay_max_ns: int = SECOND_NS // 4
    """The IKE daemon imports a client within this time after its takeover. With 0, it installs the client."""
    arms: bool = True
    """Whether standbys are armed (rule R12). That needs delayed imports."""
    forwards_early: bool = True
    """Whether each service address is in one place (rule R10), as with `lan`, and unlike with `route`."""
    ike_waits_ns: tuple[int, ...] = CHARON_WAITS_NS
    """How long a gateway's IKE daemon waits after each transmission of a request."""
    lifetimes: Mapping[str, Lifetimes] = field(default_factory=dict)
    """By client: the gateways' settings for its connection. If empty, no IKE daemon or client has timers."""
    own_lifetimes: Mapping[str, Lifetimes] = field(default_factory=dict)
    """By client: its own settings."""

    def with_short_timers(self) -> ClusterSettings:
        """Let retries and rekeys come sooner, so that more of them meet a fault."""
        takeover = msgspec.structs.replace(
            self.takeover, hold_retry_ns=4 * SECOND_NS, rekey_delay_ns=2 * SECOND_NS
        )
        return replace(self, takeover=takeover, ike_waits_ns=SHORT_WAITS_NS)


class Cluster:
    """Gateways `g1`, `g2`, ... and clients `c1`, `c2`, ..., clients spread evenly.

    Args:
        make_core, make_driver: replaced by tests that plant bugs.
        clock: to run beside another cluster.
    """

    make_host: ClassVar[type[Host]] = Host

    def __init__(
        self,
        settings: ClusterSettings,
        *,
        seed: int,
        make_core: Callable[..., Core] = Gateway,
        make_driver: Callable[..., Driver] = Driver,
        make_client: Callable[..., Client] = Client,
        copy_trace_to: IO[str] | None = None,
        clock: VirtualClock | None = None,
    ) -> None:
        self.settings = settings
        self.clock = clock or VirtualClock()
        self.streams = RandomStreams(seed)
        self.trace = Trace(self.clock, copy_to=copy_trace_to)
        self.network = Network(
            clock=self.clock, streams=self.streams, trace=self.trace, weather=settings.weather
        )
        self.watchers: list[Watcher] = []
        """Must be complete before `start`."""
        self.is_excused: Callable[[str, str], bool] = lambda *_: False
        """Is asked, with the names of a client and a checker, whether a known cause has struck."""
        self._observers: dict[type[Observation], tuple[Watcher, ...]] = {}
        self.clients: dict[str, Client] = {}
        self.disturbed_ns = self.clock.now_ns
        """When something was last broken or repaired."""
        self._make_core = make_core
        self._make_driver = make_driver
        self._make_client = make_client
        if settings.lifetimes:
            self._make_client = self._make_timed_client
        self.paths = TakeoverPaths()
        self.hosts = {
            name: self.make_host(
                name,
                ike_address=IPv4Address("192.0.2.0") + number,
                mesh=Endpoint(IPv4Address("10.255.0.0") + number, MESH_PORT),
                world=self,
                clock=self.clock,
                trace=self.trace,
                random_stream=self.streams.stream,
            )
            for number, name in ((number, f"g{number}") for number in range(1, settings.gateways + 1))
        }
        for host in self.hosts.values():
            host.import_delay_max_ns, host.arms = settings.import_delay_max_ns, settings.arms
            host.forwards_early, host.ike_waits_ns = settings.forwards_early, settings.ike_waits_ns
            host.lifetimes, host.saved_lifetimes = dict(settings.lifetimes), {}
            host.named_peers = frozenset(name for name, quirk in settings.quirks if quirk is Quirk.NAMED)
        self._by_mesh = {host.mesh: host for host in self.hosts.values()}
        self._by_ike = {host.ike_address: host for host in self.hosts.values()}
        self._by_client_address: dict[IpAddress, Client] = {}
        self._address_of: dict[str, IpAddress] = {}
        """By client: its current outer address."""
        self._carriers: dict[IpAddress, dict[Host, None]] = {}
        """By inner address: the hosts that have or had SAs for it. Only they are sent packets for it."""
        self._ever_at: dict[str, str] = {}
        """By outer address: the client that has or had it. Clients never share an address."""
        self.wiretap: dict[str, deque[bytes]] = {}
        """By client: its latest ESP packets, recorded for replay attacks."""
        self.authority = MeshAuthority(self.streams.stream("authority").randbytes)
        for number, host in enumerate(self.hosts.values(), start=1):
            zone = f"z{number % _ZONES}" if settings.gateways > _ZONES else host.name
            host.enrolment = self.authority.enrol(host.name, zone=zone)
        self.connections = 0
        self.told_to_reconnect: list[Client] = []
        """The connections that an RFC 5685 REDIRECT has ended."""
        self.reconnected: set[str] = set()
        """The clients that have replaced their first connection."""
        self._speaks: Host | None = None
        """The sender of the ESP packet that is being delivered to a client."""
        self._roams = 0
        self._sampled: dict[str, dict[str, ClientStatus]] | None = None
        """The cached result of `records`, during one round of sampling."""
        self._last_records: tuple[int, int, dict[str, dict[str, ClientStatus]]] = (0, 0, {})
        self.rekey_times = {
            (name, child): each.rekey_time
            for name in (f"c{number}" for number in range(1, settings.clients + 1))
            for lifetimes in (settings.lifetimes.get(name, Lifetimes()),)
            for child, each in (("", lifetimes), ("net", lifetimes.child))
        }
        """The `rekey_time` values for runs without `lifetimes`, where only gossipsa acts on them."""
        self.configured_children: dict[str, ChildSa] = {}
        self.started_at: dict[str, str] = {}
        """The gateway that each client connected to."""

    # Running.

    def start(self) -> None:
        """Powers all gateways on, and lets clients connect soon after."""
        for host in self.hosts.values():
            delay_ns = host.random_stream("power on").randrange(200 * MILLISECOND_NS)
            self.clock.after(delay_ns, host.power_on)
        for number in range(1, self.settings.clients + 1):
            name, gateway = f"c{number}", self.first_gateway(number)
            random = self.streams.stream(name, "connect")
            delay_ns = self.settings.connect_after_ns + random.randrange(700 * MILLISECOND_NS)
            self.clock.after(delay_ns, self._connecting(name, number, gateway))
        if self.settings.is_watched:
            self.clock.every(SAMPLE_INTERVAL_NS, self._sample)

    def first_gateway(self, number: int) -> Host:
        """Return the gateway to which the client with this number connects."""
        peer = (number - 1) // self.settings.connections_a_peer
        return self.hosts[f"g{peer % len(self.hosts) + 1}"]

    def run_for(self, duration_ns: int) -> None:
        """Advance the virtual time. Raises Violation."""
        self.clock.run_until(self.clock.now_ns + duration_ns)

    def stop_watching(self) -> None:
        """Detach all checkers and other watchers."""
        self.watchers.clear()
        self._observers.clear()

    def connect(self, name: str, number: int, gateway: Host, *, address: IpAddress | None = None) -> Client:
        """Connect a client to a running gateway. A client that reconnects keeps its virtual IP."""
        assert gateway.ike_daemon is not None
        if name in self.clients:
            self.clients[name].leave()
            self.reconnected.add(name)
        endpoint = Endpoint(IPv4Address("198.51.100.0") + number, IKE_PORT)
        quirks = frozenset(each for of, each in self.settings.quirks if of == name)
        is_host = not quirks.isdisjoint({Quirk.HOST, Quirk.ANDROID})
        habits = draw_habits(
            self.streams.stream(name, "habits"),
            number,
            quiet=self.settings.quiet,
            sites=0 if is_host else self.settings.sites,
            connections_a_peer=1 if is_host else self.settings.connections_a_peer,
        ).with_quirks(quirks)
        state = gateway.ike_daemon.connect(
            name,
            local=Endpoint(address or self.address_of(gateway), IKE_PORT),
            remote=endpoint,
            habits=habits,
        )
        self.connections += 1
        random = self.streams.stream(name, "client", self.connections)
        client = self._make_client(name, state, world=self, clock=self.clock, random=random)
        self.clients[name] = client
        self.started_at[name] = gateway.name
        self._put_at(client, endpoint.address)
        self.observe(ClientConnected(client=name, gateway=gateway.name))
        client.take_habits(habits)
        client.session.reconnect = lambda to: self._follow_redirect(client, number, to)
        self._generate_traffic(client)
        return client

    def _make_timed_client(self, name: str, state: ClientState, **named: Any) -> Client:
        tell = partial(self.note_milestone, name)
        return TimedClient(name, state, lifetimes=self.settings.own_lifetimes, tell=tell, **named)

    def _follow_redirect(self, client: Client, number: int, to: IpAddress) -> None:
        """Reconnect a client to the address in a REDIRECT, as soon as an IKE daemon answers there."""

        def attempt() -> None:
            host = self.host_at(to, client)
            is_reached = host.is_own(to) and self.network.passes(client.name, host.name, Traffic.IKE)
            if self.clients[client.name] is not client:
                return
            if is_reached and not host.is_paused and host.ike_daemon is not None:
                self.connect(client.name, number, host)
            else:
                self.clock.after(SECOND_NS, attempt)

        self.trace.note(client.name, f"told to reconnect to {to}")
        self.told_to_reconnect.append(client)
        self.clock.after(SECOND_NS // 5, attempt)

    def roam(self, name: str, *, behind_nat: bool | None = None) -> None:
        """Give a client a new outer address. The old one becomes unreachable."""
        client = self.clients[name]
        if client.is_dismissed:
            return
        self._roams += 1
        endpoint = Endpoint(_ROAMING_NETWORK + self._roams, IKE_PORT)
        self._put_at(client, endpoint.address)
        client.roam(endpoint, behind_nat=behind_nat)
        self.trace.note(name, f"roamed to {endpoint.address}")

    def replay_traffic(self, name: str) -> None:
        """Replay all recorded packets of a client to its current gateway."""
        client = self.clients[name]
        host = self.gateway_of(client)
        for packet in tuple(self.wiretap.get(name, ())):
            host.receive_esp(packet, client.endpoint, client.gateway)

    def _put_at(self, client: Client, address: IpAddress) -> None:
        former = self._address_of.get(client.name)
        if former is not None:
            self._by_client_address.pop(former, None)
        self._address_of[client.name] = address
        self._by_client_address[address] = client
        self._ever_at[str(address)] = client.name

    # Queries.

    def gateway_of(self, client: Client) -> Host:
        """The gateway that the client talks to."""
        return self.host_at(client.gateway, client)

    def gateway_side(self, client: Client) -> DaemonSession | None:
        """Return the other end of the client's current IKE_SA, on the host that gets the client's packets."""
        spis = client.session.state.ike_sa.spis
        sessions = self.gateway_of(client).ike_daemon or ()
        return next((known for known in sessions if known.state.ike_sa.spis == spis), None)

    def address_of(self, gateway: Host) -> IpAddress:
        """Return the address to which the gateway's clients connect."""
        return gateway.ike_address

    def host_at(self, address: IpAddress, client: Client) -> Host:
        """Return the host that receives what the client sends to an address."""
        return self._by_ike[address]

    def can_be_at(self, client: Client, host: Host) -> bool:
        """Return False if the client cannot be served at any address of this host."""
        return client.gateway == host.ike_address or client.admits(host.ike_address)

    def is_home(self, client: str, gateway: str) -> bool:
        """Return whether failback leads the client to this gateway."""
        return self.started_at[client] == gateway

    def address_holders(self) -> dict[str, list[str]]:
        """Return the holders of each service address."""
        return {}

    def running(self) -> list[Host]:
        """Hosts whose gossipsa runs."""
        return [
            host
            for host in self.hosts.values()
            if host.is_up and not host.is_paused and host.process is not None and host.process.is_running
        ]

    def statuses(self, asked_max: int | None = None) -> dict[str, GatewayStatus]:
        """Return the status of every running gossipsa, or of the first `asked_max`."""
        asked = self.running()[:asked_max]
        return {host.name: host.process.status() for host in asked if host.process is not None}

    def client_statuses(self) -> dict[str, tuple[ClientStatus, ...]]:
        """Return the client records of every running gossipsa."""
        return {
            host.name: host.process.client_statuses() for host in self.running() if host.process is not None
        }

    def records(self) -> dict[str, dict[str, ClientStatus]]:
        """Return the records of the clients' current connections, by client and running gateway."""
        return self._sampled if self._sampled is not None else self._by_client(self.client_statuses())

    def is_stalled_with(self, client: str) -> bool:
        """Return whether a stalled gossipsa has a record of the client."""
        still: dict[str, tuple[ClientStatus, ...]] = {
            host.name: host.process.client_statuses()
            for host in self.hosts.values()
            if host.process is not None and host not in self.running()
        }
        return bool(self._by_client(still)[client])

    def _by_client(
        self, statuses: Mapping[str, tuple[ClientStatus, ...]]
    ) -> dict[str, dict[str, ClientStatus]]:
        found: dict[str, dict[str, ClientStatus]] = {name: {} for name in self.clients}
        for gateway, entries in statuses.items():
            for entry in entries:
                client = self._ever_at.get(entry.remote.rsplit(":", 1)[0])
                if client is None or not self.clients[client].is_meant_by(entry):
                    # The record is of an abandoned connection, which its gateway cleans up by itself.
                    continue
                known = found[client].get(gateway)
                # A client that was lost and found again has two records for a while.
                if known is None or known.role != "owner":
                    found[client][gateway] = entry
        return found

    def reaches(self, host: Host, client: Client) -> bool:
        """True if IKE and ESP pass between them, both ways."""
        return not client.is_asleep and all(
            self.network.passes(host.name, client.name, traffic) for traffic in (Traffic.IKE, Traffic.ESP)
        )

    def serves(self, host: Host, client: Client) -> bool:
        """True if packets for the client leave the gateway."""
        return host.is_up and host.kernel.serves(
            self.endpoint_towards(host, client).address, client.inner_address
        )

    def endpoint_towards(self, host: Host, client: Client) -> Endpoint:
        """Return the client's endpoint as the gateway sees it."""
        return client.endpoint

    def client_at(self, address: IpAddress, host: Host) -> Client | None:
        """Return the client that receives what the host sends to an address."""
        return self._by_client_address.get(address)

    def arrives(self, host: Host, client: Client, source: Endpoint, destination: Endpoint) -> bool:
        """Return whether a packet that has crossed the network still finds the client."""
        is_there = self.client_at(destination.address, host) is client
        return is_there and client.hears(source.address, destination.port)

    def gateway_at(self, address: IpAddress, host: Host) -> Host | None:
        """Return the gateway that receives what the host sends to an address."""
        return self._by_ike.get(address)

    # HostWorld

    def send_mesh(self, host: Host, destination: Endpoint, data: bytes) -> None:
        target = self._by_mesh.get(destination)
        if target is None:
            # No host has this address.
            return
        self.network.send(
            host.name,
            target.name,
            Traffic.MESH,
            data,
            partial(target.receive_mesh, source=host.mesh),
        )

    def send_frame(self, host: Host, destination: Endpoint, data: bytes) -> None:
        target = self._by_mesh.get(destination)
        if target is None:
            return
        if target.process is None:
            # Connection refused.
            self.network.break_streams(host.name, target.name)
            return
        process = target.process

        def deliver(arrived: bytes) -> None:
            if target.process is process:
                target.receive_frame(arrived)

        self.network.send_frame(host.name, target.name, data, deliver)

    def send_to_client_or_gateway(
        self, host: Host, destination: Endpoint, data: bytes, *, source: Endpoint, is_ike: bool
    ) -> None:
        traffic = Traffic.IKE if is_ike else Traffic.ESP
        other = self.gateway_at(destination.address, host)
        client = self.client_at(destination.address, host)

        def receive_ike(client: Client, arrived: bytes) -> None:
            if self.arrives(host, client, source, destination):
                client.receive_ike(arrived, source)

        def receive_esp(client: Client, arrived: bytes) -> None:
            if self.arrives(host, client, source, destination):
                self._speaks = host
                client.receive_esp(arrived, source.address)

        if other is not None:
            there = Endpoint(destination.address, IKE_PORT)
            self.network.send(
                host.name,
                other.name,
                traffic,
                data,
                lambda arrived: other.receive_ike(arrived, source, there),
            )
        elif client is not None and is_ike:
            self.network.send(
                host.name, client.name, traffic, data, lambda arrived: receive_ike(client, arrived)
            )
        elif client is not None:
            self.network.send(
                host.name,
                client.name,
                traffic,
                data,
                lambda arrived: receive_esp(client, arrived),
            )

    def observe(self, observation: Observation) -> None:
        kind = type(observation)
        observers = self._observers.get(kind)
        if observers is None:
            observers = tuple(watcher for watcher in self.watchers if issubclass(kind, watcher.observes))
            self._observers[kind] = observers
        for watcher in observers:
            watcher.observe(observation)

    def note_milestone(self, node: str, session: TimedSession, milestone: Milestone, spi: int) -> None:
        client, spis = client_name(session.state), session.state.ike_sa.spis
        if milestone is Milestone.IKE_NEGOTIATED and (current := self.clients.get(client)) is not None:
            both = {str(each.spis) for each in session.state.ike_sas}
            if current.session.knows(session.state.ike_sas[-2:][0].spis):
                current.ike_spis_ever |= both
        if milestone not in (Milestone.IKE_NEGOTIATED, Milestone.SA_NEGOTIATED):
            self.trace.note(node, f"{milestone} of {client}")
        self.observe(MilestoneReached(milestone=milestone, client=client, node=node, ike_spis=spis, spi=spi))

    def start_process(self, host: Host, boot: BootId) -> Process:
        assert host.enrolment is not None
        keyring = Keyring(
            keys=host.enrolment.keys,
            identity=host.enrolment.identity,
            trust=host.trust or host.enrolment.trust,
            unix_s=START_S + self.clock.now_ns // SECOND_NS,
        )
        settings = GatewaySettings(
            ike_addresses=(host.ike_address,),
            ike_port=IKE_PORT,
            mesh_endpoint=host.mesh,
            seeds=tuple(other.mesh for other in list(self.hosts.values())[:_SEEDS]),
            swim=self.settings.swim,
            replication=self.settings.replication,
            takeover=self.settings.takeover,
            addresses=self.address_settings(host),
            shares_lanes=self.settings.shares_lanes,
        )
        core = self._make_core(
            settings=settings,
            keyring=keyring,
            boot=boot,
            random=host.random_stream("choices", host.starts),
            entropy=host.random_stream("entropy", host.starts).randbytes,
            remembered=host.members,
            called_owners=host.redirected_owners,
            is_hybrid=False,
        )
        driver = self._make_driver(host, boot=host.starts)
        process = Process(
            core,
            boot=boot,
            clock=self.clock,
            host_clock=host.host_clock,
            random=host.random_stream("scheduling", host.starts),
            carry_out=driver.carry_out,
        )
        driver.process = process
        return process

    def address_settings(self, host: Host) -> AddressSettings:
        """Return a gateway's service address settings."""
        return AddressSettings()

    def sends_in_udp(self, source: Endpoint) -> bool | None:
        for client in self.clients.values():
            if client.endpoint is source and not client.session.is_updating:
                return client.session.is_behind_nat
        return None

    def client_heard(self, client: str, host: Host) -> None:
        self.clients[client].heard_ns = self.clock.now_ns

    def may_carry(self, host: Host, inner_address: IpAddress) -> None:
        self._carriers.setdefault(inner_address, {})[host] = None

    def break_streams(self, host: Host) -> None:
        self.network.break_streams(host.name)

    # ClientWorld

    def send_from_client(self, client: Client, data: bytes, to: IpAddress, *, is_ike: bool) -> None:
        if client.is_asleep:
            return
        if client.nat is not None:
            client.nat.peers.add(to)
        host = self.host_at(to, client)
        source = self.endpoint_towards(host, client)
        if is_ike:
            there = Endpoint(to, IKE_PORT)
            self.network.send(
                client.name,
                host.name,
                Traffic.IKE,
                data,
                lambda arrived: self.hear_client(client, host, arrived, source, there),
            )
        else:
            self.wiretap.setdefault(client.name, deque(maxlen=_WIRETAP_PACKETS)).append(data)
            self.network.send(
                client.name,
                host.name,
                Traffic.ESP,
                data,
                lambda arrived: host.receive_esp(arrived, source, to),
            )

    def hear_client(
        self, client: Client, host: Host, data: bytes, source: Endpoint, destination: Endpoint
    ) -> None:
        """Deliver a client's IKE message to a gateway."""
        host.receive_ike(data, source, destination)

    def client_received(self, client: Client, source: IpAddress, serial: int) -> None:
        assert self._speaks is not None
        gateway = self._speaks.name
        self._mark_served(client.name, gateway)
        self.observe(EspDelivered(client=client.name, gateway=gateway, serial=serial))

    def answerable_since_ns(self, client: Client) -> int:
        """Return the time before which IKE requests between a client and its gateway may have been lost."""
        return self.disturbed_ns

    def client_moved(self, client: Client, source: IpAddress, destination: IpAddress) -> None:
        before, after = self._by_ike[source].name, self._by_ike[destination].name
        self.trace.note(client.name, f"moved from {before} to {after}")
        self.observe(ClientMoved(client=client.name, source=before, destination=after))

    def client_dismissed(self, client: Client) -> None:
        self.trace.note(client.name, "dismissed")
        self.observe(ClientDismissed(client=client.name, gateway=self.gateway_of(client).name))

    # Traffic and time.

    def _connecting(self, name: str, number: int, gateway: Host) -> Callable[[], None]:
        def connect() -> None:
            if gateway.ike_daemon is not None:
                self.connect(name, number, gateway)

        return connect

    def _generate_traffic(self, client: Client) -> None:
        random = self.streams.stream(client.name, "traffic", self.connections)
        interval_ns = self.settings.packet_interval_ns
        serial = 0

        def to_client() -> None:
            if client.is_dismissed or Lull.IDLE in client.lulls:
                return
            for host in tuple(self._carriers.get(client.inner_address, ())):
                host.send_inner(client.name, client.inner_address)

        def from_client() -> None:
            nonlocal serial
            serial += 1
            client.send_data(serial)

        def check_peer() -> None:
            if not client.is_dismissed and not client.lulls:
                client.session.check_peer()

        rekeys = 0

        def rekey() -> None:
            nonlocal rekeys
            rekeys += 1
            if client.is_dismissed:
                return
            if rekeys % 3 == 0:
                client.session.rekey_ike()
                return
            # The client has no CHILD_SA while it replaces one that the gateway has lost.
            for child in client.session.state.children[-1:]:
                client.session.rekey_child(child.outbound_spi)

        self.clock.every(interval_ns, to_client, first_ns=random.randrange(interval_ns))
        self.clock.every(interval_ns, from_client, first_ns=random.randrange(interval_ns))
        self.clock.every(KEEPALIVE_NS, client.keep_nat_alive, first_ns=KEEPALIVE_NS)
        check_ns = self.settings.peer_check_interval_ns
        if client.asks:
            self.clock.every(check_ns, check_peer, first_ns=random.randrange(check_ns))
        rekey_ns = self.settings.rekey_interval_ns
        if rekey_ns is not None:
            self.clock.every(rekey_ns, rekey, first_ns=random.randrange(rekey_ns))

    def _mark_served(self, client: str, gateway: str) -> None:
        self.trace.mark(client, gateway[1:][-1])

    def _sample_records(self) -> dict[str, dict[str, ClientStatus]]:
        notes, until_ns, records = self._last_records
        if notes != self.trace.notes_taken or self.clock.now_ns >= until_ns:
            records = self.records()
            is_calm = notes == self.trace.notes_taken
            until_ns = self.clock.now_ns + (self.settings.calm_records_ns if is_calm else 0)
            self._last_records = self.trace.notes_taken, until_ns, records
        return records

    def _sample(self) -> None:
        for host in self.hosts.values():
            self.trace.mark(host.name, host.symbol)
        for client in self.clients.values():
            if self.clock.now_ns - client.served_ns > 5 * SAMPLE_INTERVAL_NS:
                self.trace.mark(client.name, "-")
        if not self.watchers:
            return
        # All watchers sample the same moment, so the records are collected once.
        self._sampled = self._sample_records()
        try:
            for watcher in self.watchers:
                watcher.sample()
        finally:
            self._sampled = None


def settle(watchers: Iterable[Watcher]) -> None:
    """Run the final check of every watcher. Raises Violation."""
    for watcher in watchers:
        watcher.settle()
