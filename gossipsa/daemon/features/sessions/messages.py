"""The questions about another gateway's session log, and their answers, in MessagePack."""

from enum import IntEnum
from typing import Annotated

from msgspec import Meta

from gossipsa.daemon.features.sessions.entries import Entry
from gossipsa.identifiers import CLIENT_ID_BYTES, UNIX_MS_MAX, SentClient, UnixMs
from gossipsa.wire.codec import Decoder, Value

HELD = UNIX_MS_MAX
"""In place of an end: the gateway still has the session's record."""
ID_SHIFT = 17
"""A row's ID is the session's start in milliseconds, shifted by so many bits, plus a number. IDs therefore
order the sessions alike on all gateways."""
FOUND_MAX = 2_000
FETCHED_MAX = 32
"""So many of the largest entries fit into one answer."""

_Id = Annotated[int, Meta(ge=0, lt=1 << 62)]
_Names = Annotated[tuple[Annotated[int, Meta(ge=-(1 << 63), le=(1 << 63) - 1)], ...], Meta(max_length=8)]


class Find(Value, frozen=True, tag=1):
    """Asks for the latest sessions that match."""

    below: _Id
    """Only rows with a lower ID match."""
    since_ms: UnixMs
    """Only sessions of which the gateway had a record at this time, or later, match."""
    count: Annotated[int, Meta(ge=1, le=FOUND_MAX)]
    names: Annotated[tuple[_Names, ...], Meta(max_length=5)] = ()
    """A session must have one hash of each list."""
    client: Annotated[bytes, Meta(max_length=CLIENT_ID_BYTES)] = b""
    """A client ID that starts with these bytes counts as a match of the first list."""


class Fetch(Value, frozen=True, tag=2):
    """Asks for the entries of sessions that any gateway has found."""

    clients: Annotated[tuple[SentClient, ...], Meta(max_length=FETCHED_MAX)]


class Standing(IntEnum):
    """What a gateway has of a session now. Among several gateways, the highest counts."""

    NOTHING = 0
    ORPHANED = 1
    """A copy, whose owner is not running."""
    SERVED = 2
    """The record itself, or a copy whose owner is running."""


class Answer(Value, frozen=True):
    """The answer to either question."""

    problem: Annotated[str, Meta(max_length=1_024)] = ""
    """Why the log cannot be read, or lacks recent changes."""
    begins_ms: UnixMs | None = None
    """For `Find`: when the log begins; nil if it cannot be read."""
    found: Annotated[tuple[tuple[_Id, SentClient], ...], Meta(max_length=FOUND_MAX)] = ()
    """For `Find`: the rows, highest ID first."""
    entries: Annotated[tuple[tuple[Entry, Standing], ...], Meta(max_length=FETCHED_MAX)] = ()
    """For `Fetch`."""


QUESTION_DECODER = Decoder[Find | Fetch](Find | Fetch)
ANSWER_DECODER = Decoder[Answer](Answer)
