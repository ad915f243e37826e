"""Encodes and sends nftables transactions. The numbers are those of linux/netfilter/nf_tables.h."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from gossipsa.backends._netlink.blocking import exchange
from gossipsa.backends._netlink.framing import (
    NETLINK_NETFILTER,
    NLA_F_NESTED,
    NLM_F_CREATE,
    NLM_F_DUMP,
    NetlinkRefusal,
    encode_request,
    pack_attributes,
    read_answer,
    split_attributes,
    split_messages,
)

INET, NETDEV = 1, 5
INPUT, OUTPUT, EGRESS = 1, 3, 1
NETWORK, TRANSPORT = 1, 2
META_ETHERTYPE, META_PRIORITY, META_SKUID, META_NFPROTO, META_L4PROTO = 1, 2, 10, 15, 16
TIMEOUTS, DYNAMIC = 0x10, 0x20
ELEMENTS_AT_ONCE = 1_024
"""An attribute has at most 64 KiB."""
_NFTABLES, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_NEW_TABLE, _DELETE_TABLE, _NEW_CHAIN, _NEW_RULE, _DELETE_RULES = 0, 2, 3, 6, 8
_NEW_SET, _NEW_ELEMENTS, _GET_ELEMENTS, _DELETE_ELEMENTS = 9, 12, 13, 14
_REGISTER = 1
_APPEND = 0x800
_FLAGS = {_DELETE_TABLE: 0, _DELETE_RULES: 0, _DELETE_ELEMENTS: 0, _GET_ELEMENTS: NLM_F_DUMP}
_TIMEOUT_S = 5.0

Value = int | str | bytes | dict[int, "Value"] | list["Value"]
"""The value of an attribute. A dictionary holds further attributes by type."""
Rule = list[Value]
DROP: Value = {1: "immediate", 2: {1: 0, 2: {2: {1: 0}}}}
ACCEPT: Value = {1: "immediate", 2: {1: 0, 2: {2: {1: 1}}}}


class KeyType(NamedTuple):
    """The type of a set's keys as the program nft numbers it, and their length."""

    number: int
    length: int


IKE_SPIS, IPV4, IPV6 = KeyType(4, 16), KeyType(7, 4), KeyType(8, 16)
ETHERTYPE, IP_PROTOCOL, MARK = KeyType(10, 2), KeyType(12, 1), KeyType(19, 4)


class Table(NamedTuple):
    """Encodes the messages about one table."""

    family: int
    name: str

    def __str__(self) -> str:
        return f"the nftables table {'inet' if self.family == INET else 'netdev'} {self.name}"

    def create(self) -> bytes:
        return self.message(_NEW_TABLE, {2: 0})

    def delete(self) -> bytes:
        """Delete the table, if there is one."""
        return self.message(_NEW_TABLE, {}) + self.message(_DELETE_TABLE, {})

    def new_set(self, name: str, key: KeyType, flags: int = 0) -> bytes:
        notes = {13: _type_of_spis()} if key == IKE_SPIS else {}
        return self.message(_NEW_SET, {2: name, 3: flags, 4: key.number, 5: key.length, 10: 0, **notes})

    def add(self, name: str, elements: list[Value]) -> bytes:
        return self.message(_NEW_ELEMENTS, {2: name, 3: elements})

    def remove(self, name: str, elements: list[Value]) -> bytes:
        return self.message(_DELETE_ELEMENTS, {2: name, 3: elements})

    def flush(self, name: str) -> bytes:
        return self.message(_DELETE_ELEMENTS, {2: name})

    def chain(self, name: str, hook: int, rules: Iterable[Rule], *, device: str = "") -> bytes:
        """Create a base chain, or replace its rules."""
        place: dict[int, Value] = {1: hook, 2: 0, 3: device} if device else {1: hook, 2: 0}
        return (
            self.message(_NEW_CHAIN, {3: name, 4: place, 7: "filter"})
            + self.message(_DELETE_RULES, {2: name})
            + b"".join(self.message(_NEW_RULE, {2: name, 4: rule}) for rule in rules)
        )

    def message(self, kind: int, attributes: dict[int, Value]) -> bytes:
        """Attribute 1 names the table in every kind of message."""
        body = struct.pack("!BBH", self.family, 0, 0)
        body += b"".join(_attribute(*each) for each in {1: self.name, **attributes}.items())
        flags = _FLAGS.get(kind, NLM_F_CREATE | _APPEND)
        return bytes(encode_request(_NFTABLES << 8 | kind, body, flags=flags))


