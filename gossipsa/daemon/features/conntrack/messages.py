"""Encodes and decodes ctnetlink messages (include/uapi/linux/netfilter/nfnetlink_conntrack.h).

pyroute2 has these messages too, but takes many times as long for each, and a gateway sees several events
for every connection of every client.
"""

import socket
import struct
from collections.abc import Mapping
from functools import cache
from operator import itemgetter

from gossipsa.backends.netlink.framing import (
    ATTRIBUTE,
    HEADER,
    NLA_F_NESTED,
    NLM_F_CREATE,
    NLM_F_EXCL,
    NLM_F_REQUEST,
    Buffer,
    NetlinkFormatError,
)
from gossipsa.core.model.flows import (
    ICMP,
    ICMPV6,
    IPV4_TUPLE_BYTES,
    TCP,
    TCP_ESTABLISHED,
    UDP,
    Flow,
    addresses_of,
)

EVENT_GROUPS = (1, 2, 3)
"""New, updated and destroyed entries."""
CT_NEW, CT_GET, CT_DELETE = 0x100, 0x101, 0x102

_TUPLE_ORIG, _TUPLE_REPLY, _STATUS, _PROTOINFO, _NAT_SRC, _TIMEOUT, _MARK = 1, 2, 3, 4, 6, 7, 8
_NAT_DST, _ZONE = 13, 18
_SEEN_REPLY, _ASSURED, _CONFIRMED = 2, 4, 8
_TCP_FLAGS = bytes([0x0A, 0x0A])
"""SACK_PERM and BE_LIBERAL, as value and mask. Sequence numbers are not replicated, so the kernel must not
check the windows of a written entry."""
_NFGENMSG_BYTES = 4
_TCP_STATE_OFFSET = 12
"""From the start of CTA_PROTOINFO: after its header, and those of CTA_PROTOINFO_TCP and its state."""

_TUPLES = {
    struct.calcsize(layout): (struct.Struct(2 * layout), protocols)
    for layout, protocols in (
        ("H10x4s4x4s8xc7x2s6x2s0s2x", (TCP, UDP)),
        ("H10x4s4x4s8xc7x2s6xc7xc3x", (ICMP,)),
        ("H10x16s4x16s8xc7x2s6x2s0s2x", (TCP, UDP)),
        ("H10x16s4x16s8xc7x2s6xc7xc3x", (ICMPV6,)),
    )
}
"""By the size of a tuple attribute: the size and values of both tuples, and the possible protocols. The
kernel starts each message with the tuples, and always writes their parts in the same order."""
_ORIGINAL, _REPLY = itemgetter(3, 1, 2, 4, 5, 6), itemgetter(10, 8, 9, 11, 12, 13)
"""Put those values in the order of a `Flow`'s tuples."""
_REPLY_SIZE = 7


def decode_flow(buffer: Buffer, start: int, end: int) -> Flow | None:
    """Decode the payload of a message about an entry. None for another protocol, or an entry in a zone.

    Raises:
        NetlinkFormatError: a length field is invalid.
    """
    start += _NFGENMSG_BYTES
    if end - start < ATTRIBUTE.size or not (found := _TUPLES.get(ATTRIBUTE.unpack_from(buffer, start)[0])):
        return None
    tuples, protocols = found
    if end - start < tuples.size:
        raise NetlinkFormatError("ctnetlink message ends within its tuples")
    values = tuples.unpack_from(buffer, start)
    original = b"".join(_ORIGINAL(values))
    # A tuple with a zone of its own is longer.
    if original[0] not in protocols or values[0] != values[_REPLY_SIZE]:
        return None
    is_answered, mark, tcp_state = False, 0, 0
    start += tuples.size
    while end - start >= ATTRIBUTE.size:
        size, kind = ATTRIBUTE.unpack_from(buffer, start)
        if not ATTRIBUTE.size <= size <= end - start:
            raise NetlinkFormatError("ctnetlink attribute has a wrong length")
        if kind == _STATUS:
            is_answered = bool(buffer[start + size - 1] & _SEEN_REPLY)
        elif kind == _MARK:
            mark = int.from_bytes(buffer[start + size - 4 : start + size])
        elif kind == _PROTOINFO | NLA_F_NESTED and size > _TCP_STATE_OFFSET:
            tcp_state = buffer[start + _TCP_STATE_OFFSET]
        elif kind == _ZONE:
            return None
        start += (size + 3) & ~3
    if not tcp_state and is_answered and original[0] == TCP:
        # An event has the state only if that changed.
        tcp_state = TCP_ESTABLISHED
    reply = b"".join(_REPLY(values))
    return Flow(original=original, reply=reply, is_answered=is_answered, tcp_state=tcp_state, mark=mark)


def entry_of(event: bytes) -> bytes:
    """Return bytes that are equal for all events of one entry: the first attribute, its original tuple."""
    start = HEADER.size + _NFGENMSG_BYTES
    return event[start : start + ATTRIBUTE.unpack_from(event, start)[0]]


