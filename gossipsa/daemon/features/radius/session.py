"""A RADIUS session as it is replicated with its client, and the accounting requests for it. No IO."""

import operator
from collections.abc import Callable
from typing import Annotated

from msgspec import Meta
from msgspec.structs import astuple, replace

from gossipsa.core.model.attachments import OWN_PREFIX
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.features.radius.packet import (
    VALUE_BYTES_MAX,
    Attribute,
    Packet,
    RadiusFormatError,
    StatusType,
    TerminateCause,
    decode_attributes,
    encode_attributes,
    integer_attribute,
    value_in,
)
from gossipsa.identifiers import ClientId
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value
from gossipsa.wire.relayed import COUNT_MAX, SessionKey, Usage

ATTACHMENT = f"{OWN_PREFIX}radius"
ATTRIBUTES_BYTES_MAX = 920
"""What remains of an attachment's size after the other fields of a `Session`."""
NO_USAGE = Usage()
_CHANGING = frozenset(Attribute) - {Attribute.USER_NAME, Attribute.NAS_PORT, Attribute.ACCT_SESSION_ID}

Seconds = Annotated[float, Meta(ge=0, le=2**40)]


class Session(Value, frozen=True):
    """What another gateway needs to continue a session. It contains no secret."""

    attributes: Annotated[bytes, Meta(max_length=ATTRIBUTES_BYTES_MAX)] = b""
    """The attributes of charon's last accounting request, without status and counters. Servers derive a
    session's key from them, so they are repeated unchanged. Empty if the session has only a timeout."""
    started_unix_s: Seconds = 0.0
    age_s: Seconds = 0.0
    """The session's age when this value was made. It keeps a slow clock from shortening the session time."""
    interval_s: Seconds = 0.0
    """The time between Interim-Updates; 0 for none."""
    timeout_s: Seconds = 0.0
    """The age at which the session must end; 0 for never."""
    usage: Usage = NO_USAGE
    is_charons: bool = True
    """True while the owner's charon is the process that authenticated the client, and so accounts for it."""

    def key(self, client: ClientId) -> SessionKey:
        session_id = value_in(decode_attributes(self.attributes), Attribute.ACCT_SESSION_ID)
        return SessionKey(client=client, session_id=session_id)

    def aged(self, unix_s: float) -> Session:
        return replace(self, age_s=max(self.age_s, unix_s - self.started_unix_s))

    def successor(self) -> Session:
        """A new session, with the same deadline, for a client that is served again after its Stop."""
        suffix = b"+%d" % self.age_s
        attributes = encode_attributes(
            (kind, (value.partition(b"+")[0] + suffix)[-VALUE_BYTES_MAX:])
            if kind == Attribute.ACCT_SESSION_ID
            else (kind, value)
            for kind, value in decode_attributes(self.attributes)
        )
        timeout_s = self.timeout_s and max(1.0, self.timeout_s - self.age_s)
        return replace(self, attributes=attributes, age_s=0.0, timeout_s=timeout_s, usage=NO_USAGE)


class Request(Value, frozen=True):
    """An accounting request that has to reach a server."""

    status: StatusType
    session: Session
    """The session at the time of the reported event."""
    cause: TerminateCause = TerminateCause.USER_REQUEST

    def attributes(self, unix_s: float) -> tuple[tuple[int, bytes], ...]:
        """The attributes of a transmission at this time."""
        session, usage = self.session, self.session.usage
        numbers = {
            Attribute.ACCT_STATUS_TYPE: int(self.status),
            Attribute.ACCT_DELAY_TIME: int(self.delay_s(unix_s)),
        }
        if self.status is not StatusType.START:
            numbers |= {
                Attribute.ACCT_SESSION_TIME: round(session.age_s),
                Attribute.ACCT_INPUT_OCTETS: usage.bytes_in,
                Attribute.ACCT_INPUT_GIGAWORDS: usage.bytes_in >> 32,
                Attribute.ACCT_INPUT_PACKETS: usage.packets_in,
                Attribute.ACCT_OUTPUT_OCTETS: usage.bytes_out,
                Attribute.ACCT_OUTPUT_GIGAWORDS: usage.bytes_out >> 32,
                Attribute.ACCT_OUTPUT_PACKETS: usage.packets_out,
            }
        if self.status is StatusType.STOP:
            numbers[Attribute.ACCT_TERMINATE_CAUSE] = self.cause
        return (
            *decode_attributes(session.attributes),
            *map(integer_attribute, numbers, numbers.values(), strict=False),
        )

    def delay_s(self, unix_s: float) -> float:
        return max(0.0, unix_s - self.session.started_unix_s - self.session.age_s)


_SESSION_DECODER: Decoder[Session] = Decoder(Session)


def decode_session(data: bytes) -> Session:
    """Raises MessageDecodeError or RadiusFormatError."""
    session = _SESSION_DECODER.decode(data)
    decode_attributes(session.attributes)
    return session


def session_of(record: ClientRecord) -> Session | None:
    """The session that is attached to a record; None if there is no valid one."""
    data = record.attachment(ATTACHMENT)
    try:
        return None if data is None else decode_session(data)
    except MessageDecodeError, RadiusFormatError:
        return None


def constant_attributes(request: Packet) -> bytes:
    """The attributes of an Accounting-Request that describe its session."""
    return encode_attributes(each for each in request.attributes if each[0] not in _CHANGING)


def usage_in(request: Packet) -> Usage:
    def octets(low: Attribute, high: Attribute) -> int:
        return min(COUNT_MAX, request.integer(high) << 32 | request.integer(low))

    return Usage(
        bytes_in=octets(Attribute.ACCT_INPUT_OCTETS, Attribute.ACCT_INPUT_GIGAWORDS),
        bytes_out=octets(Attribute.ACCT_OUTPUT_OCTETS, Attribute.ACCT_OUTPUT_GIGAWORDS),
        packets_in=request.integer(Attribute.ACCT_INPUT_PACKETS),
        packets_out=request.integer(Attribute.ACCT_OUTPUT_PACKETS),
    )


def usage_sum(first: Usage, second: Usage) -> Usage:
    return _combine(operator.add, first, second)


def usage_difference(first: Usage, second: Usage) -> Usage:
    """No count of the result is negative."""
    return _combine(operator.sub, first, second)


def usage_max(first: Usage, second: Usage) -> Usage:
    return _combine(max, first, second)


def _combine(operation: Callable[[int, int], int], first: Usage, second: Usage) -> Usage:
    counts = (
        min(COUNT_MAX, max(0, each)) for each in map(operation, astuple(first), astuple(second), strict=False)
    )
    return Usage(**dict(zip(Usage.__struct_fields__, counts, strict=True)))
