"""The effects: requests from the core to its driver.

An effect never implies success. Its result, if the core needs it, comes back as an input.
"""

from enum import Enum

import msgspec

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ends import SessionEnd
from gossipsa.core.model.flows import Flow
from gossipsa.core.model.questions import Question
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.session_facts import SessionFacts
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress, IpNetwork
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis, SaCounters


class Effect(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all effects."""


class SendDatagram(Effect, frozen=True):
    """Send a UDP packet to a mesh port."""

    destination: Endpoint
    data: bytes


class SendFrame(Effect, frozen=True):
    """Send one frame over the TCP connection to a gateway. The frame may be lost if the connection breaks."""

    to: GatewayName | None
    """None sends the frame once, over a separate connection, to whichever gateway is at `destination`."""
    destination: Endpoint
    data: bytes


class OpenStream(Effect, frozen=True):
    """Open the TCP connection to a gateway in advance, so that the first frame is not delayed."""

    to: GatewayName
    destination: Endpoint


class CloseStream(Effect, frozen=True):
    """Close the TCP connection to a gateway that is no longer a member, and discard its queued frames."""

    to: GatewayName


class HeardFromGateway(Effect, frozen=True):
    """A query or an answer has arrived from another gateway. The core expects no result."""

    sender: GatewayName
    message: Question


class RememberTrust(Effect, frozen=True):
    """Persist the trust list, replacing the stored one."""

    trust_list: bytes


class RememberIdentities(Effect, frozen=True):
    """Persist these renewed mesh identities, replacing the stored ones."""

    identities: tuple[bytes, ...]


class RememberMembers(Effect, frozen=True):
    """Persist the endpoints of members, replacing the stored ones."""

    endpoints: tuple[Endpoint, ...]


class RememberCalledOwners(Effect, frozen=True):
    """Persist the owners whose clients this gateway has redirected, replacing the stored ones."""

    owners: tuple[GatewayInstance, ...]


class RememberPins(Effect, frozen=True):
    """Persist the service addresses that the operator has pinned here, replacing the stored ones."""

    addresses: tuple[IpAddress, ...]


class RememberEnds(Effect, frozen=True):
    """Persist these ends after the stored ones, or instead of them. Nothing may wait for the disk."""

    ends: tuple[SessionEnd, ...]
    replaces: bool = False


class RememberRecords(Effect, frozen=True):
    """Update the restart store. The records contain keys, which must never reach a disk."""

    records: tuple[ClientRecord, ...] = ()
    gone: tuple[ClientId, ...] = ()


class ProbeIke(Effect, frozen=True):
    """Send a liveness probe to a gateway's IKE daemon. A response comes back as `IkeProbeAnswered`."""

    gateway: GatewayName
    address: IpAddress


class SendIke(Effect, frozen=True):
    """Send an IKE message from the gateway's own IKE port."""

    source: Endpoint
    destination: Endpoint
    data: bytes


class FreezeIke(Effect, frozen=True):
    """Drop IKE messages in both directions, for a time that must also end if this process does.

    For an IKE_SA that means all its messages, and for a local address the CREATE_CHILD_SA requests. Each list
    replaces the previous one. Answered by `IkeFrozen`, unless a later list supersedes it.
    """

    number: int
    frozen: tuple[tuple[IkeSpis | IpAddress, int], ...]
    """Each with its remaining time in nanoseconds."""
    awaits_reports: bool = False
    """Answer only after passing on all that the IKE daemon had reported when the filter took effect."""


class OutboundNumbers(msgspec.Struct, frozen=True, kw_only=True):
    """The sequence numbers and replay window with which a CHILD_SA continues after it is installed."""

    outbound_spi: int
    inbound_spi: int
    sent: int
    """The last outbound sequence number that counts as used (XFRM's oseq). The next packet has the next
    one."""
    packet_limit: int
    """The highest sequence number that may be sent. The kernel enforces it as a hard packet limit."""
    received: int
    window_bitmap: tuple[int, ...]
    has_expired: bool = False
    """True beyond the key's hard lifetime. There are no numbers then, and the inbound SA must not get it."""


class InstallClient(Effect, frozen=True):
    """Import a client into the IKE daemon and the kernel, with its sequence numbers and packet limits.

    Outbound traffic is blocked first, and stays blocked. Answered by `ClientInstalled` or `ClientFailed`.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState
    """With this gateway's own address as `local`."""
    numbers: tuple[OutboundNumbers, ...]
    is_beside: bool = False
    """True if the client has already answered, and another connection of the same peer is served here. What
    the two connections share is then no reason to refuse the installation."""
    imports_first: bool = False
    """True in a switchover. The owner still serves the client, so there is time for the IKE daemon's import,
    after which the session no longer depends on this process."""


class ArmedClient(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """What the kernel needs to carry the traffic of another gateway's client."""

    client: ClientId
    state: ClientState
    """With this gateway's address as `local`. The current message IDs come with `ActivateClient`."""
    numbers: tuple[OutboundNumbers, ...]
    route_generation: int


class ArmClients(Effect, frozen=True):
    """Prepare the kernel's messages for these clients, in memory only, replacing any earlier ones.

    Answered by `ClientsArmed`. The core emits it only after `ArmingPossible`, and one at a time.
    """

    clients: tuple[ArmedClient, ...]


class PatchWindows(Effect, frozen=True):
    """Replace the replay windows of armed clients. Never answered."""

    counters: tuple[tuple[ClientId, tuple[SaCounters, ...]], ...]


class DisarmClients(Effect, frozen=True):
    """Discard the prepared messages of these clients, if there are any. Never answered."""

    clients: tuple[ClientId, ...]


class ForwardArmed(Effect, frozen=True):
    """Send the prepared messages of these clients to the kernel, once only, so that their traffic flows.

    Answered by one or more `ArmedForwarded`, which together name each client once. `ActivateClient` or
    `RemoveClient` follows for each forwarded client. A removal may precede the answer, and must wait for it.
    """

    clients: tuple[ClientId, ...]


class ActivateClient(Effect, frozen=True):
    """Put an installed client into service: let the IKE daemon answer, unblock outbound traffic, add routes.

    Answered by `ClientActivated` or `ClientFailed`.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState
    message_id_initiator: int
    stays_blocked: bool = False
    """True if this gateway has no sequence numbers for one of the keys. `UnblockClient` follows the rekey."""
    route_offset: int = 0
    """Added to the epoch's counter to give the generation of the client's routes."""
    request: bytes = b""
    """An IKE request of the client, to give to the IKE daemon once that answers."""


class BlockClient(Effect, frozen=True):
    """Block a served client's outbound traffic until `UnblockClient`. Only follows `EspObserved.set_back`."""

    client: ClientId
    state: ClientState


class UnblockClient(Effect, frozen=True):
    """Unblock outbound traffic to an activated client, or to a new one that an earlier instance may have left
    blocked."""

    client: ClientId
    state: ClientState


class RemoveClient(Effect, frozen=True):
    """Remove a client without sending it a DELETE: first the kernel's SAs, then the IKE daemon's state, then
    the route and the block.

    Answered by `ClientRemoved`, even if the client was not installed.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState


class TerminateClient(Effect, frozen=True):
    """Have the IKE daemon end a session at once, as its operator would. Success shows as `ClientDeleted`."""

    client: ClientId


class RestoreClient(Effect, frozen=True):
    """Import an own client into a restarted IKE daemon, continuing with the kernel's sequence numbers.

    Answered by `ClientRestored`, by `ClientFailed` if only the kernel still serves the client, or by
    `ClientLost`.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState


class AdoptClients(Effect, frozen=True):
    """After a start, find out which of these clients the IKE daemon and the kernel still have.

    Emitted exactly once, often with no clients. The driver must not pass on the IKE daemon's client events
    earlier, because the core could not relate them to the previous instance's clients. Answered by
    `ClientsAdopted`.
    """

    clients: tuple[tuple[ClientId, ClientState], ...]
    without_keys: tuple[ClientId, ...] = ()
    """The clients whose record is from a ticket, and so has placeholders for the CHILD_SA keys."""
    inherited: tuple[ClientId, ...] = ()
    """The clients whose record is from the restart store. They count only if the IKE daemon has them."""

    def merged_with(self, later: AdoptClients) -> AdoptClients:
        """Return one request for the clients of both."""
        return AdoptClients(
            clients=tuple(dict((*self.clients, *later.clients)).items()),
            without_keys=(*self.without_keys, *later.without_keys),
            inherited=(*self.inherited, *later.inherited),
        )


class CheckClients(Effect, frozen=True):
    """Check, without changing anything, whether this host could take these clients over.

    The check covers the IKE daemon, the kernel and the addresses. Answered by `ClientsChecked`.
    """

    clients: tuple[tuple[ClientId, ClientState], ...]
    """With this gateway's own address as `local`."""


class MoveNumbers(Effect, frozen=True):
    """Update an outbound SA to `numbers`: raise its packet limit, or jump to the next lane."""

    client: ClientId
    state: ClientState
    numbers: OutboundNumbers


class CloseWindow(Effect, frozen=True):
    """Advance the replay windows of inbound SAs past the packets that a former owner received."""

    client: ClientId
    state: ClientState
    counters: tuple[SaCounters, ...]


class RouteClient(Effect, frozen=True):
    """Update the routes to an own client's virtual IPs and networks, or remove them if `present` is false.

    The IKE daemon routes the clients whose SAs it negotiated. gossipsa adds the routes of moved clients.
    """

    client: ClientId
    state: ClientState
    present: bool
    generation: int = 1
    """See `ClientRecord.route_generation`."""


class NoteClientNetworks(Effect, frozen=True):
    """A record that this gateway owns or replicates is new or has changed. Never answered.

    It precedes the client's installation, so that the driver can guard the traffic between the clients of
    one home gateway.
    """

    home: GatewayName
    owner: GatewayInstance
    state: ClientState
    client: ClientId | None = None


class OwnershipCause(Enum):
    """Why a client arrived at this gateway, changed or left it."""

    CONNECTED = "connected"
    """The IKE daemon reported a client of which no record exists."""
    TAKEN_OVER = "taken-over"
    """The client confirmed this gateway's redirect. The IKE daemon may not serve it yet."""
    ADOPTED = "adopted"
    """The previous instance of this gateway left the client here."""
    UPDATED = "updated"
    DISCONNECTED = "disconnected"
    """The IKE daemon deleted the client's IKE_SA."""
    MOVED = "moved"
    """Another gateway serves the client now, or is about to take it over."""


class OwnedClientChanged(Effect, frozen=True):
    """This gateway started or ceased to own a client, or changed its record. Never answered.

    Changes of only message IDs, counters or replicas are not reported.
    """

    client: ClientId
    before: ClientRecord | None
    """None if the client has arrived."""
    after: ClientRecord | None
    """None if the client has left."""
    cause: OwnershipCause


class AttachmentChanged(Effect, frozen=True):
    """The outcome of the `AttachmentGiven` with this request number. Never answered."""

    request: int
    problem: str = ""
    """Why the change was refused or may be lost; empty if it was made."""
    replicas: int = 0
    """The number of replicas that have acknowledged the change."""


class RecheckLinks(Effect, frozen=True):
    """Another gateway has a new fault: query the tracked links now. A change comes as `TrackResults`.

    Linux may hold back the notification of a lost carrier for a second. Without the query, this gateway would
    look healthy meanwhile, and attract the clients of gateways that have the same fault.
    """


class DeleteUnusedRoutes(Effect, frozen=True):
    """Delete gossipsa's routes that no client needs: those that an earlier instance left for unknown
    clients."""


class KeepAddresses(Effect, frozen=True):
    """Keep the IKE daemon from leasing these virtual IPs, as far as its pools allow.

    Each list replaces the previous one. After a start, pools that are able to wait lease nothing until the
    first list arrives.
    """

    addresses: tuple[IpAddress, ...]


class WriteFlows(Effect, frozen=True):
    """Create entries in the kernel, replacing any that conflict. Never answered.

    An entry lets packets for the client in before its policies exist, so the driver first keeps `networks`
    off the default route, for five minutes or until the client is served here.
    It finishes this effect before it unblocks the client, and before it takes `address`.
    """

    client: ClientId
    flows: tuple[Flow, ...]
    networks: tuple[IpNetwork, ...]
    """The client's virtual IPs and the networks behind it."""
    address: IpAddress | None = None
    """The client's service address, if an entry uses it or one of its NAT addresses."""


class DeleteFlows(Effect, frozen=True):
    """Delete the entries of a client that another gateway serves. Never answered."""

    flows: tuple[Flow, ...]


class AddressEffect(Effect, frozen=True):
    """Base of the effects on service addresses."""

    address: IpAddress


class TakeAddress(AddressEffect, frozen=True):
    """Add a service address to the host, and announce it to the network.

    If the host already has the address, only the announcement is repeated. Answered by `AddressTaken` or
    `AddressFailed`.
    """

    epoch: Epoch
    is_unclaimed: bool = False
    """True if no gateway is known to have held the address. A host outside the mesh may have it."""


class ProveAddress(AddressEffect, frozen=True):
    """Clients' packets for a held address are known to arrive here.

    Its linked addresses may then be taken from a host that still answers for them. There is no answer.
    """


class LeaveAddress(AddressEffect, frozen=True):
    """Remove a service address from the host. Answered by `AddressLeft`, even if it was absent, or by
    `AddressFailed`."""


class ListenForClients(AddressEffect, frozen=True):
    """Report any packet from these sources to a service address, such as ESP or NAT keepalives.

    The driver answers with `ClientHeard`, on a best-effort basis. This replaces the previous request for the
    address, and an empty `sources` stops listening.
    """

    sources: tuple[IpAddress, ...]
    spis: tuple[int, ...] = ()
    """Also report ESP with these SPIs from any other source, because those clients may have roamed."""


class AddressesProven(Effect, frozen=True):
    """All proven addresses on this host. Only a driver that has sent `RoutesTracked` gets this."""

    addresses: frozenset[IpAddress]


class RekeyChild(Effect, frozen=True):
    """Ask the IKE daemon to rekey a CHILD_SA. Best effort; success shows as `ClientChanged`."""

    client: ClientId
    state: ClientState
    outbound_spi: int
    by_deletion: bool = False
    """Delete the CHILD_SA instead, so that a client that refuses rekeys creates a new one."""


class RekeyUnknownChildren(Effect, frozen=True):
    """Ask the IKE daemon to rekey any CHILD_SAs of a client that it has not reported. Best effort."""

    client: ClientId


class RekeyIkeSa(Effect, frozen=True):
    """Ask the IKE daemon to rekey the client's IKE_SA. Best effort; success shows as `ClientChanged`."""

    client: ClientId
    state: ClientState


class ExpireChild(Effect, frozen=True):
    """Do to a CHILD_SA what the end of its hard lifetime does. Only follows `ClientChanged.lifetimes`."""

    client: ClientId
    state: ClientState
    outbound_spi: int


class DiscardKey(Effect, frozen=True):
    """Stop using an expired key before the IKE daemon can end its CHILD_SA. Only follows `lifetimes`, too.

    The client is blocked until `UnblockClient`, and the inbound SA gets the random key of `decoy`.
    """

    client: ClientId
    state: ClientState
    decoy: ChildSa


class ExpectRequest(Effect, frozen=True):
    """Make the IKE daemon expect this message ID in the client's next request. All earlier ones were
    answered.

    Best effort, since the client retransmits its request.
    """

    client: ClientId
    message_id: int
    is_repeated: bool = False
    """True if the IKE daemon counts this request as answered, but the response was lost with a former
    owner."""
    undelivered_spi: int = 0
    """The inbound SPI of a CHILD_SA that the lost response created. It is removed without a DELETE, because
    its replacement will have the same outbound SPI."""


class Report(Effect, frozen=True):
    """An event for the operator, which is logged and counted. It never contains key material."""

    event: str
    """The event's name, such as `gateway-failed`."""
    gateway: GatewayName | None = None
    client: ClientId | None = None
    detail: str = ""
    count: int = 1
    reason: EndReason | None = None
    """Set if the event reports the end of a session."""
    session: SessionFacts | None = None
    """Set if the event reports the beginning or the end of a session."""