def encode_creation(flow: Flow, timeouts_s: Mapping[tuple[int, int], int]) -> bytearray:
    """Return the request that creates an entry, and fails with EEXIST if one of its tuples is in use.

    Args:
        timeouts_s: by protocol and TCP state.
    """
    original, reply = flow.original, flow.reply
    protocol = original[0]
    source, destination = addresses_of(original)
    responder, seen_as = addresses_of(reply)
    port, other_port = original[-4:-2], original[-2:]
    # The kernel sets up NAT only from NAT attributes, and expects the reply tuple without translation.
    if protocol in (TCP, UDP):
        fields = [source, destination, port, other_port, destination, source, other_port, port]
        nat_source, nat_destination = (seen_as, reply[-2:]), (responder, reply[-4:-2])
    else:
        fields = [source, destination, port, other_port[:1], other_port[1:]]
        fields += destination, source, port, reply[-2:-1], reply[-1:]
        other_port = port
        nat_source, nat_destination = (seen_as, reply[-4:-2]), (responder, port)
    has_snat, has_dnat = nat_source != (source, port), nat_destination != (destination, other_port)
    if has_snat:
        fields += nat_source
    if has_dnat:
        fields += nat_destination
    tcp_state = flow.tcp_state if protocol == TCP else 0
    fields += timeouts_s[protocol, tcp_state].to_bytes(4), flow.mark.to_bytes(4)
    template = _creation(len(original), protocol, tcp_state, flow.is_answered, (has_snat, has_dnat))
    return bytearray(template % tuple(fields))


def encode_deletion(packed: bytes) -> bytearray:
    """Return the request that deletes the entry which has this tuple, as its original or its reply."""
    ports = (packed[-2:],) if packed[0] in (TCP, UDP) else (packed[-2:-1], packed[-1:])
    return bytearray(_deletion(len(packed), packed[0]) % (*addresses_of(packed), packed[-4:-2], *ports))


def encode_listing() -> bytearray:
    """Return the request for a dump of all entries of both address families."""
    return bytearray(_message(CT_GET, 0, socket.AF_UNSPEC, []))


# Requests are made from templates for the `%` operator, one for each shape of entry.

type _Pieces = list[bytes | int]
"""Constant bytes, and the sizes of the fields between them."""


@cache
def _creation(size: int, protocol: int, tcp_state: int, is_answered: bool, nat: tuple[bool, bool]) -> bytes:
    pieces = _tuple(_TUPLE_ORIG, size, protocol) + _tuple(_TUPLE_REPLY, size, protocol)
    for kind, is_used in zip((_NAT_SRC, _NAT_DST), nat, strict=True):
        if is_used:
            # A range without an upper bound has one address and one port.
            address = _attribute(1, [4]) if size == IPV4_TUPLE_BYTES else _attribute(4, [16])
            pieces += _nest(kind, address + _nest(3, _attribute(1, [2])))
    status = _CONFIRMED | (_SEEN_REPLY | _ASSURED if is_answered else 0)
    pieces += _attribute(_STATUS, [status.to_bytes(4)]) + _attribute(_TIMEOUT, [4]) + _attribute(_MARK, [4])
    if protocol == TCP:
        flags = _attribute(4, [_TCP_FLAGS]) + _attribute(5, [_TCP_FLAGS])
        pieces += _nest(_PROTOINFO, _nest(1, _attribute(1, [bytes([tcp_state])]) + flags))
    return _message(CT_NEW, NLM_F_CREATE | NLM_F_EXCL, _family(size), pieces)


@cache
def _deletion(size: int, protocol: int) -> bytes:
    return _message(CT_DELETE, 0, _family(size), _tuple(_TUPLE_ORIG, size, protocol))


def _family(tuple_size: int) -> int:
    return socket.AF_INET if tuple_size == IPV4_TUPLE_BYTES else socket.AF_INET6


def _tuple(kind: int, size: int, protocol: int) -> _Pieces:
    first, width = (1, 4) if size == IPV4_TUPLE_BYTES else (3, 16)
    addresses = _attribute(first, [width]) + _attribute(first + 1, [width])
    if protocol in (TCP, UDP):
        ports = _attribute(2, [2]) + _attribute(3, [2])
    else:
        identifier = 4 if protocol == ICMP else 7
        ports = (
            _attribute(identifier, [2]) + _attribute(identifier + 1, [1]) + _attribute(identifier + 2, [1])
        )
    return _nest(kind, _nest(1, addresses) + _nest(2, _attribute(1, [bytes([protocol])]) + ports))


def _size(pieces: _Pieces) -> int:
    return sum(piece if isinstance(piece, int) else len(piece) for piece in pieces)


def _attribute(kind: int, value: _Pieces) -> _Pieces:
    size = _size(value)
    return [ATTRIBUTE.pack(ATTRIBUTE.size + size, kind), *value, bytes(-size % 4)]


def _nest(kind: int, attributes: _Pieces) -> _Pieces:
    return _attribute(kind | NLA_F_NESTED, attributes)


def _message(kind: int, flags: int, family: int, attributes: _Pieces) -> bytes:
    payload: _Pieces = [bytes([family, 0, 0, 0]), *attributes]
    pieces = [HEADER.pack(HEADER.size + _size(payload), kind, NLM_F_REQUEST | flags, 0, 0), *payload]
    return b"".join(b"%b" if isinstance(piece, int) else piece.replace(b"%", b"%%") for piece in pieces)
