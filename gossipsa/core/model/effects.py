"""Everything the core wants done. An effect never implies success: its result comes back as an input."""

from __future__ import annotations

import msgspec

from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, SaCounters


class Effect(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all effects."""


class SendDatagram(Effect, frozen=True):
    """Send sealed bytes to a mesh UDP port."""

    destination: Endpoint
    data: bytes


class SendFrame(Effect, frozen=True):
    """Send one frame over the stream to a gateway. A broken stream may lose it."""

    to: GatewayName | None
    """None: to whoever is there, over a connection of its own, and once."""
    destination: Endpoint
    data: bytes


class OpenStream(Effect, frozen=True):
    """Connect to a gateway to which frames will go, so that the first one need not wait."""

    to: GatewayName
    destination: Endpoint


class CloseStream(Effect, frozen=True):
    """This gateway is none of ours any more: end the stream to it, and what waits for it."""

    to: GatewayName


class RememberTrust(Effect, frozen=True):
    """Keep the trust list over restarts, in place of the one kept before."""

    trust_list: bytes


class RememberMembers(Effect, frozen=True):
    """Keep where members are reached over restarts, in place of those kept before."""

    endpoints: tuple[Endpoint, ...]


class RememberCalledOwners(Effect, frozen=True):
    """Keep whose clients were told to come over restarts, in place of those kept before."""

    owners: tuple[GatewayInstance, ...]


class RememberPins(Effect, frozen=True):
    """Keep which service addresses the operator has pinned here over restarts, in place of those before."""

    addresses: tuple[IpAddress, ...]


class ProbeIke(Effect, frozen=True):
    """Ask a gateway's IKE port for a sign of life; an answer becomes IkeProbeAnswered."""

    gateway: GatewayName
    address: IpAddress


class SendIke(Effect, frozen=True):
    """Send an IKE message from the gateway's own IKE port."""

    source: Endpoint
    destination: Endpoint
    data: bytes


class OutboundNumbers(msgspec.Struct, frozen=True, kw_only=True):
    """Where the numbers of one CHILD_SA go on after it is installed."""

    outbound_spi: int
    inbound_spi: int
    sent: int
    """The last number to count as sent (oseq): the next packet has this plus one."""
    packet_limit: int
    """Highest number that may be sent: a hard limit of the kernel."""
    received: int
    window_bitmap: tuple[int, ...]


class InstallClient(Effect, frozen=True):
    """Block outbound, put the client into IKE daemon and kernel, set numbers and limits; leave it blocked.

    Answered by ClientInstalled or ClientFailed.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState
    """With this gateway's own address as `local`."""
    numbers: tuple[OutboundNumbers, ...]
    is_beside: bool = False
    """True if the client has answered already, and another connection of the same peer is served here: what
    they share is no reason to refuse."""


class ActivateClient(Effect, frozen=True):
    """Let the IKE daemon answer, unblock outbound, add the route.

    Answered by ClientActivated or ClientFailed.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState
    message_id_initiator: int
    stays_blocked: bool = False
    """True if there is a key of which we have no number: UnblockClient comes when it is replaced."""
    route_offset: int = 0
    """Added to the epoch's counter to give the generation of the client's routes."""


class UnblockClient(Effect, frozen=True):
    """Let outbound traffic of an activated client through, or of one that has just connected: an earlier boot
    may have left a block behind."""

    client: ClientId
    state: ClientState


class RemoveClient(Effect, frozen=True):
    """Delete the kernel's SAs first, then the IKE daemon's state without a DELETE to the client, then route
    and block. Answered by ClientRemoved (a client that is not there counts as removed).
    """

    client: ClientId
    epoch: Epoch
    state: ClientState


class RestoreClient(Effect, frozen=True):
    """Put an own client back into the IKE daemon after that restarted, with the kernel's own numbers.

    Answered by ClientRestored, by ClientFailed if the kernel goes on serving it, or by ClientLost.
    """

    client: ClientId
    epoch: Epoch
    state: ClientState


class AdoptClients(Effect, frozen=True):
    """After our own start: find out which of these the IKE daemon and the kernel still hold.

    Comes exactly once, often with no clients at all. Only then may the driver begin to follow the IKE daemon:
    what that says about clients of an earlier boot makes no sense before. Answered by ClientsAdopted.
    """

    clients: tuple[tuple[ClientId, ClientState], ...]


class CheckClients(Effect, frozen=True):
    """Find out whether clients of others could be taken over here: IKE daemon, kernel and addresses have what
    they need. Changes nothing. Answered by ClientsChecked."""

    clients: tuple[tuple[ClientId, ClientState], ...]
    """With this gateway's own address as `local`."""


class MoveNumbers(Effect, frozen=True):
    """Let an outbound SA go on at `numbers`: raised limit, or a jump to the next lane."""

    client: ClientId
    state: ClientState
    numbers: OutboundNumbers


class CloseWindow(Effect, frozen=True):
    """Count what a former owner received on inbound SAs as received: the replay windows go on from there."""

    client: ClientId
    state: ClientState
    counters: tuple[SaCounters, ...]


class RouteClient(Effect, frozen=True):
    """A client that is served here has these addresses and networks behind it, or (`present` false) is gone.

    Whoever negotiated its SAs routes it; moved clients get routes of ours.
    """

    client: ClientId
    state: ClientState
    present: bool
    generation: int = 1
    """See `ClientRecord.route_generation`."""


class NoteClientNetworks(Effect, frozen=True):
    """A record that this gateway owns or replicates has a new owner or new networks. Never answered.

    It precedes the client's installation, so that the driver can guard the traffic between the clients of
    one home gateway.
    """

    home: GatewayName
    owner: GatewayInstance
    state: ClientState


class DeleteUnusedRoutes(Effect, frozen=True):
    """Delete every route of ours that no client needs: an earlier boot left it, and whoever could tell of its
    client is gone."""


class KeepAddresses(Effect, frozen=True):
    """Have the IKE daemon lease none of these virtual addresses, as far as its pools can be told.

    Each takes the place of the one before. Pools that can wait for the first one after a start lease nothing
    until then.
    """

    addresses: tuple[IpAddress, ...]


class AddressEffect(Effect, frozen=True):
    """Base of what is done about service addresses."""

    address: IpAddress


class TakeAddress(AddressEffect, frozen=True):
    """Have the host hold a service address, and tell the network that it does.

    For one that the host holds already, only the network is told, anew. Answered by AddressTaken or
    AddressFailed.
    """

    epoch: Epoch


class LeaveAddress(AddressEffect, frozen=True):
    """Have the host give a service address up. Answered by AddressLeft, also if it was not there, or by
    AddressFailed."""


class RekeyChild(Effect, frozen=True):
    """Ask the IKE daemon to rekey a CHILD_SA. Best effort; its success shows as ClientChanged."""

    client: ClientId
    state: ClientState
    outbound_spi: int


class RekeyUnknownChildren(Effect, frozen=True):
    """The same for the CHILD_SAs of a client that the IKE daemon has not told of, if there are any."""

    client: ClientId


class RekeyIkeSa(Effect, frozen=True):
    """Ask the IKE daemon to rekey the client's IKE_SA. Best effort; its success shows as ClientChanged."""

    client: ClientId
    state: ClientState


class ExpectRequest(Effect, frozen=True):
    """Have the IKE daemon wait for the request with this message ID: the client had answers to all before.

    Best effort; the client repeats its request.
    """

    client: ClientId
    message_id: int
    is_repeated: bool = False
    """True for the last request that it counts as answered: the answer was lost with a former gateway."""


class Report(Effect, frozen=True):
    """Something an operator wants to know: one log line, one count. No key material."""

    event: str
    """Name of the event, a fixed word such as `gateway-failed`."""
    gateway: GatewayName | None = None
    client: ClientId | None = None
    detail: str = ""
    count: int = 1


OPTIONAL_EFFECTS: frozenset[type[Effect]] = frozenset({NoteClientNetworks})
"""Effects added after version 0.2.0. A driver gets them only if it asks: an older one rejects them."""
