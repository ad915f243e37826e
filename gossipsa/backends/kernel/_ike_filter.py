"""Drops the IKE messages of frozen clients, with an nftables table whose set elements expire.

Each change writes the whole table in one transaction, so it does not matter what another program has done to
it. `nft list table inet gossipsa-freeze` shows it. The numbers are those of linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache

from gossipsa.backends._netlink.framing import (
    NETLINK_NETFILTER,
    NLA_F_NESTED,
    NLM_F_CREATE,
    NetlinkRefusal,
    encode_request,
    pack_attributes,
    read_answer,
    split_messages,
)
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis

TABLE = "gossipsa-freeze"
_NFTABLES, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_NEW_TABLE, _DELETE_TABLE, _NEW_CHAIN, _NEW_RULE, _DELETE_RULES = 0, 2, 3, 6, 8
_NEW_SET, _NEW_ELEMENTS, _DELETE_ELEMENTS = 9, 12, 14
_INET, _INPUT, _OUTPUT = 1, 1, 3
_NETWORK, _TRANSPORT = 1, 2
_META_FAMILY, _META_PROTOCOL = 15, 16
_REGISTER = 1
_HAS_TIMEOUTS, _APPEND = 0x10, 0x800
_SETS = {"ike_sas": (4, 16), "ipv4": (7, 4), "ipv6": (8, 16), "hidden4": (7, 4), "hidden6": (8, 16)}
"""The type of each set's key as the program nft numbers it, and its length."""
_ELEMENTS_AT_ONCE = 1_024
_RESPONSE_FLAG = 0x20

_Value = int | str | bytes | dict[int, "_Value"] | list["_Value"]
"""The value of an attribute. A dictionary holds further attributes by type."""


