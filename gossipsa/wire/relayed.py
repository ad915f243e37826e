"""The messages between drivers that have a tag of their own. The core relays them as `TaggedMessage`.

With these, gateways agree who closes a RADIUS session. Released tags are part of the wire format, so they are
decoded with all other messages. Add none: a feature sends its messages in the opaque `AskGateway.body`.
"""

from typing import Annotated

from msgspec import Meta

from gossipsa.identifiers import SentClient
from gossipsa.wire.codec import Value

SESSIONS_A_MESSAGE_MAX = 256
COUNT_MAX = 1 << 62

Count = Annotated[int, Meta(ge=0, le=COUNT_MAX)]


class Usage(Value, frozen=True):
    """The traffic of a session. `in` is from the client."""

    bytes_in: Count = 0
    bytes_out: Count = 0
    packets_in: Count = 0
    packets_out: Count = 0


class SessionKey(Value, frozen=True):
    """Identifies a RADIUS session in the mesh."""

    client: SentClient
    session_id: Annotated[bytes, Meta(max_length=253)]
    """The value of Acct-Session-Id."""


class SoughtSession(Value, frozen=True):
    """A session that the sender does not serve, with the totals that the sender knows."""

    key: SessionKey
    usage: Usage
    needs_rekey: bool = False
    """True if the sender's charon still remembers the session under the client's IKE SPIs."""


SessionKeys = Annotated[tuple[SessionKey, ...], Meta(max_length=SESSIONS_A_MESSAGE_MAX)]


class SeekSessions(Value, frozen=True, tag=119):
    """Asks whether the receiver serves these RADIUS sessions. Without an answer, the sender stops them."""

    sessions: Annotated[tuple[SoughtSession, ...], Meta(max_length=SESSIONS_A_MESSAGE_MAX)]


class ReportSessions(Value, frozen=True, tag=120):
    """Response to `SeekSessions`. It is also sent, unrequested, by a gateway that has stopped sessions."""

    served: SessionKeys = ()
    """The sender accounts for these."""
    pending: SessionKeys = ()
    """The sender may be about to serve these."""
    stopped: SessionKeys = ()
    """These need no further Stop."""


TaggedMessage = SeekSessions | ReportSessions
