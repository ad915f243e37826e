"""The messages of the membership protocol.

The session layer encrypts packets and authenticates their sender. Updates are forwarded by other members, so
a member's own data and each testimony also carry their author's signature (see `credentials`).

Every packet has its sender's instance ID, so the first packet after a restart reveals the restart.
"""

from enum import IntEnum
from typing import Annotated

from msgspec import Meta, Struct

from gossipsa.core.swim.coordinates import COORDINATE_BYTES
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, GatewayName

SIGNATURE_BYTES = 64
"""An Ed25519 signature (RFC 8032)."""
IDENTITY_BYTES_MAX = 512
"""Maximum size of an encoded mesh identity."""
METADATA_BYTES_MAX = 288
EVIDENCE_MAX = 3
"""Maximum number of testimonies in one update."""
MESSAGES_MAX = 256
"""Maximum number of messages in one packet."""
STATE_PARTS_MAX = 64
"""Maximum number of packets into which a full member list is split."""
UPDATES_MAX = 8_192
"""Maximum number of updates in one packet, enough for the largest configurable member list."""
DIGEST_BUCKETS = 32
"""Number of buckets into which the member table is divided for comparison."""
FINGERPRINT_BYTES = 8
BOOT_TAG_BYTES = 4
INCARNATION_MAX = 1 << 62
"""Far above what restarts and refutations reach, and still a MessagePack integer."""
SILENT_MS_MAX = (1 << 16) - 1
"""About a minute. This value also stands for any longer time."""

Name = Annotated[GatewayName, Meta(min_length=1, max_length=64)]
Boot = Annotated[BootId, Meta(min_length=BOOT_ID_BYTES, max_length=BOOT_ID_BYTES)]
Sequence32 = Annotated[int, Meta(ge=0, lt=1 << 32)]
Incarnation = Annotated[int, Meta(ge=0, le=INCARNATION_MAX)]
Signature = Annotated[bytes, Meta(min_length=SIGNATURE_BYTES, max_length=SIGNATURE_BYTES)]


class MemberState(IntEnum):
    """The state of a member. Of two updates about one incarnation, the one with the greater state wins."""

    ALIVE = 0
    SUSPECT = 1
    FAILED = 2
    LEFT = 3

    live: bool
    """True for ALIVE and SUSPECT. Live members are probed and receive gossip."""

    def __init__(self, value: int) -> None:
        self.live = value <= 1


class SuspicionConfirmation(Struct, frozen=True, array_like=True, kw_only=True):
    """A witness's signed statement that this instance and incarnation of a member failed its own probe."""

    witness: Name
    signature: Signature
    """Made by the witness, over `statements.suspicion`."""


class Update(
    Struct,
    frozen=True,
    array_like=True,
    kw_only=True,
):
    """A statement about the state of one member.

    A complete update carries the member's own data (`boot` to `succeeds`), its mesh identity and its
    signature. Updates of state ALIVE and LEFT, which only the member can issue, are complete, and so are
    those in a StateReply. Gossiped suspicions and failures are not complete: they refer to the member's data
    by instance ID and incarnation, and carry the testimonies.
    """

    member: Name
    boot: Boot
    incarnation: Incarnation
    """Raised only by the member itself, when it refutes a suspicion or changes its own data."""
    state: MemberState
    evidence: Annotated[tuple[SuspicionConfirmation, ...], Meta(max_length=EVIDENCE_MAX)] = ()
    """The testimonies against the member. Present exactly in the states SUSPECT and FAILED."""
    age_s: Annotated[int, Meta(ge=0, lt=1 << 32)] = 0
    """Seconds since the member failed or left, so that all members forget it at the same time."""
    address: Annotated[bytes, Meta(max_length=16)] = b""
    """4 or 16 bytes; empty if the update is not complete."""
    port: Annotated[int, Meta(ge=0, lt=1 << 16)] = 0
    metadata: Annotated[bytes, Meta(max_length=METADATA_BYTES_MAX)] = b""
    succeeds: Annotated[bytes, Meta(max_length=BOOT_ID_BYTES)] = b""
    """The ID of the instance that this one replaced; empty if it knew of none."""
    identity: Annotated[bytes, Meta(max_length=IDENTITY_BYTES_MAX)] = b""
    signature: Annotated[bytes, Meta(max_length=SIGNATURE_BYTES)] = b""
    """Made by the member, over `statements.own_words`."""

    @property
    def complete(self) -> bool:
        return len(self.address) in (4, 16) and len(self.signature) == SIGNATURE_BYTES

    @property
    def accuses(self) -> bool:
        """True for a suspicion or declaration, False for an update that the member issued itself."""
        return self.state in (MemberState.SUSPECT, MemberState.FAILED)


class Ping(Struct, frozen=True, array_like=True, kw_only=True, tag=1):
    """Asks the receiver for an Ack with the same sequence."""

    sequence: Sequence32
    locate: bool = False
    """True to request the receiver's network coordinate too."""


class Ack(Struct, frozen=True, array_like=True, kw_only=True, tag=2):
    """Answers a Ping."""

    sequence: Sequence32
    coordinate: Annotated[bytes, Meta(max_length=COORDINATE_BYTES)] = b""
    """The sender's network coordinate, if it was requested; see `coordinates`."""


