"""A gateway host: a kernel, an IKE daemon and a gossipsa process.

Either daemon can die alone, and the kernel then keeps its SAs. A power cut loses everything but the disk.
"""

import hashlib
from collections import OrderedDict, deque
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Protocol

from gossipsa.backends.kernel.backend import IkeDatagram, SaId
from gossipsa.backends.memory.sad import InboundDrop, OpenedPacket, Operation
from gossipsa.backends.reconciler.packet_limits import creator_limit, needs_limit
from gossipsa.core.addresses.probes import is_address_probe
from gossipsa.core.model import inputs
from gossipsa.core.model.dates import spi_of
from gossipsa.core.model.effects import AddressEffect, FreezeIke, Report
from gossipsa.core.model.ends import SessionEnd
from gossipsa.core.model.inputs import (
    AddressProbeReceived,
    EndsRestored,
    EspSample,
    HeardOfTicket,
    PinholeKeepaliveReceived,
    RekeyTimesListed,
)
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.core.model.pinhole_datagrams import decode_answer, decode_keepalive
from gossipsa.core.model.ticket_datagrams import peek_datagram
from gossipsa.errors import PeerError
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Endpoint, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.header import HEADER_BYTES, decode_header
from gossipsa.ikev2.liveness import is_probe_response
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ikev2.registry import PayloadType
from gossipsa.ipsec.esp import peek_esp
from gossipsa.ipsec.security_association import ChildSa, SaCounters
from gossipsa.wire.trust import TrustList
from sim.campaigns.standby import TakeoverPaths
from sim.engine.observations import (
    ClientDismissed,
    ClientForgotten,
    DrainChanged,
    EspAccepted,
    EspSent,
    EventReported,
    FaultInjected,
    IkeSealed,
    Milestone,
    Observation,
    SentUnsealed,
)
from sim.engine.trace import Trace
from sim.engine.virtual_clock import MICROSECOND_NS, SECOND_NS, VirtualClock
from sim.install.step_faults import StepFaults
from sim.install.witness import Witness
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_daemon import TimedIkeDaemon
from sim.timers.timed_kernel import TimedKernel
from sim.timers.timed_session import TimedSession
from sim.tracking.checks import TrackedChecks
from sim.world.client import SERIAL_BYTES
from sim.world.host_clock import HostClock
from sim.world.ike_daemon import DaemonSession, SimulatedIkeDaemon
from sim.world.ike_filter import SimulatedIkeFilter
from sim.world.ike_session import CHARON_WAITS_NS
from sim.world.kernel import SimulatedKernel
from sim.world.mesh_authority import Enrolment
from sim.world.nat import KEEPALIVE
from sim.world.process import Process
from sim.world.restart_store import SimulatedRestartStore, StoreFault

COUNTER_INTERVAL_NS = SECOND_NS
_EVENT_DELAY_NS = 400 * MICROSECOND_NS
"""From the IKE daemon, over the HA socket, to the core."""
_FILTER_DELAY_NS = 2_000 * MICROSECOND_NS
_HANG_NOTICED_NS = 1_250_000 * MICROSECOND_NS
"""The daemon polls charon twice a second, and waits a second for the answer."""
_RECONNECTED_NS = 50_000 * MICROSECOND_NS
_PROBES_MAX = 256
BACKLOG_MAX = 4096
_UPTIME_MAX_NS = 3_600 * SECOND_NS
_SK_HEADER_BYTES = 4
_IV_BYTES = 8


class HostWorld(Protocol):
    """The calls that a host makes to the cluster."""

    paths: TakeoverPaths
    configured_children: dict[str, ChildSa]
    rekey_times: dict[tuple[str, str], int]

    def send_mesh(self, host: Host, destination: Endpoint, data: bytes) -> None: ...

    def send_frame(self, host: Host, destination: Endpoint, data: bytes) -> None: ...

    def send_to_client_or_gateway(
        self, host: Host, destination: Endpoint, data: bytes, *, source: Endpoint, is_ike: bool
    ) -> None: ...

    def observe(self, observation: Observation) -> None: ...

    def note_milestone(self, node: str, session: TimedSession, milestone: Milestone, spi: int) -> None: ...

    def start_process(self, host: Host, boot: BootId) -> Process:
        """Create the core and the driver of a new process."""

    def client_heard(self, client: str, host: Host) -> None:
        """The kernel accepted an ESP packet of the client."""

    def sends_in_udp(self, source: Endpoint) -> bool | None:
        """Whether the client at an endpoint encapsulates its ESP. None while that may be changing."""

    def break_streams(self, host: Host) -> None: ...

    def may_carry(self, host: Host, inner_address: IpAddress) -> None:
        """Note that the host may send packets for that inner address from now on."""


