"""The inputs: what a driver reports to the core, including the results of effects."""

from collections.abc import Mapping
from enum import Enum

import msgspec

from gossipsa.core.model.address_messages import GroupObstacle
from gossipsa.core.model.effects import Report
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ends import SessionEnd
from gossipsa.core.model.flows import Flow
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.model.questions import Question
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.ticket_datagrams import TicketDatagram
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, IkeSpis, SaCounters


class Input(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all inputs."""


class Started(Input, frozen=True):
    """The driver is ready, and the core may join the mesh. This is the first input, and comes once."""

    expects_seeds: bool = False
    """True if DNS names of seeds are still being resolved. The gateway must then not conclude that it is
    alone, but wait for replicas to return the records of its clients."""
    inherited: tuple[ClientRecord, ...] = ()
    """What earlier instances have kept with `RememberRecords` since this host booted."""


class TimerDue(Input, frozen=True):
    """`next_deadline_ns` has been reached. The core measures any delay itself."""


class DatagramReceived(Input, frozen=True):
    """A UDP packet arrived on the mesh port."""

    source: Endpoint
    data: bytes


class FrameReceived(Input, frozen=True):
    """A frame arrived on a TCP connection of the mesh."""

    data: bytes


class ClientChanged(Input, frozen=True):
    """A client connected, rekeyed, moved or used a message ID. `state` is its complete new state."""

    client: ClientId
    state: ClientState
    leased_by: GatewayName | None = None
    """The other gateway from whose pool the client has its virtual IP, if the driver knows one."""
    new_keys: frozenset[int] | None = None
    """For an adopted client: the outbound SPIs of the keys that no other instance or client ID can have
    known. Only those get lanes if its record lacks them. None if the driver cannot tell."""
    lifetimes: tuple[ListedLifetime, ...] = ()
    """The deadlines of the SAs, as far as the IKE daemon has reported them yet."""


class Deletion(Enum):
    """Why the IKE daemon has deleted an IKE_SA."""

    TERMINATED = "terminated"
    """It had sent or queued a DELETE, and has not shut down."""
    ACKNOWLEDGED = "acknowledged"
    """The same, and the client has answered."""
    CLIENT = "client"
    """The client has sent a DELETE."""
    TIMEOUT = "timeout"
    """Another request has stayed unanswered."""
    DROPPED = "dropped"
    """There was no DELETE, as for INITIAL_CONTACT or an unexpected response. Or the driver does not know."""
    UNSEEN = "unseen"
    """Any of the above, while the driver was down."""
    SHUTDOWN = "shutdown"
    """It was shutting down, or may have been."""


class ClientDeleted(Input, frozen=True):
    """The IKE_SA of a client was deleted by either side."""

    client: ClientId
    how: Deletion = Deletion.DROPPED
    age_ns: int = 0
    """How long ago that happened."""
    reason: EndReason | None = None
    """Set if the driver knows more than `how` says."""
    has_sent_delete: bool = False
    """True if the IKE daemon's last request was its DELETE."""


class AttachmentGiven(Input, frozen=True):
    """Set an attachment of an owned client, or delete it if `value` is None."""

    client: ClientId
    name: str
    value: bytes | None
    request: int | None = None
    """If set, the effect `AttachmentChanged` with this number reports the outcome."""


class EndsRestored(Input, frozen=True):
    """What `RememberEnds` has stored. A driver sends this once, at the start."""

    ends: tuple[SessionEnd, ...]


class EndsOrdered(Input, frozen=True):
    """The operator ends these sessions, on all gateways."""

    clients: tuple[ClientId, ...]


class IkeDaemonStarted(Input, frozen=True):
    """The IKE daemon is running: it was seen for the first time, or is back."""

    resumed: bool
    """True if it is the same process as before and still holds its clients."""
    obstacle: str = ""
    """Why no client of this IKE daemon can fail over, in the form of `IneligibleReason.because`; empty if
    they can."""


class IkeDaemonStopped(Input, frozen=True):
    """The IKE daemon died or hangs; the kernel may still forward ESP."""

    is_hung: bool = False
    """True if it left a request unanswered, so that it may resume with the state that it had."""


class ImportsRunning(Input, frozen=True):
    """The driver begins or ends a round of a large import. Work for clients that have traffic waits."""

    is_running: bool


class CheckAnswered(Input, frozen=True):
    """The driver has taken a liveness check in the IKE daemon's place, and expects the next message ID."""

    client: ClientId
    response: bytes
    """For the core to send."""


class HostWasEmpty(Input, frozen=True):
    """This instance has found no client in the kernel or the IKE daemon, as after a reboot."""


class TerminationsFound(Input, frozen=True):
    """The IKE daemon has deleted these IKE_SAs, of which this instance has no record."""

    ike_sas: tuple[IkeSpis, ...]
    how: Deletion = Deletion.TERMINATED
    age_ns: int = 0


class RekeyTimesListed(Input, frozen=True):
    """The IKE daemon's present settings for its timers. No deadline of an SA is derived from them."""

    seconds: Mapping[str, int]
    """The `rekey_time` of each loaded connection. 0 means never."""
    limited: frozenset[tuple[str, str]] = frozenset()
    """The children that may be limited by volume or inactivity, with the names of their connections."""
    give_up_ms: int = 165_000
    """How long the IKE daemon repeats a request before it deletes the IKE_SA, without any jitter."""
    encapsulating: frozenset[str] = frozenset()
    """The connections that force UDP encapsulation. They are read together with the timers."""


class CountersRead(Input, frozen=True):
    """The kernel's current sequence numbers for the CHILD_SAs that the core knows."""

    counters: tuple[SaCounters, ...]


class EspSample(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """An incoming ESP packet. It has not been authenticated."""

    source: Endpoint
    destination: Endpoint
    is_in_udp: bool
    """If not, the ports mean nothing."""
    packet: bytes
    is_from_link: bool = False
    """True if it was seen on the link, before the firewall."""
    has_sa: bool = False
    accepted: int = 0
    """The kernel may have accepted any sequence number up to this one."""
    doubtful: int = 0
    """Numbers below this one count too: no reading has shown the SA's window at work, so it may be wrong."""

    @property
    def spi(self) -> int:
        return int.from_bytes(self.packet[:4])


class EspObserved(Input, frozen=True):
    """Follows each reading of the counters, even if none has changed."""

    accepted: frozenset[int]
    """The inbound SPIs under which the kernel has accepted packets since the reading before."""
    dropped: tuple[EspSample, ...] = ()
    """One packet for each of some other SPIs. All had arrived before the reading began."""
    damaged: frozenset[ClientId] = frozenset()
    """The owned clients whose SAs the driver has failed to restore, or no policy can use."""
    refused: frozenset[ClientId] = frozenset()
    """The owned clients that have just sent, and to which the host refuses to send."""
    set_back: frozenset[tuple[ClientId, int]] = frozenset()
    """The owned clients' outbound SPIs whose counter is far below a number that an earlier reading showed."""
    used_addresses: frozenset[IpAddress] = frozenset()
    """The local addresses of the SAs in `accepted`, which include those of unprotected tunnels."""
    has_ike_overflow: bool = False
    """True if the IKE daemon's socket has dropped requests since the reading before, because it was full."""


class PacketLimitReached(Input, frozen=True):
    """The kernel's soft (`hard=False`) or hard packet limit of an outbound SA was reached."""

    outbound_spi: int
    destination: IpAddress
    hard: bool


class NumbersSpent(Input, frozen=True):
    """An outbound SA was installed again without numbers, because the end of its predecessor is unknown.

    The core answers with `MoveNumbers` if it has a fresh range.
    """

    client: ClientId
    outbound_spi: int


class ClientInstalled(Input, frozen=True):
    """`InstallClient` is done: the SAs have their packet limits, and outbound traffic is still blocked."""

    client: ClientId
    epoch: Epoch


class ArmingPossible(Input, frozen=True):
    """The driver can arm clients. It repeats this when it may be able to arm those that it has refused."""

    lost: tuple[ClientId, ...] = ()
    """Armed clients whose messages the driver has discarded. The core offers them again."""


class ClientsArmed(Input, frozen=True):
    """`ArmClients` is done."""

    refused: tuple[ClientId, ...] = ()
    """These clients are not armed. A takeover uses `InstallClient` for them."""


class ArmedForwarded(Input, frozen=True):
    """The result of `ForwardArmed` for some of its clients. None of them is armed any longer."""

    forwarded: tuple[ClientId, ...] = ()
    skipped: tuple[ClientId, ...] = ()
    """None of their keys was sent to the kernel."""
    failed: tuple[ClientId, ...] = ()
    """Their numbers are spent. The driver removes whatever has reached the kernel."""


class ClientActivated(Input, frozen=True):
    """`ActivateClient` is done: traffic flows, and the IKE daemon answers the client."""

    client: ClientId
    epoch: Epoch
    is_kernel_only: bool = False
    """True if the IKE daemon does not have the client yet. The driver imports it in the background, and at
    once if the client or an effect needs the IKE daemon. `ClientImported` or `ClientNotImported` follows."""


class ClientImported(Input, frozen=True):
    """The IKE daemon now has a client that only the kernel carried."""

    client: ClientId


class ClientNotImported(Input, frozen=True):
    """The import of a client that only the kernel carried has failed for some time."""

    client: ClientId
    reason: str
    """Safe to log: it contains no key material."""
    is_retried: bool = False
    """True if the kernel still carries the client, and the driver keeps trying until it is removed."""


class ClientLeftPassive(Input, frozen=True):
    """The IKE daemon has imported a client that only the kernel carried, but failed to activate it."""

    client: ClientId


class ClientRemoved(Input, frozen=True):
    """`RemoveClient` is done."""

    client: ClientId
    epoch: Epoch
    counters: tuple[SaCounters, ...] = ()
    """The final sequence numbers of the deleted CHILD_SAs, as far as they could be read."""


class ClientRestored(Input, frozen=True):
    """`RestoreClient` is done: the restarted IKE daemon serves the client again."""

    client: ClientId
    epoch: Epoch


class RouteInherited(Input, frozen=True):
    """An earlier instance left a route for a client with a higher generation than the client's record has."""

    client: ClientId
    generation: int


class ClientFailed(Input, frozen=True):
    """An effect for this client failed. The driver has rolled back its partial changes."""

    client: ClientId
    epoch: Epoch
    reason: str
    """Safe to log: it contains no key material."""
    counters: tuple[SaCounters, ...] = ()
    """The sequence numbers of SAs that were briefly in the kernel."""
    has_spent_numbers: bool = False
    """True if the installation's numbers may have reached the kernel, and no SA shows them unused."""


class ClientLost(Input, frozen=True):
    """`RestoreClient` failed, so the IKE daemon does not serve the client."""

    client: ClientId
    epoch: Epoch
    reason: str
    """Safe to log: it contains no key material."""
    is_retried: bool = False
    """As in `ClientNotImported`."""


class ClientsAdopted(Input, frozen=True):
    """The result of `AdoptClients`: the clients that the IKE daemon and kernel have, with their counters."""

    clients: tuple[ClientId, ...]
    absent: tuple[ClientId, ...]
    counters: tuple[SaCounters, ...]
    kernel_only: tuple[ClientId, ...] = ()
    """Those of `clients` that the IKE daemon lacks, as in `ClientActivated.is_kernel_only`."""


class ClientsChecked(Input, frozen=True):
    """The result of `CheckClients`."""

    reasons: tuple[tuple[ClientId, str], ...]
    """For each client, why it could not be taken over here; empty if it could. Safe to log."""


class CapabilitiesChanged(Input, frozen=True):
    """The IKE daemon's configuration or the gateway's addresses changed, so copies must be checked again."""


class AddressesFound(Input, frozen=True):
    """The addresses at which clients now reach the IKE daemon: at most one of each family."""

    addresses: tuple[IpAddress, ...]
    translated: tuple[IpAddress, ...] = ()
    """The local address of each family that is behind a 1:1 NAT."""


class HostAddressesListed(Input, frozen=True):
    """All addresses that the host's interfaces have now."""

    addresses: frozenset[IpAddress]


class Observed(Input, frozen=True):
    """An event of the driver that belongs in the core's history, for `gossipsa events` and `explain`."""

    report: Report


class MeshAddressFound(Input, frozen=True):
    """The address at which other gateways reach this one has changed."""

    address: IpAddress


class AddressInput(Input, frozen=True):
    """Base of the inputs about service addresses."""


class AddressTaken(AddressInput, frozen=True):
    """`TakeAddress` is done."""

    address: IpAddress


class AddressLeft(AddressInput, frozen=True):
    """`LeaveAddress` is done."""

    address: IpAddress


class AddressFailed(AddressInput, frozen=True):
    """`TakeAddress` or `LeaveAddress` failed."""

    address: IpAddress
    reason: str
    """Safe to log."""


class AddressesThere(AddressInput, frozen=True):
    """The service addresses that the host already had at the start. Comes once, before any is taken."""

    addresses: tuple[IpAddress, ...]
    counters: tuple[int, ...]
    """The counter of the epoch under which each address was taken, in the same order; 0 if unknown."""
    pinned: tuple[IpAddress, ...] = ()
    """The addresses of the last `RememberPins`."""
    is_in_one_place: bool = False
    """True if the network delivers all packets for a service address to the same gateway, as a LAN or a cloud
    does. With routing protocols, different clients may reach different gateways."""
    can_probe: bool = False
    """True if the driver passes on `AddressProbeReceived` and `EspObserved`."""
    route_generations: int = 0
    """How many generations the metrics of client routes tell apart."""


class AddressAction(Enum):
    """An operator's command for a service address."""

    MOVE = "move"
    PIN = "pin"
    UNPIN = "unpin"
    TAKE = "take"
    """Take the address without an election, unless a live member holds it."""


class AddressRequested(AddressInput, frozen=True):
    """The operator moves, pins or unpins a service address that this gateway holds, or takes one by force."""

    address: IpAddress
    action: AddressAction
    to: GatewayName = GatewayName("")
    """The target of a move; empty for the first standby."""


class RoutesExported(AddressInput, frozen=True):
    """Whether a routing daemon may announce this host's client routes. Sent when an address is taken."""

    are_exported: bool


class TrapsConfigured(AddressInput, frozen=True):
    """The service addresses with trap policies. A successor adds one only once it has the clients' SAs."""

    addresses: frozenset[IpAddress]


class GroupsChecked(AddressInput, frozen=True):
    """The address groups that this host could not place wholly, by their first address."""

    obstacles: Mapping[IpAddress, GroupObstacle]


class RoutesTracked(AddressInput, frozen=True):
    """What only the driver knows of the paths to this host. Sent at the start, and when it changes."""

    is_missing: bool
    """True if a route of `[track] routes` is missing."""
    with_ikev1: frozenset[IpAddress] = frozenset()
    """The addresses that IKEv1 peers have reached."""


class AddressProbeReceived(AddressInput, frozen=True):
    """A datagram for which `is_address_probe` holds."""

    source: Endpoint
    destination: Endpoint
    data: bytes


class ProbesHindered(AddressInput, frozen=True):
    """This host has dropped some probes itself, so their absence says nothing about an address."""


class ClientHeard(AddressInput, frozen=True):
    """A client's packet arrived at a service address. For ESP without UDP, the endpoints have IKE's ports."""

    source: Endpoint
    destination: Endpoint
    spi: int = 0
    """Of ESP; otherwise 0."""


class FlowInput(Input, frozen=True):
    """Base of the inputs about flows."""


class FlowsEnabled(FlowInput, frozen=True):
    """Start replicating flows. Until this input, the core sends none and stores none."""

    per_client_max: int
    nat_addresses: Mapping[IpAddress, tuple[IpAddress, ...]]
    """For each service address, the addresses that move with it."""


class FlowsChanged(FlowInput, frozen=True):
    """The kernel has reported entries, of clients or not. No original tuple occurs twice."""

    flows: tuple[Flow, ...]
    ended: tuple[Flow, ...] = ()


class FlowListingBegan(FlowInput, frozen=True):
    """All entries of the kernel follow as `FlowsChanged`, and then `FlowListingEnded`."""


class FlowListingEnded(FlowInput, frozen=True):
    """The listing is complete. An entry that it did not contain has ended."""


class IkeReceived(Input, frozen=True):
    """A copy of an IKE message that reached the gateway's IKE port, without the non-ESP marker."""

    source: Endpoint
    destination: Endpoint
    data: bytes


class IkeFrozen(Input, frozen=True):
    """The `FreezeIke` with this number is in effect, unless there is a problem."""

    number: int
    problem: str = ""
    follows_reports: bool = False
    """True if the driver has honoured `FreezeIke.awaits_reports`."""


class IkeProbeAnswered(Input, frozen=True):
    """An IKE daemon answered a liveness probe."""

    gateway: GatewayName
    """The gateway that `ProbeIke` named."""
    address: IpAddress
    """The probed address. A service address may have moved to another gateway by now."""


class PinholeKeepaliveReceived(Input, frozen=True):
    """A client agent keeps a pinhole open to this standby, or asks this owner for its standbys."""

    source: Endpoint
    destination: Endpoint
    keepalive: PinholeKeepalive


class HeardOfTicket(Input, frozen=True):
    """A ticket datagram arrived from a client agent."""

    source: Endpoint
    destination: Endpoint
    datagram: TicketDatagram


class TrustListGiven(Input, frozen=True):
    """The operator supplies a trust list."""

    trust_list: bytes


class IdentitiesGiven(Input, frozen=True):
    """Renewed mesh identities, from the operator or saved by an earlier instance."""

    identities: tuple[bytes, ...]


class SeedsChanged(Input, frozen=True):
    """The complete new list of seeds, after a reload or a DNS lookup."""

    configured: tuple[Endpoint, ...]
    """The seeds that are configured as addresses."""
    resolved: tuple[Endpoint, ...] = ()
    """The addresses of the seeds that are configured as DNS names."""


class SayToGateway(Input, frozen=True):
    """The driver sends a query or an answer to another gateway."""

    to: GatewayName
    message: Question


class MoveClient(Input, frozen=True):
    """A request to move one of our clients to another gateway."""

    client: ClientId
    to: GatewayName | None = None
    """None selects the client's first standby."""


class DrainRequested(Input, frozen=True):
    """The operator drains this gateway, or puts it back in service if `draining` is false."""

    draining: bool
    reconnect: bool = False
    """Until the drain ends, tell the clients that it cannot move to reconnect to another gateway."""


class StopDrainRequested(Input, frozen=True):
    """The IKE daemon is about to be stopped. With `draining` false, that drain has ended."""

    draining: bool
    is_final: bool = False
    """The stop cannot wait for further switchovers."""


class TrackResult(msgspec.Struct, frozen=True, kw_only=True):
    """The latest result of one check of `[track]`."""

    name: str
    problem: str
    """Empty if the check passes."""
    down_delay_ns: int
    """How long the check must fail before it counts as failed."""
    up_delay_ns: int
    """How long it must then pass before it counts as recovered."""


class TrackResults(Input, frozen=True):
    """The results of all checks, whenever one changes.

    A driver with checks sends this right after `Started`, with a problem for each check that has not run yet.
    """

    results: tuple[TrackResult, ...]


class UplinkChecked(Input, frozen=True):
    """The result of one check of the uplink. A driver sends this several times a second, or never."""

    works: bool
    has_bounced: bool = False
    """The carrier has changed since the last check. Even the shortest loss empties the kernel's ARP cache."""


class FaultsFound(Input, frozen=True):
    """Faults of this gateway that the other gateways should show in their status."""

    ike_daemon_down: bool = False
    has_unserved: bool = False
    uplink_down: bool = False


class DrillsFailed(Input, frozen=True):
    """All gateways that have dropped the packets of their latest drill, whenever that set changes.

    Such a standby keeps its copies, but comes last among the replicas, and nothing fails back to it.
    """

    gateways: frozenset[GatewayName]


class LeaveRequested(Input, frozen=True):
    """The operator stops this daemon permanently. The core announces that it leaves the mesh."""
