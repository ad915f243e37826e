"""What gateways remember of ended sessions, so that no copy, ticket or former owner brings one back."""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, ClassVar

from msgspec import Meta

from gossipsa.core.model.effects import Effect
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.inputs import Input
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import ListLength
from gossipsa.core.model.sent_request import obeyed_later
from gossipsa.identifiers import ClientId, SentClient
from gossipsa.wire.codec import Value

ENDS_MAX = 16_384
"""For each kind, so that clients that come and go cannot displace an operator's orders."""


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

    def as_sent(self) -> SessionEnd:
        """Return the end for other gateways.

        An order keeps the ownership only where it has replaced another end, to announce that to versions up
        to 0.5.0.
        """
        return SessionEnd(self.client, self.kind) if self.kind is EndKind.ORDERED else self

    def covers(self, record: ClientRecord) -> bool:
        """False if the client has confirmed the record's owner since, so that the session lives on."""
        if self.kind is EndKind.ORDERED:
            return True
        return (
            self.kind is not EndKind.DOUBTFUL
            and self.last is not None
            and (record.presumed or record).epoch <= self.last.epoch
            and not obeyed_later(record.obeyed, self.last.obeyed)
        )


class DatedEnd(Value, frozen=True):
    """A termination on a gateway that cannot tell whether its IKE_SA was stale. The next owner can."""

    last: Ownership
    """The sender's last ownership. The epoch's counter is 0 if the sender no longer knows it."""
    age_ms: Annotated[int, Meta(ge=0, le=1 << 50)]
    """The termination is at least this old."""
    is_closed: bool = False
    """True if the deletion may not have been deliberate. It then ends no session whose client was heard."""


class EndSessions(Value, frozen=True, tag=106):
    """To any gateway: these sessions have ended. Sent again whenever the receiver mentions one of them."""

    NEW_AT: ClassVar[int] = 2

    ends: Annotated[tuple[SessionEnd, ...], ListLength]
    dated: Annotated[tuple[DatedEnd, ...], ListLength] = ()
    """Versions up to 0.7.0 ignore this field."""


class HandOverEnd(Value, frozen=True, tag=107):
    """To the new holder of a service address: send this ended session's client the DELETE from there."""

    NEW_AT: ClassVar[int] = 2

    end: SessionEnd
    record: ClientRecord
    """The session's last record. The receiver does not store it."""


class EndsRestored(Input, frozen=True):
    """What `RememberEnds` has stored. Only a driver that sends this gets the two effects of this module."""

    ends: tuple[SessionEnd, ...]


class EndsOrdered(Input, frozen=True):
    """The operator ends these sessions, on all gateways."""

    clients: tuple[ClientId, ...]


class RememberEnds(Effect, frozen=True):
    """Persist these ends after the stored ones, or instead of them. Nothing may wait for the disk."""

    ends: tuple[SessionEnd, ...]
    replaces: bool = False


class TerminateClient(Effect, frozen=True):
    """Have the IKE daemon end a session at once, as its operator would. Success shows as `ClientDeleted`."""

    client: ClientId


class EndTable:
    """The latest ends, at most one for each client."""

    def __init__(self) -> None:
        self._ends: dict[ClientId, SessionEnd] = {}
        self._of_kind: dict[EndKind, dict[ClientId, SessionEnd]] = {kind: {} for kind in EndKind}
        self.get = self._ends.get
        self._unsaved: list[SessionEnd] = []
        self._stored = 0
        self._has_retracted = False

    def __len__(self) -> int:
        return len(self._ends)

    def newest(self, kind: EndKind) -> Iterator[SessionEnd]:
        return reversed(self._of_kind[kind].values())

    def add(self, end: SessionEnd) -> bool:
        """Return False if the known end of that client says as much."""
        if (known := self.get(end.client)) is not None:
            if _rank(end) <= _rank(known):
                return False
            self._remove(known)
        alike = self._of_kind[end.kind]
        self._ends[end.client] = alike[end.client] = end
        if len(alike) > ENDS_MAX:
            self._remove(next(iter(alike.values())))
        self._unsaved.append(end)
        return True

    def retract(self, end: SessionEnd) -> None:
        """Forget an end that the session has outlived."""
        self._remove(end)
        self._has_retracted = True

    def restore(self, stored: tuple[SessionEnd, ...]) -> None:
        unsaved = self._unsaved[:]
        for end in stored:
            self.add(end)
        self._unsaved, self._stored = unsaved, len(stored)

    def take_unsaved(self) -> RememberEnds | None:
        """Return the new ends, or all of them once the stored list has too many outdated entries."""
        if not self._unsaved and not self._has_retracted:
            return None
        unsaved, self._unsaved = tuple(self._unsaved), []
        self._stored += len(unsaved)
        if not self._has_retracted and self._stored <= len(self) + ENDS_MAX:
            return RememberEnds(ends=unsaved)
        self._stored, self._has_retracted = len(self), False
        return RememberEnds(ends=tuple(self._ends.values()), replaces=True)

    def _remove(self, end: SessionEnd) -> None:
        del self._ends[end.client], self._of_kind[end.kind][end.client]


def _rank(end: SessionEnd) -> tuple[bool, bool, int, int]:
    counter = end.last.epoch.counter if end.last else 0
    return end.kind is EndKind.ORDERED, end.kind is not EndKind.DOUBTFUL, counter, end.kind
