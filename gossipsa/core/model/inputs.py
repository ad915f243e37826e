"""Everything that can happen to a gateway's core."""

from __future__ import annotations

from enum import Enum

import msgspec

from gossipsa.core.model.effects import Report
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, SaCounters


class Input(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all inputs."""


class Started(Input, frozen=True):
    """The driver is ready: join the mesh. Comes once, first."""

    expects_seeds: bool = False
    """True if DNS names of seeds are still being resolved. The gateway must then not conclude that it is
    alone, but wait for replicas to return the records of its clients."""


class TimerDue(Input, frozen=True):
    """`next_deadline_ns` is reached (or passed: the core sees by how much)."""


class DatagramReceived(Input, frozen=True):
    """Bytes from the mesh's UDP port."""

    source: Endpoint
    data: bytes


class FrameReceived(Input, frozen=True):
    """One frame from a mesh stream."""

    data: bytes


class ClientChanged(Input, frozen=True):
    """A client connected, rekeyed, moved or used a message ID. `state` is its complete new state."""

    client: ClientId
    state: ClientState
    leased_by: GatewayName | None = None
    """The other gateway from whose pool the client has its virtual IP, if the driver knows one."""


class ClientDeleted(Input, frozen=True):
    """The IKE_SA of a client was deleted by either side."""

    client: ClientId


class IkeDaemonStarted(Input, frozen=True):
    """The IKE daemon is up: first seen, or again."""

    resumed: bool
    """True if it is the same process as before and still holds its clients."""
    obstacle: str = ""
    """Why no client of this IKE daemon can fail over, as `IneligibleReason.because` words it; empty if they
    can."""


class IkeDaemonStopped(Input, frozen=True):
    """The IKE daemon died; the kernel may still forward ESP."""


class CountersRead(Input, frozen=True):
    """The kernel's sequence numbers of the CHILD_SAs that the core has told of."""

    counters: tuple[SaCounters, ...]


class PacketLimitReached(Input, frozen=True):
    """The kernel's soft (`hard=False`) or hard packet limit of an outbound SA was reached."""

    outbound_spi: int
    destination: IpAddress
    hard: bool


class ClientInstalled(Input, frozen=True):
    """`InstallClient` is done: SAs fenced, outbound still blocked."""

    client: ClientId
    epoch: Epoch


class ClientActivated(Input, frozen=True):
    """`ActivateClient` is done: traffic flows, the IKE daemon answers."""

    client: ClientId
    epoch: Epoch


class ClientRemoved(Input, frozen=True):
    """`RemoveClient` is done."""

    client: ClientId
    epoch: Epoch
    counters: tuple[SaCounters, ...] = ()
    """The kernel's last numbers of the CHILD_SAs that were deleted, as far as they could be read."""


class ClientRestored(Input, frozen=True):
    """`RestoreClient` is done: the restarted IKE daemon serves the client again."""

    client: ClientId
    epoch: Epoch


class RouteInherited(Input, frozen=True):
    """An earlier instance left a route for a client with a higher generation than the client's record has."""

    client: ClientId
    generation: int


class ClientFailed(Input, frozen=True):
    """An effect for this client failed. The driver has undone what it had begun."""

    client: ClientId
    epoch: Epoch
    reason: str
    """Fit for a log: no key material."""
    counters: tuple[SaCounters, ...] = ()
    """Of SAs that were in the kernel for a moment."""


class ClientLost(Input, frozen=True):
    """`RestoreClient` found nothing to go on with: neither kernel nor IKE daemon serve the client."""

    client: ClientId
    epoch: Epoch
    reason: str
    """As for ClientFailed."""


class ClientsAdopted(Input, frozen=True):
    """Answer to `AdoptClients`: those that IKE daemon and kernel really hold, with their counters."""

    clients: tuple[ClientId, ...]
    absent: tuple[ClientId, ...]
    counters: tuple[SaCounters, ...]


class ClientsChecked(Input, frozen=True):
    """Answer to `CheckClients`."""

    reasons: tuple[tuple[ClientId, str], ...]
    """Why each client could not be taken over here; an empty text if it could. Fit for a log."""


class CapabilitiesChanged(Input, frozen=True):
    """The IKE daemon has another configuration, or the gateway other addresses: what was found out about
    clients that could be taken over may not hold any more."""


class AddressesFound(Input, frozen=True):
    """Where clients reach the IKE daemon now: at most one address of each family."""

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
    """Others reach this gateway at another address from now on."""

    address: IpAddress


class AddressInput(Input, frozen=True):
    """Base of what happens to service addresses."""


class AddressTaken(AddressInput, frozen=True):
    """`TakeAddress` is done."""

    address: IpAddress


class AddressLeft(AddressInput, frozen=True):
    """`LeaveAddress` is done."""

    address: IpAddress


class AddressFailed(AddressInput, frozen=True):
    """What was to be done about an address could not be done."""

    address: IpAddress
    reason: str
    """Fit for a log."""


class AddressesThere(AddressInput, frozen=True):
    """After the start: service addresses that the host has already. Comes exactly once, before any of them is
    taken."""

    addresses: tuple[IpAddress, ...]
    counters: tuple[int, ...]
    """Of the epochs under which it took them, in the same order; 0 where it does not know."""
    pinned: tuple[IpAddress, ...] = ()
    """As `RememberPins` had them last."""


class AddressAction(Enum):
    """What an operator wants of a service address."""

    MOVE = "move"
    PIN = "pin"
    UNPIN = "unpin"


class AddressRequested(AddressInput, frozen=True):
    """An operator wants something done about an address that is held here."""

    address: IpAddress
    action: AddressAction
    to: GatewayName = GatewayName("")
    """Of a move: where to; empty for the first taker."""


class IkeReceived(Input, frozen=True):
    """A copy of an IKE message that reached the gateway's IKE port, without non-ESP marker."""

    source: Endpoint
    destination: Endpoint
    data: bytes


class IkeProbeAnswered(Input, frozen=True):
    """An IKE daemon gave a sign of life."""

    gateway: GatewayName
    """Who was asked for."""
    address: IpAddress
    """Where: that of a service address may be another gateway's by now."""


class TrustListGiven(Input, frozen=True):
    """The operator hands over a trust list."""

    trust_list: bytes


class SeedsChanged(Input, frozen=True):
    """The complete new list of seeds, after a reload or a DNS lookup."""

    configured: tuple[Endpoint, ...]
    """The seeds that are configured as addresses."""
    resolved: tuple[Endpoint, ...] = ()
    """The addresses of the seeds that are configured as DNS names."""


class DrainRequested(Input, frozen=True):
    """The operator has this gateway emptied, or (`draining` false) used again."""

    draining: bool


class LeaveRequested(Input, frozen=True):
    """The operator stops this daemon for good: say so to the mesh."""