class PingRequest(Struct, frozen=True, array_like=True, kw_only=True, tag=3):
    """Asks the receiver to probe `target` and to report with an IndirectAck."""

    sequence: Sequence32
    target: Name


class IndirectAck(Struct, frozen=True, array_like=True, kw_only=True, tag=4):
    """Reports that the target of a PingRequest answered the relay."""

    sequence: Sequence32
    boot: Boot
    """The instance ID of the target."""


class Nack(Struct, frozen=True, array_like=True, kw_only=True, tag=5):
    """Reports that the target of a PingRequest has not answered yet. The relay keeps trying."""

    sequence: Sequence32


class Heard(Struct, frozen=True, array_like=True, kw_only=True, tag=6):
    """Evidence against a suspicion: the member has answered the sender since the suspicion began."""

    member: Name
    boot: Boot
    incarnation: Incarnation


class StateRequest(Struct, frozen=True, array_like=True, kw_only=True, tag=7):
    """A joining member requests the receiver's member list. Its own update is in the same packet."""

    sequence: Sequence32
    over_stream: bool = False
    """True if the request was sent over TCP. The reply must use TCP too, since UDP may be blocked."""


class StateReply(Struct, frozen=True, array_like=True, kw_only=True, tag=8):
    """Marks the updates in this packet as the sender's member list, or one part of it.

    The parts may arrive in any order, because each update is applied separately.
    """

    sequence: Sequence32
    part: Annotated[int, Meta(ge=0, lt=STATE_PARTS_MAX)] = 0
    parts: Annotated[int, Meta(ge=1, le=STATE_PARTS_MAX)] = 1


class StreamPing(Struct, frozen=True, array_like=True, kw_only=True, tag=9):
    """Asks the receiver for a StreamAck. Both are sent over TCP."""

    sequence: Sequence32


class StreamAck(Struct, frozen=True, array_like=True, kw_only=True, tag=13):
    """Answers a StreamPing."""

    sequence: Sequence32
    silent_ms: Annotated[int, Meta(ge=0, le=SILENT_MS_MAX)]
    """For at least how long the sender has received no UDP packet from the receiver."""


class DigestRequest(Struct, frozen=True, array_like=True, kw_only=True, tag=10):
    """Fingerprints of the sender's member list, one per bucket. Answered with a DigestReply."""

    sequence: Sequence32
    fingerprints: Annotated[
        bytes,
        Meta(min_length=DIGEST_BUCKETS * FINGERPRINT_BYTES, max_length=DIGEST_BUCKETS * FINGERPRINT_BYTES),
    ]


class Version(Struct, frozen=True, array_like=True, kw_only=True):
    """Identifies the latest known update about a member, for comparing member lists."""

    tag: Annotated[int, Meta(ge=0)]
    """A 64-bit hash of the member's name."""
    boot: Annotated[bytes, Meta(min_length=BOOT_TAG_BYTES, max_length=BOOT_TAG_BYTES)]
    """The first bytes of its instance ID."""
    incarnation: Incarnation
    state: MemberState


class DigestReply(Struct, frozen=True, array_like=True, kw_only=True, tag=11):
    """The versions of all members in the buckets that differ. Empty if no bucket differs."""

    sequence: Sequence32
    buckets: Annotated[
        tuple[Annotated[int, Meta(ge=0, lt=DIGEST_BUCKETS)], ...], Meta(max_length=DIGEST_BUCKETS)
    ] = ()
    versions: Annotated[tuple[Version, ...], Meta(max_length=UPDATES_MAX)] = ()


class Fetch(Struct, frozen=True, array_like=True, kw_only=True, tag=12):
    """Requests complete updates about these members."""

    tags: Annotated[tuple[Annotated[int, Meta(ge=0)], ...], Meta(max_length=UPDATES_MAX)]


class Yielding(Struct, frozen=True, array_like=True, kw_only=True, tag=21):
    """Two hosts use the sender's name. The sending instance gives the name up."""

    successor: Boot
    """The instance that keeps the name. The receiver notifies it with Yielded."""
    signature: Signature
    """Made with the member's key, over `statements.yielding`."""


class Yielded(Struct, frozen=True, array_like=True, kw_only=True, tag=22):
    """Notifies the receiver that another host used its name and has given it up."""

    boot: Boot
    """The instance that gave the name up."""
    signature: Signature
    """The signature from that instance's Yielding."""


Message = (
    Ping
    | Ack
    | PingRequest
    | IndirectAck
    | Nack
    | Heard
    | StateRequest
    | StateReply
    | DigestRequest
    | DigestReply
    | Fetch
    | StreamPing
    | StreamAck
    | Yielding
    | Yielded
)


class SwimPacket(Struct, frozen=True, array_like=True, kw_only=True):
    """One packet of the membership protocol. It contains only bytes, strings and integers."""

    boot: Boot
    """The sender's instance ID."""
    messages: Annotated[tuple[Message, ...], Meta(max_length=MESSAGES_MAX)] = ()
    updates: Annotated[tuple[Update, ...], Meta(max_length=UPDATES_MAX)] = ()
