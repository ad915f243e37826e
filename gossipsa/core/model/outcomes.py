"""What the host has done with the clients' packets, as opposed to what it was told to do."""

from __future__ import annotations

import msgspec

from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import Input
from gossipsa.identifiers import ClientId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import ClientState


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


class BlockClient(Effect, frozen=True):
    """Block a served client's outbound traffic until `UnblockClient`. Only follows `EspObserved.set_back`."""

    client: ClientId
    state: ClientState