class Host:
    """One gateway. `name` is the gateway's name too."""

    def __init__(
        self,
        name: str,
        *,
        ike_address: IpAddress,
        mesh: Endpoint,
        world: HostWorld,
        clock: VirtualClock,
        trace: Trace,
        random_stream: Callable[..., Random],
    ) -> None:
        self.name = GatewayName(name)
        self.ike_address = ike_address
        self.mesh = mesh
        self.clock = clock
        self.is_up = False
        self.is_paused = False
        self.host_clock = HostClock(clock, uptime_ns=random_stream(name, "uptime").randrange(_UPTIME_MAX_NS))
        self.kernel: SimulatedKernel
        self.ike_daemon: SimulatedIkeDaemon | None = None
        self.process: Process | None = None
        self.ike_filter = SimulatedIkeFilter(clock)
        self.has_nftables = self.reports_unknown_keys = self.has_restart_store = True
        self.starts = 0
        self.drops_esp = False
        self.forwards_in_udp: dict[int, bool] = {}
        """By inbound SPI, the encapsulation of the SAs that gossipsa has added without the IKE daemon."""
        """True while a firewall rule does so."""
        self._samples: dict[bytes, EspSample] = {}
        self.enrolment: Enrolment | None = None
        self.trust: TrustList | None = None
        """The trust list on disk, if any."""
        self.members: tuple[Endpoint, ...] = ()
        """The members' endpoints, as stored on disk."""
        self.redirected_owners: tuple[GatewayInstance, ...] = ()
        """The owners whose clients this gateway has redirected, as stored on disk."""
        self.ends: tuple[SessionEnd, ...] = ()
        """The ended sessions, as stored on disk."""
        self.restart_store = SimulatedRestartStore()
        self._unconfirmed: list[DaemonSession] = []
        self.read_backlog: Callable[[], None] | None = None
        """Set once gossipsa has looked for its clients."""
        self.deleted_unseen: list[DaemonSession] = []
        """The clients whose deletions wait in the supervisor's HA socket."""
        self.is_drained = False
        """Whether the gateway is drained, as stored on disk."""
        self.checks: TrackedChecks | None = None
        """None unless the schedule makes checks fail."""
        self._world = world
        self._trace = trace
        self._random_stream = random_stream
        self._backlog: list[Callable[[], None]] = []
        self._probes_awaited: OrderedDict[bytes, GatewayName] = OrderedDict()
        self._serial = 0
        self._powered = 0
        self._ike_daemons = 0
        self.refusals: dict[Operation, deque[int]] = {}
        """By operation: the errors with which the kernel will fail gossipsa's next requests."""
        self.has_refused = False
        self.step_faults = StepFaults()
        self._hangs = 0
        self._awaits_ike_daemon: Process | None = None
        """The process that has found the IKE daemon hung."""
        self.paths = world.paths
        # The cluster sets these six from its `ClusterSettings`.
        self.import_delay_max_ns: int
        self.named_peers: frozenset[str]
        self.arms: bool
        self.forwards_early: bool
        self.ike_waits_ns: tuple[int, ...]
        self.lifetimes: dict[str, Lifetimes]
        self.saved_lifetimes: dict[str, Lifetimes]
        """The operator's edits, which the IKE daemon loads when it starts."""
        self.hear_ike: Callable[[IkeDatagram], None] = lambda _: None
        """Shows an IKE message to the driver of the current process."""
        self.witness = Witness()
        """The driver of each process replaces it."""
        self.note_ike_daemon: Callable[[inputs.IkeDaemonStarted], None] = lambda _: None
        """Tells that driver of the IKE daemon."""
        self.note_deleted_sas: Callable[[list[SaId] | None], None] = lambda _: None
        """Passes on the kernel's notification of another program's deletion. None stands for a flush."""

    def random_stream(self, *purpose: object) -> Random:
        """Return this host's random stream for a purpose."""
        return self._random_stream(self.name, *purpose)

    @property
    def backlog(self) -> int:
        """The number of packets that are queued while the host is paused."""
        return len(self._backlog)

    def note(self, text: str) -> None:
        self._trace.note(self.name, text)

    def is_own(self, address: IpAddress) -> bool:
        """True for an address to which clients send."""
        return address == self.ike_address

    def is_here(self, address: IpAddress) -> bool:
        """Return whether this host accepts packets for the address."""
        return address == self.ike_address

    def may_forward_early(self, address: IpAddress, client: str) -> bool:
        """Return whether rule R10 or R14 lets this host send to a client before it answers."""
        return False

    def change_address(self, effect: AddressEffect, process: Process) -> None:
        """Add or remove a service address. Only `ServiceHost` supports this."""
        raise AssertionError(f"{self.name} has no part in service addresses: {effect}")

    def freeze(self, effect: FreezeIke, process: Process) -> None:
        """Write the packet filter after a short delay, unless the process has died by then."""

        def write() -> None:
            if self.process is process:
                if self.has_nftables:
                    self.ike_filter.replace(effect)
                problem = "" if self.has_nftables else "no nftables"
                if effect.awaits_reports and self.ike_daemon is not None:
                    answer = inputs.IkeFrozen(number=effect.number, problem=problem, follows_reports=True)
                    self.ike_daemon.submit(
                        lambda: self._feed_soon(answer) if self.process is process else None
                    )
                else:
                    process.feed(inputs.IkeFrozen(number=effect.number, problem=problem))

        self.clock.after(_FILTER_DELAY_NS, write)

    @property
    def symbol(self) -> str:
        """The host's state in one character, for charts."""
        if not self.is_up:
            return "x"
        if self.is_paused or (self.process is not None and not self.process.is_running):
            return "z"
        if self.ike_daemon is None:
            return "i"
        return "#" if self.process is not None else "g"

    # Faults.

    def power_on(self) -> None:
        """The host boots: kernel empty, IKE daemon and gossipsa new."""
        self._powered += 1
        self.is_up = True
        uptime_ns = self.random_stream("uptime", self._powered).randrange(SECOND_NS, _UPTIME_MAX_NS)
        self.host_clock = HostClock(self.clock, uptime_ns=uptime_ns)
        self.refusals.clear()
        self.deleted_unseen.clear()
        self.restart_store = SimulatedRestartStore()
        self.kernel = (partial(TimedKernel, self.clock) if self.lifetimes else SimulatedKernel)(
            random_bytes=self.random_stream("kernel", self._powered).randbytes,
            carries=lambda address: self._world.may_carry(self, address),
        )
        self.start_ike_daemon()
        self.start_process()

    def power_off(self) -> None:
        """Kill both daemons and drop queued packets."""
        self.kill_process()
        self.kill_ike_daemon()
        self.is_up = False
        self.is_paused = False
        self._backlog.clear()
        self._broke("host-crashed")

    def start_process(self) -> None:
        """Start a new gossipsa instance, and tell it the state of the IKE daemon."""
        if self.process is not None or not self.is_up:
            return
        self.starts += 1
        if not self.has_restart_store:
            self.restart_store.next_fault = StoreFault.WIPE
        assert self.enrolment is not None
        self.restart_store.use_identity(self.enrolment.identity.signing_key)
        self.ike_filter.delete()
        boot = BootId(self.random_stream("boot", self.starts).randbytes(BOOT_ID_BYTES))
        self.process = process = self._world.start_process(self, boot)
        if self.is_paused:
            process.pause()
        self._broke("gossipsa-started")
        process.feed(inputs.Started(inherited=self.restart_store.open()))
        if self.checks is not None:
            self.checks.start()
        process.feed(EndsRestored(ends=self.ends))
        self.report_timers()
        if self.is_drained:
            process.feed(inputs.DrainRequested(draining=True))
        if self.ike_daemon is not None and self.ike_daemon.is_stalled:
            self._awaits_ike_daemon = process
        elif self.ike_daemon is not None:
            self._attach(process, resumed=any(True for _ in self.ike_daemon))
        self._read_counters_every(process)

    def report_timers(self) -> None:
        """Tell gossipsa the IKE daemon's settings. It reads `inactivity` from the files."""
        seconds = {name: each for (name, child), each in self._world.rekey_times.items() if not child}
        seconds |= {name: each.rekey_time for name, each in self.lifetimes.items()}
        files = self.lifetimes | self.saved_lifetimes
        limited = frozenset((name, "net") for name, each in files.items() if each.child.inactivity)
        # Without lifetimes, short timeouts stand for the default ones.
        give_up_ns = sum(self.ike_waits_ns if self.lifetimes else CHARON_WAITS_NS)
        if self.process is not None:
            self.process.feed(RekeyTimesListed(seconds, limited, give_up_ns // 1_000_000))

    def _attach(self, process: Process, *, resumed: bool) -> None:
        """Connect gossipsa to an IKE daemon that is already running."""
        self._awaits_ike_daemon = None
        self.note_ike_daemon(inputs.IkeDaemonStarted(resumed=resumed))
        process.feed(inputs.IkeDaemonStarted(resumed=resumed))
        # The supervisor's socket has buffered the HA messages about clients that connected meanwhile.
        for known in self.ike_daemon or ():
            if known.told is None:
                self.client_changed(known)

    def stall_ike_daemon(self, daemon: SimulatedIkeDaemon) -> None:
        """Make the IKE daemon hang. gossipsa notices if that lasts."""
        self._hangs += 1
        hang = self._hangs
        daemon.stall()

        def notice() -> None:
            still_hangs = self.ike_daemon is daemon and daemon.is_stalled and self._hangs == hang
            if still_hangs and self._awaits_ike_daemon is not self.process:
                self._awaits_ike_daemon = self.process
                self._feed(inputs.IkeDaemonStopped(is_hung=True))

        self.clock.after(_HANG_NOTICED_NS, notice)

    def resume_ike_daemon(self, daemon: SimulatedIkeDaemon) -> None:
        """End a hang. gossipsa's attempt to reconnect waits behind what the IKE daemon has queued."""

        def reconnect() -> None:
            if (
                self.ike_daemon is daemon
                and self.process is not None
                and self._awaits_ike_daemon is self.process
            ):
                self._attach(self.process, resumed=True)

        daemon.resume()
        self.clock.after(_RECONNECTED_NS, partial(daemon.submit, reconnect))

    def track(self) -> None:
        """Configure checks. Must be called before the host is first powered on."""

        def tell(results: inputs.TrackResults) -> None:
            if self.process is not None:
                self.process.feed(results)

        self.checks = TrackedChecks(self.clock, self.random_stream("checks"), tell)

    def kill_process(self) -> None:
        """Kill gossipsa only."""
        if self.process is not None:
            self.process.kill()
            self.process = self.read_backlog = None
            self._world.break_streams(self)
            for known in self.deleted_unseen:
                if known.deleted and known.deleted.how is not inputs.Deletion.SHUTDOWN:
                    known.deleted = inputs.ClientDeleted(known.client, inputs.Deletion.UNSEEN)
            self._broke("gossipsa-killed")

    def start_ike_daemon(self) -> None:
        """Start an IKE daemon without clients."""
        if self.ike_daemon is not None or not self.is_up:
            return
        self._ike_daemons += 1
        make: Callable[..., SimulatedIkeDaemon] = SimulatedIkeDaemon
        if self.saved_lifetimes:
            self.lifetimes |= self.saved_lifetimes
            self.report_timers()
        if self.lifetimes:
            make = partial(
                TimedIkeDaemon,
                lifetimes=self.lifetimes,
                draws=self.random_stream("lifetimes", self._ike_daemons),
                tell=partial(self._world.note_milestone, self.name),
            )
        self.ike_daemon = make(
            world=self,
            kernel=self.kernel,
            clock=self.clock,
            random=self.random_stream("ike", self._ike_daemons),
            waits_ns=self.ike_waits_ns,
        )
        self._broke("ike-daemon-started")
        if self.process is not None:
            self.note_ike_daemon(inputs.IkeDaemonStarted(resumed=False))
            self._feed_soon(inputs.IkeDaemonStarted(resumed=False))
        if self.read_backlog is not None:
            self.read_backlog()

    def kill_ike_daemon(self) -> None:
        """Kill the IKE daemon only. The kernel keeps forwarding."""
        if self.ike_daemon is None:
            return
        self.ike_daemon.stop()
        self.ike_daemon = self._awaits_ike_daemon = None
        while self._unconfirmed:
            self._report_deletion(self._unconfirmed.pop(0))
        self._broke("ike-daemon-killed")
        if self.process is not None:
            self._feed_soon(inputs.IkeDaemonStopped())

    def pause(self, *, clock_stands: bool = False) -> None:
        """Stall the whole host, like a paused virtual machine. With `clock_stands`, its clock stops too."""
        self.is_paused = True
        if clock_stands:
            self.host_clock.stand()
        if self.process is not None:
            self.process.pause()
        self._broke("host-paused")

    def resume(self) -> None:
        """Resume the host, and deliver the packets that were queued meanwhile."""
        if not self.is_up or not self.is_paused:
            return
        self.is_paused = False
        self.host_clock.resume()
        self._broke("host-resumed")
        backlog, self._backlog = self._backlog, []
        for arrival in backlog:
            arrival()
        if self.process is not None:
            self.process.resume()

    def clock_jumps(self, forward_ns: int) -> None:
        """Make the monotonic clock jump forward."""
        self.host_clock.jump(forward_ns)
        self._clock_changed("clock-jumped")

    def clock_drifts(self, ppm: int) -> None:
        """The monotonic clock runs too fast, or too slow."""
        self.host_clock.drift(ppm)
        self._clock_changed("clock-drifts")

    def _clock_changed(self, what: str) -> None:
        if self.process is not None:
            self.process.clock_changed()
        self._broke(what)

    def leave(self) -> None:
        """Ask gossipsa to leave the mesh, as on a clean shutdown."""
        self._feed(inputs.LeaveRequested())
        self._broke("gossipsa-leaves")

    def note_failed_request(self) -> None:
        """Tell the checkers that a request to the kernel or the IKE daemon was made to fail."""
        self._broke("request-failed")

    def _broke(self, what: str) -> None:
        self.note(what)
        self._trace.mark(self.name, self.symbol)
        self._world.observe(FaultInjected(fault=what, node=self.name))

    # Packets from the network.

    def receive_mesh(self, data: bytes, source: Endpoint) -> None:
        event = inputs.DatagramReceived(source=source, data=data)
        if self.is_up and not self.is_paused:
            self._feed(event)
        else:
            self._receive(lambda: self._feed(event))

    def receive_frame(self, data: bytes) -> None:
        self._receive(lambda: self._feed(inputs.FrameReceived(data=data)))

    def receive_ike(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        self._receive(lambda: self._receive_ike(data, source, destination))

    def receive_esp(self, packet: bytes, source: Endpoint, destination: IpAddress) -> None:
        if self.is_up and not self.is_paused:
            self._receive_esp(packet, source, destination)
        else:
            self._receive(lambda: self._receive_esp(packet, source, destination))

    def _receive(self, arrival: Callable[[], None]) -> None:
        if not self.is_up:
            return
        if not self.is_paused:
            arrival()
        elif len(self._backlog) < BACKLOG_MAX:
            self._backlog.append(arrival)

    def _receive_ike(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        if self.ike_filter.drops(data, destination.address):
            return
        if is_address_probe(data):
            self._feed(AddressProbeReceived(source=source, destination=destination, data=data))
            return
        spi = data[:8]
        if spi in self._probes_awaited and is_probe_response(data, spi_i=spi):
            gateway = self._probes_awaited.pop(spi)
            self._feed(inputs.IkeProbeAnswered(gateway=gateway, address=source.address))
            return
        keepalive = decode_keepalive(data)
        if keepalive is not None:
            self._feed(PinholeKeepaliveReceived(source=source, destination=destination, keepalive=keepalive))
            return
        datagram = peek_datagram(data)
        if datagram is not None:
            self._feed(HeardOfTicket(source=source, destination=destination, datagram=datagram))
            return
        self.hear_ike(IkeDatagram(source, destination, data))
        self._feed(inputs.IkeReceived(source=source, destination=destination, data=data))
        if self.ike_daemon is not None:
            self.ike_daemon.receive(data, source, destination)

    def _receive_esp(self, packet: bytes, source: Endpoint, destination: IpAddress) -> None:
        is_in_udp, spi = self._world.sends_in_udp(source), int.from_bytes(packet[:4])
        known = self._session_with(spi)
        expects_udp = (
            is_encapsulated(known.state.ike_sa) if known else self.forwards_in_udp.get(spi, is_in_udp)
        )
        is_dropped = self.drops_esp or is_in_udp not in (None, expects_udp)
        opened = None if is_dropped else self.kernel.open_inbound(packet, destination=destination)
        if not isinstance(opened, OpenedPacket) and packet != KEEPALIVE:
            self._samples[packet[:4]] = EspSample(
                source=source,
                destination=Endpoint(destination, 4500),
                is_in_udp=bool(expects_udp if is_in_udp is None else is_in_udp),
                packet=packet,
                is_from_link=self.drops_esp,
            )
        if isinstance(opened, OpenedPacket):
            if self.ike_daemon is not None and not self.kernel.is_from_peer(opened.id, source):
                # Linux only reports a new NAT mapping. The IKE daemon moves the SAs.
                self.ike_daemon.submit(partial(self.ike_daemon.follow_mapping, opened.id.spi, source))
            if self.ike_daemon is not None and self.process is not None:
                self.ike_daemon.note_traffic(opened.id.spi)
            client = opened.payload[SERIAL_BYTES:].decode()
            self._world.client_heard(client, self)
            self._world.observe(EspAccepted(gateway=self.name, client=client, packet=packet))
        elif opened is InboundDrop.EXPIRED:
            self._tell_limits()

    def _session_with(self, inbound_spi: int) -> DaemonSession | None:
        for known in self.ike_daemon or ():
            for child in known.session.state.children:
                if child.inbound_spi == inbound_spi:
                    return known
        return None

    # Packets from the core, the IKE daemon and the kernel.

    def send_mesh(self, destination: Endpoint, data: bytes) -> None:
        self._world.send_mesh(self, destination, data)

    def send_frame(self, destination: Endpoint, data: bytes) -> None:
        self._world.send_frame(self, destination, data)

    def send_ike_message(self, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        """Send from the IKE port, for the core or the IKE daemon, and show the IV to the checkers."""
        if not self.is_up or self.is_paused or self.ike_filter.drops(data, source.address):
            return
        try:
            header = decode_header(data)
        except PeerError:
            header = None
        is_for_agent = peek_datagram(data) is not None or decode_answer(data) is not None
        if header is not None and header.next_payload == PayloadType.SK and not is_for_agent:
            offset = HEADER_BYTES + _SK_HEADER_BYTES
            digest = hashlib.blake2b(data, digest_size=8).digest()
            self._world.observe(
                IkeSealed(
                    gateway=self.name,
                    key=(header.spi_i + header.spi_r).hex(),
                    iv=data[offset : offset + _IV_BYTES],
                    digest=digest,
                )
            )
        self._world.send_to_client_or_gateway(self, destination, data, source=source, is_ike=True)

    def send_inner(self, client: str, inner_address: IpAddress) -> None:
        """Forward a packet from the inner network to the client, if the kernel has an SA for it."""
        if not self.is_up or self.is_paused:
            return
        self._serial += 1
        serial = (int.from_bytes(self.name.encode()[-3:], "big") << 40) + self._serial
        sealed = self.kernel.seal_outbound(inner_address, serial.to_bytes(SERIAL_BYTES, "big"))
        self._tell_limits()
        if sealed is None:
            if (
                self.ike_daemon is not None
                and self.ike_daemon.serves(client)
                and self.kernel.lets_out_unsealed(inner_address)
            ):
                self._world.observe(SentUnsealed(gateway=self.name, client=client))
            return
        header = peek_esp(sealed.packet)
        sa_id = SaId(header.spi, sealed.destination.address)
        self._world.observe(
            EspSent(
                gateway=self.name,
                client=client,
                key=self.kernel.key_name(sa_id),
                first=header.sequence_low,
                last=header.sequence_low,
                source=self.kernel.source_of(sa_id),
                spi=header.spi,
            )
        )
        self._world.send_to_client_or_gateway(
            self,
            sealed.destination,
            sealed.packet,
            source=Endpoint(self.kernel.source_of(sa_id), 4500),
            is_ike=False,
        )

    def burst(self, client: str, remote: IpAddress, inner_address: IpAddress, packets: int) -> None:
        """Consume up to `packets` sequence numbers at once, within the packet limit. Nothing is delivered."""
        if not self.is_up or self.is_paused or not self.kernel.serves(remote, inner_address):
            return
        sa = self.kernel.outbound_sas(remote)[-1]
        last = self.kernel.use_up(sa, packets)
        if last > sa.sent:
            self._world.observe(
                EspSent(
                    gateway=self.name,
                    client=client,
                    key=self.kernel.key_name(sa.id),
                    first=sa.sent + 1,
                    last=last,
                    source=self.kernel.source_of(sa.id),
                )
            )

    def _tell_limits(self) -> None:
        for event in self.kernel.take_limit_events():
            if event.hard:
                for known in self.ike_daemon or ():
                    known.session.note_expiry(event.id.spi)
            if self.ike_daemon is not None and self.process is None:
                # A running gossipsa requests this rekey itself.
                self.ike_daemon.sa_expires(event.id.spi)
            self._feed_soon(
                inputs.PacketLimitReached(
                    outbound_spi=event.id.spi, destination=event.id.destination, hard=event.hard
                )
            )

    # Events from the IKE daemon.

    def client_changed(self, daemon_session: DaemonSession) -> None:
        state = daemon_session.state_told
        known_before = daemon_session.told is not None
        session = daemon_session.session
        has_news = isinstance(session, TimedSession) and session.has_unreported_timers
        if self.process is None or (daemon_session.told == state and not has_news):
            return
        if not known_before:
            daemon_session.follower = self.process.boot
        if daemon_session.follower != self.process.boot:
            return
        daemon_session.told = state
        old = daemon_session.old_keys
        new = None if old is None else frozenset(child.outbound_spi for child in state.children) - old
        self._feed_soon(
            inputs.ClientChanged(
                daemon_session.client, state, new_keys=new, lifetimes=self._listed(daemon_session)
            )
        )
        if not known_before:
            self.note(f"client-connected {daemon_session.name}")

    def _listed(self, known: DaemonSession) -> tuple[ListedLifetime, ...]:
        now_ns, state = self.host_clock.now_ns, known.state
        if isinstance(known.session, TimedSession):
            known.session.has_unreported_timers = False
            ahead_ns, listed = now_ns - self.clock.now_ns, known.session.listed.values()
            return tuple(ListedLifetime(it.spi, it.at_ns + ahead_ns, it.rekey_s, it.hard_s) for it in listed)
        names = {spi_of(state.ike_sa): "", **{child.outbound_spi: "net" for child in state.children}}
        times = self._world.rekey_times
        return tuple(ListedLifetime(spi, now_ns, times.get((known.name, it), 0)) for spi, it in names.items())

    def client_deleted(self, daemon_session: DaemonSession) -> None:
        self.note(f"client-deleted {daemon_session.name}")
        self._world.observe(ClientForgotten(client=daemon_session.name, gateway=self.name))
        if daemon_session.deleted and daemon_session.deleted.how is inputs.Deletion.SHUTDOWN:
            # charon never answers the adapter's command.
            self._unconfirmed.append(daemon_session)
        else:
            self._report_deletion(daemon_session)

    def _report_deletion(self, known: DaemonSession) -> None:
        assert known.deleted is not None
        if self.process is not None and known.follower == self.process.boot:
            self._feed_soon(known.deleted)
            return
        if self.process is None and known.deleted.how is not inputs.Deletion.SHUTDOWN:
            known.deleted = inputs.ClientDeleted(known.client, inputs.Deletion.UNSEEN)
        self.deleted_unseen.append(known)

    def shut_down_ike_daemon(self, *, is_announced: bool = True) -> None:
        """Stop the IKE daemon. Without the stop marker, its whole backlog may be the shutdown."""
        if self.ike_daemon is not None:
            self.ike_daemon.shut_down()
        for known in () if is_announced else self.deleted_unseen:
            known.deleted = inputs.ClientDeleted(known.client, inputs.Deletion.SHUTDOWN)
        self.kill_ike_daemon()

    def complete_deletion(self, known: DaemonSession) -> None:
        """Do what gossipsa's strongSwan adapter does if it lists an IKE_SA with a pending DELETE."""
        daemon = self.ike_daemon
        is_followed = self.process is not None and known.follower == self.process.boot
        if is_followed and known.session.is_deleting and daemon is not None and not daemon.is_behind:
            daemon.terminate(known)

    @property
    def configured_children(self) -> dict[str, ChildSa]:
        return self._world.configured_children

    def client_dismissed(self, daemon_session: DaemonSession) -> None:
        self._world.observe(ClientDismissed(client=daemon_session.name, gateway=self.name))

    def reported(self, report: Report) -> None:
        """Show the checkers one of gossipsa's events."""
        client = report.client.hex() if report.client else ""
        self._world.observe(
            EventReported(gateway=self.name, event=report.event, detail=report.detail, client=client)
        )

    def drain_changed(self, *, ends: bool) -> None:
        """Tell the checkers that a drain begins or ends."""
        self._world.observe(DrainChanged(gateway=self.name, ends=ends))

    def expect_probe_response(self, spi: bytes, gateway: GatewayName) -> None:
        """Treat a response with this SPI as the answer to a liveness probe of `gateway`."""
        self._probes_awaited[spi] = gateway
        while len(self._probes_awaited) > _PROBES_MAX:
            self._probes_awaited.popitem(last=False)

    # Sequence number counters.

    def read_counters(self) -> tuple[SaCounters, ...]:
        """Sequence numbers of all CHILD_SAs in the kernel, also of those whose IKE daemon died."""
        counters = []
        sas = {sa.id: sa for sa in self.kernel.sas()}
        for sa_id, sa in sas.items():
            inbound = self.kernel.reverse_of(sa_id)
            if self.is_own(sa_id.destination) or inbound is None:
                continue
            counters.append(
                SaCounters(
                    outbound_spi=sa_id.spi,
                    inbound_spi=inbound.spi,
                    sent=sa.sent,
                    received=sas[inbound].received,
                    window_bitmap=sas[inbound].window_bitmap,
                )
            )
        return tuple(counters)

    def _read_counters_every(self, process: Process) -> None:
        def read() -> None:
            if not process.is_alive:
                return
            self._limit_own_keys()
            for known in tuple(self.ike_daemon or ()) if process.is_running else ():
                self.complete_deletion(known)
            counters = self.read_counters()
            if counters and process.is_running:
                process.feed(inputs.CountersRead(counters=counters))
            samples, self._samples = self._samples, {}
            if (counters or samples or self.witness.clients) and process.is_running:
                process.feed(self.witness.take({sa.id: sa for sa in self.kernel.sas()}, samples.values()))
            self.clock.after(COUNTER_INTERVAL_NS, read)

        self.clock.after(self.random_stream("counters", self.starts).randrange(COUNTER_INTERVAL_NS), read)

    def _limit_own_keys(self) -> None:
        """Set packet limits on keys negotiated here before they reach the lanes, as the daemon does."""
        near = [sa for sa in self.kernel.sas() if not self.is_own(sa.id.destination) and needs_limit(sa)]
        self.kernel.set_packet_limits([creator_limit(sa) for sa in near])

    def _feed(self, event: inputs.Input) -> None:
        if self.process is not None:
            self.process.feed(event)

    def _feed_soon(self, event: inputs.Input) -> None:
        process = self.process
        if process is not None:
            self.clock.after(_EVENT_DELAY_NS, lambda: process.feed(event))
