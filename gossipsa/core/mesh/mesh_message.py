"""The union of all mesh messages, and the membership and trust messages. A payload holds one message."""

from typing import Annotated

from msgspec import Meta

from gossipsa.core.mesh.renewed_identities import PassIdentities
from gossipsa.core.model.outbox import StateMessage
from gossipsa.core.model.questions import Question
from gossipsa.core.swim.messages import SwimPacket
from gossipsa.identifiers import IpAddress
from gossipsa.wire.codec import Decoder, Value
from gossipsa.wire.trust import TRUST_LIST_BYTES_MAX, VERSION_MAX

PROTOCOL_VERSION = 1
"""The version in `GatewayMetadata`. No gateway acts on it: see `wire.capabilities`."""
_CHECKS_MAX = 65_535


class Gossip(Value, frozen=True, tag=1):
    """Carries one packet of the membership protocol (SWIM): probes, acknowledgements and updates."""

    packet: SwimPacket


class GatewayMetadata(Value, frozen=True):
    """The data that a gateway publishes about itself in its membership entry.

    Its site and zone are in its mesh identity.
    """

    protocol_version: int
    capacity: int
    """The gateway's weight as a replica. With 0 it holds no copies."""
    ike_addresses: tuple[IpAddress, ...]
    """The addresses of its IKE daemon, to which standbys send liveness probes."""
    draining: bool = False
    """True while the gateway is drained. It then accepts no copies and no clients."""
    records: int = 0
    """Roughly how many copies it holds. Updated when the number changes by an eighth."""
    failed_checks: Annotated[int, Meta(ge=0, le=_CHECKS_MAX)] = 0
    """How many of its `[track]` checks have failed."""
    failing_checks: Annotated[int, Meta(ge=0, le=_CHECKS_MAX)] = 0
    """How many more checks are failing, were failing a moment ago, or have no result yet."""
    ike_daemon_down: bool = False
    """True while its IKE daemon is not running or does not respond. Used only for the health summary."""
    has_unserved: bool = False
    """True while it has clients that it could not take over. Used only for the health summary."""
    uplink_down: bool = False
    """True while the link over which its clients arrive is down. Used only for the health summary."""

    @property
    def faults(self) -> int:
        """How many checks are not known to be good."""
        return self.failed_checks + self.failing_checks


class OfferTrust(Value, frozen=True, tag=40):
    """Announces the version of the sender's trust list."""

    version: Annotated[int, Meta(ge=1, le=VERSION_MAX)]


class PassTrust(Value, frozen=True, tag=41):
    """Sends the trust list to a gateway that has an older version."""

    trust_list: Annotated[bytes, Meta(max_length=TRUST_LIST_BYTES_MAX)]


MeshMessage = Gossip | OfferTrust | PassTrust | PassIdentities | Question | StateMessage

MESSAGE_DECODER: Decoder[MeshMessage] = Decoder(MeshMessage)
METADATA_DECODER: Decoder[GatewayMetadata] = Decoder(GatewayMetadata)