class IkeFilter:
    """The table of this network namespace. Calls block while another program loads rules."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def replace(
        self, frozen: Sequence[tuple[IkeSpis | IpAddress, int]], hidden: Sequence[tuple[IpAddress, int]] = ()
    ) -> None:
        """Write the lists of a `FreezeIke`. Raises KernelError."""
        elements: dict[str, list[_Value]] = {}
        for index, (subject, left_ns) in enumerate((*frozen, *hidden)):
            if isinstance(subject, IkeSpis):
                name, key = "ike_sas", subject.initiator + subject.responder
            else:
                name, key = f"{'ipv' if index < len(frozen) else 'hidden'}{subject.version}", subject.packed
            # An element whose timeout rounds to no kernel tick would never expire.
            timeout_ms = max(left_ns // 1_000_000, 20)
            elements.setdefault(name, []).append({1: {1: key}, 4: timeout_ms.to_bytes(8, "big")})
        additions = (
            _message(_NEW_ELEMENTS, {2: name, 3: found[at : at + _ELEMENTS_AT_ONCE]})
            for name, found in elements.items()
            for at in range(0, len(found), _ELEMENTS_AT_ONCE)
        )
        self._commit(_empty_table() + b"".join(additions))

    def delete(self) -> None:
        """Delete the table, if there is one. Raises KernelError."""
        self._commit(_message(_NEW_TABLE, {}) + _message(_DELETE_TABLE, {}))

    def _commit(self, messages: bytes) -> None:
        subsystem = struct.pack("!BBH", 0, 0, _NFTABLES)
        refusal = None
        try:
            self._socket = self._socket or socket.socket(
                socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER
            )
            self._socket.send(
                encode_request(_BATCH_BEGIN, subsystem) + messages + encode_request(_BATCH_END, subsystem)
            )
            # The kernel has processed the transaction by now, and answers only with errors.
            with suppress(BlockingIOError):
                answer = self._socket.recv(len(messages) + 4_096, socket.MSG_DONTWAIT)
                refusal = read_answer(answer, next(split_messages(answer)))
        except OSError as error:
            refusal = NetlinkRefusal(error.errno or errno.EIO, "")
        if refusal is not None:
            self.close()
            raise refusal.to_error(f"cannot write the nftables table inet {TABLE}")


@cache
def _empty_table() -> bytes:
    """The messages that create or reset the table, with its rules and empty sets."""
    messages = [_message(_NEW_TABLE, {2: 0})]
    for number, (name, (kind, length)) in enumerate(_SETS.items()):
        notes = {13: _type_of_spis()} if name == "ike_sas" else {}
        messages.append(
            _message(_NEW_SET, {2: name, 3: _HAS_TIMEOUTS, 4: kind, 5: length, 10: number, **notes})
        )
        messages.append(_message(_DELETE_ELEMENTS, {2: name}))
    for chain, hook in (("input", _INPUT), ("output", _OUTPUT)):
        messages.append(_message(_NEW_CHAIN, {3: chain, 4: {1: hook, 2: 0}, 7: "filter"}))
        messages.append(_message(_DELETE_RULES, {2: chain}))
        messages += (_message(_NEW_RULE, {2: chain, 4: rule}) for rule in _rules(is_input=hook == _INPUT))
    return b"".join(messages)


def _rules(*, is_input: bool) -> Iterator[list[_Value]]:
    is_udp = [_meta(_META_PROTOCOL), _equals(bytes((socket.IPPROTO_UDP,)))]
    local_port = _load(_TRANSPORT, 2 if is_input else 0, 2)
    on_500 = [local_port, _equals((500).to_bytes(2, "big"))]
    has_marker = [_load(_TRANSPORT, 8, 4), _equals(bytes(4))]
    for is_ike, at in ((on_500, 8), (has_marker, 12)):
        yield [*is_udp, *is_ike, _load(_TRANSPORT, at, 16), *_drop_if_in("ike_sas")]
        for rule in _of_requests(ExchangeType.CREATE_CHILD_SA, at, "ipv", is_input=is_input):
            yield [*is_udp, *is_ike, *rule]
        if is_input:
            for rule in _of_requests(ExchangeType.INFORMATIONAL, at, "hidden", is_input=True):
                yield [*is_udp, *is_ike, *rule]


def _of_requests(exchange: ExchangeType, at: int, sets: str, *, is_input: bool) -> Iterator[list[_Value]]:
    """For each family, drop requests with the IKE header at an offset, if a set has their local address."""
    is_request = [
        _load(_TRANSPORT, at + 17, 2),
        _equals(bytes((0x20, exchange))),  # IKE version, exchange type
        _load(_TRANSPORT, at + 19, 1),
        _mask(_RESPONSE_FLAG),
        _equals(b"\0"),
    ]
    for name, family, source in ((f"{sets}4", socket.AF_INET, 12), (f"{sets}6", socket.AF_INET6, 8)):
        length = _SETS[name][1]
        is_family = [_meta(_META_FAMILY), _equals(bytes((family,)))]
        local_address = _load(_NETWORK, source + length * is_input, length)
        yield [*is_request, *is_family, local_address, *_drop_if_in(name)]


def _meta(key: int) -> _Value:
    return {1: "meta", 2: {1: _REGISTER, 2: key}}


def _load(header: int, offset: int, length: int) -> _Value:
    return {1: "payload", 2: {1: _REGISTER, 2: header, 3: offset, 4: length}}


def _mask(bits: int) -> _Value:
    return {1: "bitwise", 2: {1: _REGISTER, 2: _REGISTER, 3: 1, 4: {1: bytes((bits,))}, 5: {1: b"\0"}}}


def _equals(value: bytes) -> _Value:
    return {1: "cmp", 2: {1: _REGISTER, 2: 0, 3: {1: value}}}


def _drop_if_in(name: str) -> list[_Value]:
    return [{1: "lookup", 2: {1: name, 2: _REGISTER}}, {1: "immediate", 2: {1: 0, 2: {2: {1: 0}}}}]


def _type_of_spis() -> bytes:
    """nft's note for `typeof @th,96,128`. Without it, a saved `nft list ruleset` cannot be loaded."""

    def numbers(*values: int) -> bytes:
        return b"".join(struct.pack("=BBI", kind, 4, value) for kind, value in enumerate(values))

    payload = numbers(0, 0, 3, 96, 128)
    expression = numbers(7) + bytes((1, len(payload))) + payload
    return numbers(2) + bytes((3, len(expression))) + expression


def _message(kind: int, attributes: dict[int, _Value]) -> bytes:
    """A message about the table, which attribute 1 names in every kind of message."""
    is_deletion = kind in (_DELETE_TABLE, _DELETE_RULES, _DELETE_ELEMENTS)
    body = b"".join(_attribute(*each) for each in {1: TABLE, **attributes}.items())
    flags = 0 if is_deletion else NLM_F_CREATE | _APPEND
    return bytes(encode_request(_NFTABLES << 8 | kind, struct.pack("!BBH", _INET, 0, 0) + body, flags=flags))


def _attribute(kind: int, value: _Value) -> bytes:
    match value:
        case bytes():
            data = value
        case int():
            data = value.to_bytes(4, "big")
        case str():
            data = value.encode() + b"\0"
        case dict():
            kind, data = kind | NLA_F_NESTED, b"".join(_attribute(*each) for each in value.items())
        case list():
            kind, data = kind | NLA_F_NESTED, b"".join(_attribute(1, each) for each in value)
    return pack_attributes([(kind, data)])