class Connection:
    """Changes a table of this network namespace. Calls block while another program loads rules."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._socket: socket.socket | None = None

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def commit(self, messages: bytes) -> None:
        """Send messages as one transaction. Raises KernelError."""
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
            raise refusal.to_error(f"cannot write {self._table}")


def list_keys(table: Table, name: str) -> list[bytes]:
    """Return the keys in a set; none if the kernel has no such set. Blocks, and raises KernelError."""
    request = bytearray(table.message(_GET_ELEMENTS, {2: name}))
    answers = exchange(NETLINK_NETFILTER, request, timeout_s=_TIMEOUT_S, what=f"cannot read {table}")
    found = [] if isinstance(answers, NetlinkRefusal) else [each[4:] for each in answers]
    for wanted in (3, 1, 1, 1):  # The list, an element, its key, and the key's value
        found = [
            each[start:end]
            for each in found
            for kind, start, end in split_attributes(each, 0, len(each))
            if kind == wanted
        ]
    return found


def element(key: bytes, timeout_ns: int | None = None) -> Value:
    if timeout_ns is None:
        return {1: {1: key}}
    # An element whose timeout rounds to no kernel tick would never expire.
    return {1: {1: key}, 4: max(timeout_ns // 1_000_000, 20).to_bytes(8, "big")}


def meta(key: int) -> Value:
    return {1: "meta", 2: {1: _REGISTER, 2: key}}


def load(header: int, offset: int, length: int) -> Value:
    return {1: "payload", 2: {1: _REGISTER, 2: header, 3: offset, 4: length}}


def mask(bits: int) -> Value:
    return {1: "bitwise", 2: {1: _REGISTER, 2: _REGISTER, 3: 1, 4: {1: bytes((bits,))}, 5: {1: b"\0"}}}


def equals(value: bytes) -> Value:
    return {1: "cmp", 2: {1: _REGISTER, 2: 0, 3: {1: value}}}


def differs(value: bytes) -> Value:
    return {1: "cmp", 2: {1: _REGISTER, 2: 1, 3: {1: value}}}


def is_in(name: str) -> Value:
    return {1: "lookup", 2: {1: name, 2: _REGISTER}}


def is_not_in(name: str) -> Value:
    return {1: "lookup", 2: {1: name, 2: _REGISTER, 5: 1}}


def update(name: str, timeout_ms: int) -> Value:
    """Add the loaded value to a dynamic set, or restart its timeout."""
    return {1: "dynset", 2: {1: name, 3: 1, 4: _REGISTER, 6: timeout_ms.to_bytes(8, "big")}}


def delete_from(name: str) -> Value:
    return {1: "dynset", 2: {1: name, 3: 2, 4: _REGISTER}}


def _type_of_spis() -> bytes:
    """nft's note for `typeof @th,96,128`. Without it, a saved `nft list ruleset` cannot be loaded."""

    def numbers(*values: int) -> bytes:
        return b"".join(struct.pack("=BBI", kind, 4, value) for kind, value in enumerate(values))

    payload = numbers(0, 0, 3, 96, 128)
    expression = numbers(7) + bytes((1, len(payload))) + payload
    return numbers(2) + bytes((3, len(expression))) + expression


def _attribute(kind: int, value: Value) -> bytes:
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
