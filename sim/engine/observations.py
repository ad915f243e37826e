"""The events of a run that checkers observe, in addition to the state of the cluster."""

from enum import StrEnum

import msgspec

from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import IkeSpis


class Observation(msgspec.Struct, frozen=True, kw_only=True):
    """Base of all observations."""


class EspSent(Observation, frozen=True):
    """A gateway's kernel used sequence numbers of a key."""

    gateway: str
    client: str
    key: str
    """Digest of the key, not the key."""
    first: int
    last: int
    source: IpAddress
    """The packets' outer source address."""
    spi: int = 0


class SentUnsealed(Observation, frozen=True):
    """A packet for a client left a gateway unencrypted."""

    gateway: str
    client: str


class EspDelivered(Observation, frozen=True):
    """A client accepted an ESP packet and passed its payload on."""

    client: str
    gateway: str
    """The gateway that sent the packet."""
    serial: int
    """Unique among the payloads of all gateways."""


class EspAccepted(Observation, frozen=True):
    """A gateway's kernel accepted an ESP packet of a client."""

    gateway: str
    client: str
    packet: bytes
    """As it arrived."""


class IkeSealed(Observation, frozen=True):
    """A gateway sent a protected IKE message."""

    gateway: str
    key: str
    """SPIs of the IKE_SA; the direction is always gateway to client."""
    iv: bytes
    digest: bytes
    """A digest of the whole message, to recognise retransmissions."""


class ClientConnected(Observation, frozen=True):
    """A client established a new IKE_SA with a gateway."""

    client: str
    gateway: str


class ClientMoved(Observation, frozen=True):
    """A client confirmed a redirect, or has followed its address after stop-and-copy."""

    client: str
    source: str
    destination: str
    was_stopped: bool = False


class ClientDismissed(Observation, frozen=True):
    """A live client received a Delete for its IKE_SA, or was dropped by its gateway's IKE daemon."""

    client: str
    gateway: str


class DrainChanged(Observation, frozen=True):
    """A gateway began to drain or, with `ends`, was undrained."""

    gateway: str
    ends: bool


class ClientForgotten(Observation, frozen=True):
    """A gateway's IKE daemon deleted a client's IKE_SA, after a timeout or on request."""

    client: str
    gateway: str


class Milestone(StrEnum):
    """What happens to a session with timers. A rekey may also have been requested by gossipsa."""

    IKE_NEGOTIATED = "ike-negotiated"
    SA_NEGOTIATED = "sa-negotiated"
    """One direction of a CHILD_SA that this side has negotiated is installed."""
    IKE_REKEY = "ike-rekey"
    CHILD_REKEY = "child-rekey"
    IKE_EXPIRY = "ike-expiry"
    CHILD_EXPIRY = "child-expiry"
    DPD = "dpd"
    INACTIVITY = "inactivity"
    GAVE_UP = "gave-up"


class MilestoneReached(Observation, frozen=True):
    """A milestone of one end of a session."""

    milestone: Milestone
    client: str
    node: str
    """The gateway, or the client itself."""
    ike_spis: IkeSpis
    spi: int
    """The ESP SA concerned; 0 for the IKE_SA."""


class EventReported(Observation, frozen=True):
    """A gateway's gossipsa reported an event to the operator."""

    gateway: str
    event: str
    detail: str
    client: str
    """The client ID in hex, or empty."""


class CounterSetBack(Observation, frozen=True):
    """Another program lowered the sequence number of an outbound SA."""

    key: str


class FaultInjected(Observation, frozen=True):
    """Something was broken, or repaired."""

    fault: str
    node: str
