"""What gateways remember of ended sessions, so that no copy, ticket or former owner brings one back."""

from enum import IntEnum
from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import ListLength
from gossipsa.core.model.sent_request import confirmed_later
from gossipsa.identifiers import SentClient
from gossipsa.wire.codec import Value


class EndKind(IntEnum):
    """How a session has ended. A higher value applies to more records."""

    DOUBTFUL = 1
    """The owner was stopping, or may have been cut off. The end counts only as a rival ownership."""
    CLOSED = 2
    """The client has deleted the IKE_SA, or has stopped answering."""
    TERMINATED = 3
    """The owner's IKE daemon has deleted the IKE_SA, and the client may not know that."""
    ORDERED = 4
    """The session must end, whichever gateway owns it."""


class SessionEnd(Value, frozen=True):
    """The end of one session. It contains no key and no identity."""

    client: SentClient
    kind: EndKind
    last: Ownership | None = None
    """The ownership in which the session ended; nil for `ORDERED`."""
    reason: EndReason = EndReason.UNKNOWN

    def covers(self, record: ClientRecord) -> bool:
        """False if the client has confirmed the record's owner since, so that the session lives on."""
        if self.kind is EndKind.ORDERED:
            return True
        return (
            self.kind is not EndKind.DOUBTFUL
            and self.last is not None
            and (record.presumed or record).epoch <= self.last.epoch
            and not confirmed_later(record.last_confirmed, self.last.last_confirmed)
        )


class DatedEnd(Value, frozen=True):
    """A termination on a gateway that cannot tell whether its IKE_SA was stale. The next owner can."""

    last: Ownership
    """The sender's last ownership. The epoch's counter is 0 if the sender no longer knows it."""
    age_ms: Annotated[int, Meta(ge=0, le=1 << 50)]
    """The termination is at least this old."""
    is_unexplained: bool = False
    """True if it may not have been a termination. It then ends no session that had failed over before it."""
    reason: EndReason = EndReason.UNKNOWN


class EndSessions(Value, frozen=True, tag=106):
    """To any gateway: these sessions have ended. Sent again whenever the receiver mentions one of them."""

    ends: Annotated[tuple[SessionEnd, ...], ListLength]
    dated: Annotated[tuple[DatedEnd, ...], ListLength] = ()
    """When the terminations among these sessions happened."""


class DelegateDelete(Value, frozen=True, tag=107):
    """To the new holder of a service address: send this ended session's client the DELETE from there."""

    end: SessionEnd
    record: ClientRecord
    """The session's last record. The receiver does not store it."""
