"""Encodes and decodes ctnetlink messages (include/uapi/linux/netfilter/nfnetlink_conntrack.h).

pyroute2 has these messages too, but takes thirty times as long for each, and a gateway sees several events
for every connection of every client.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Mapping
from functools import cache

from gossipsa.backends.kernel.xfrm.netlink import HEADER, NLM_F_CREATE, NLM_F_REQUEST, NetlinkFormatError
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

NETLINK_NETFILTER = 12
EVENT_GROUPS = (1, 2, 3)
"""New, updated and destroyed entries."""
CT_NEW, CT_GET, CT_DELETE = 0x100, 0x101, 0x102

_NLM_F_EXCL = 0x200
_NESTED = 0x8000
_TUPLE_ORIG, _TUPLE_REPLY, _STATUS, _PROTOINFO, _NAT_SRC, _TIMEOUT, _MARK = 1, 2, 3, 4, 6, 7, 8
_NAT_DST, _ZONE = 13, 18
_SEEN_REPLY, _ASSURED, _CONFIRMED = 2, 4, 8
_TCP_FLAGS = bytes([0x0A, 0x0A])
"""SACK_PERM and BE_LIBERAL, as value and mask. Sequence numbers are not replicated, so the kernel must not
check the windows of a written entry."""
_NFGENMSG_BYTES = 4
_TCP_STATE_OFFSET = 8
"""In CTA_PROTOINFO, after the headers of CTA_PROTOINFO_TCP and CTA_PROTOINFO_TCP_STATE."""

_ATTRIBUTE = struct.Struct("=HH")
_TUPLES = {
    layout.size: (layout, protocols)
    for layout, protocols in (
        (struct.Struct("8x4s4x4s8xc7x2s6x2s0s2x"), (TCP, UDP)),
        (struct.Struct("8x4s4x4s8xc7x2s6xc7xc3x"), (ICMP,)),
        (struct.Struct("8x16s4x16s8xc7x2s6x2s0s2x"), (TCP, UDP)),
        (struct.Struct("8x16s4x16s8xc7x2s6xc7xc3x"), (ICMPV6,)),
    )
}
"""By size: the values in a tuple attribute, whose parts the kernel always writes in the same order."""

Buffer = bytes | bytearray | memoryview


def decode_flow(buffer: Buffer, start: int, end: int) -> Flow | None:
    """Decode the payload of a message about an entry. None for another protocol, or an entry in a zone.

    Raises:
        NetlinkFormatError: a length field is invalid.
    """
    found: dict[int, tuple[int, int]] = {}
    start += _NFGENMSG_BYTES
    while start + _ATTRIBUTE.size <= end:
        size, kind = _ATTRIBUTE.unpack_from(buffer, start)
        if not _ATTRIBUTE.size <= size <= end - start:
            raise NetlinkFormatError("ctnetlink attribute has a wrong length")
        found[kind & ~_NESTED] = (start + _ATTRIBUTE.size, start + size)
        start += (size + 3) & ~3
    original = _decode_tuple(buffer, *found.get(_TUPLE_ORIG, (0, 0)))
    reply = _decode_tuple(buffer, *found.get(_TUPLE_REPLY, (0, 0)))
    if original is None or reply is None or _ZONE in found:
        return None
    status = _decode_number(buffer, found.get(_STATUS))
    tcp_state = 0
    if original[0] == TCP:
        info, info_end = found.get(_PROTOINFO, (0, 0))
        if info + _TCP_STATE_OFFSET < info_end:
            tcp_state = buffer[info + _TCP_STATE_OFFSET]
        elif status & _SEEN_REPLY:
            # An event has the state only if that changed.
            tcp_state = TCP_ESTABLISHED
    return Flow(
        original=original,
        reply=reply,
        is_answered=bool(status & _SEEN_REPLY),
        tcp_state=tcp_state,
        mark=_decode_number(buffer, found.get(_MARK)),
    )


def entry_of(event: bytes) -> bytes:
    """Return bytes that are equal for all events of one entry: the first attribute, its original tuple."""
    start = HEADER.size + _NFGENMSG_BYTES
    return event[start : start + _ATTRIBUTE.unpack_from(event, start)[0]]


def _decode_tuple(buffer: Buffer, start: int, end: int) -> bytes | None:
    if end - start not in _TUPLES:
        return None
    layout, protocols = _TUPLES[end - start]
    source, destination, protocol, *ports = layout.unpack_from(buffer, start)
    return b"".join((protocol, source, destination, *ports)) if protocol[0] in protocols else None


def _decode_number(buffer: Buffer, place: tuple[int, int] | None) -> int:
    return 0 if place is None else int.from_bytes(buffer[place[0] : place[1]][:4])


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

_Pieces = list[bytes | int]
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
    return _message(CT_NEW, NLM_F_CREATE | _NLM_F_EXCL, _family(size), pieces)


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
    return [_ATTRIBUTE.pack(_ATTRIBUTE.size + size, kind), *value, bytes(-size % 4)]


def _nest(kind: int, attributes: _Pieces) -> _Pieces:
    return _attribute(kind | _NESTED, attributes)


def _message(kind: int, flags: int, family: int, attributes: _Pieces) -> bytes:
    payload: _Pieces = [bytes([family, 0, 0, 0]), *attributes]
    pieces = [HEADER.pack(HEADER.size + _size(payload), kind, NLM_F_REQUEST | flags, 0, 0), *payload]
    return b"".join(b"%b" if isinstance(piece, int) else piece.replace(b"%", b"%%") for piece in pieces)
