"""Encodes and sends nftables transactions. The names are those of linux/netfilter/nf_tables.h.

pyroute2 encodes tables, sets and rules. That takes milliseconds, so callers keep the result. It is imported
on first use, as in rtnl.py. Set elements are packed directly, because their number grows with the clients.
"""

import errno
import os
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from typing import NamedTuple

lazy from pyroute2.netlink.nfnetlink import nftsocket

from gossipsa.backends.netlink.blocking import exchange
from gossipsa.backends.netlink.framing import (
    NETLINK_NETFILTER,
    NLA_F_NESTED,
    NLM_F_CREATE,
    NLM_F_DUMP,
    NLM_F_REQUEST,
    NetlinkRefusal,
    encode_request,
    pack_attributes,
    read_answer,
    split_attributes,
    split_messages,
)
from gossipsa.identifiers import IpAddress

INET, IP, NETDEV, IP6 = 1, 2, 5, 10
_FAMILY_NAMES = {INET: "inet", IP: "ip", NETDEV: "netdev", IP6: "ip6"}
INPUT, OUTPUT, POSTROUTING, EGRESS = 1, 3, 4, 1
NETWORK, TRANSPORT = 1, 2
META_ETHERTYPE, META_PRIORITY, META_SKUID, META_NFPROTO, META_L4PROTO = 1, 2, 10, 15, 16
META_IIF, META_OIFNAME, META_OIFKIND = 4, 7, 27
TIMEOUTS, DYNAMIC, INTERVALS = "NFT_SET_TIMEOUT", "NFT_SET_EVAL", "NFT_SET_INTERVAL"
ELEMENTS_AT_ONCE = 1_024
"""An attribute has at most 64 KiB, and a transaction must fit into the socket's buffer of 208 KiB."""
_NFTABLES, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_GET_RULES, _NEW_ELEMENTS, _GET_ELEMENTS, _DELETE_ELEMENTS = 7, 12, 13, 14
_RULE_TABLE, _LIST_TABLE, _LIST_SET, _LIST_ELEMENTS = 1, 1, 2, 3
_LIST_ELEM, _ELEM_KEY, _ELEM_FLAGS, _ELEM_TIMEOUT, _DATA_VALUE = 1, 1, 3, 4, 1
_INTERVAL_END = (1).to_bytes(4, "big")
_CT_STATUS, _RT_XFRM = 2, 4
_VERDICT_REGISTER, _REGISTER = 0, 1
_NF_DROP, _NF_ACCEPT = 0, 1
_CMP_EQ, _CMP_NEQ = 0, 1
_NETWORK_TO_HOST = 0
_DYNSET_UPDATE, _DYNSET_DELETE = 1, 2
_TABLE_OWNER = 2
_NLM_F_APPEND = 0x800
_TIMEOUT_S = 5.0

Attributes = dict[str, list[tuple[str, object]]]
"""Nested attributes, in pyroute2's form."""
Rule = list[Attributes]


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
        return f"the nftables table {_FAMILY_NAMES[self.family]} {self.name}"

    def create(self, *, is_owned: bool = False) -> bytes:
        """No other program can change or flush an owned table. It ends with its `Connection`."""
        return self._message("NEW", "table", name=self.name, flags=_TABLE_OWNER * is_owned)

    @cache  # noqa: B019 - tables are constants
    def delete(self) -> bytes:
        """Delete the table, if there is one."""
        return self._message("NEW", "table", name=self.name) + self._message("DEL", "table", name=self.name)

    def new_set(self, name: str, key: KeyType, *flags: str) -> bytes:
        notes = _type_of_spis() if key == IKE_SPIS else None
        return self._message(
            "NEW",
            "set",
            table=self.name,
            name=name,
            flags=frozenset(flags),
            key_type=key.number,
            key_len=key.length,
            id=0,
            userdata=notes,
        )

    def chain(
        self, name: str, hook: int, rules: Iterable[Rule], *, device: str | None = None, priority: int = 0
    ) -> bytes:
        """Create a base chain, or replace its rules."""
        place = _attributes("hook", hooknum=hook, priority=priority, dev=device)
        return (
            self._message("NEW", "chain", table=self.name, name=name, hook=place, type="filter")
            + self._message("DEL", "rule", table=self.name, chain=name)
            + self.rules(name, rules)
        )

    def rules(self, chain: str, rules: Iterable[Rule]) -> bytes:
        """Append rules to a chain."""
        return b"".join(
            self._message("NEW", "rule", table=self.name, chain=chain, expressions=each) for each in rules
        )

    def add(self, name: str, elements: Iterable[bytes]) -> bytes:
        """Add elements to a set. It is no error if the set has them."""
        return self._about_elements(_NEW_ELEMENTS, name, elements, flags=NLM_F_CREATE)

    def remove(self, name: str, elements: Iterable[bytes]) -> bytes:
        """Remove elements from a set. The transaction fails if one is missing."""
        return self._about_elements(_DELETE_ELEMENTS, name, elements)

    def flush(self, name: str) -> bytes:
        return self._about_elements(_DELETE_ELEMENTS, name, None)

    def dump(self, name: str) -> bytes:
        return self._about_elements(_GET_ELEMENTS, name, None, flags=NLM_F_DUMP)

    def _about_elements(
        self, kind: int, name: str, elements: Iterable[bytes] | None, *, flags: int = 0
    ) -> bytes:
        attributes = [(_LIST_TABLE, self.name.encode() + b"\0"), (_LIST_SET, name.encode() + b"\0")]
        if elements is not None:
            attributes.append((_LIST_ELEMENTS | NLA_F_NESTED, b"".join(elements)))
        header = struct.pack("!BBH", self.family, 0, 0)
        return bytes(encode_request(_NFTABLES << 8 | kind, header, attributes, flags))

    def _message(self, verb: str, subject: str, /, **values: object) -> bytes:
        """Encode a message such as NFT_MSG_NEWRULE, for "NEW" and "rule"."""
        message = getattr(nftsocket, f"nft_{subject}_msg")()
        message["header"]["type"] = _NFTABLES << 8 | getattr(nftsocket, f"NFT_MSG_{verb}{subject.upper()}")
        message["header"]["flags"] = NLM_F_REQUEST | (NLM_F_CREATE | _NLM_F_APPEND if verb == "NEW" else 0)
        message["nfgen_family"] = self.family
        message.update(_attributes(subject, **values))
        message.encode()
        return bytes(message.data)


class Version:
    """A random element of the set `version`, which each transaction replaces.

    That fails if another program has flushed the table or has restored an older copy of it. So a writer can
    send only its changes, and learns when it must send everything again.
    """

    _SET = "version"

    def __init__(self, table: Table) -> None:
        self._table = table
        self._new_set = table.new_set(self._SET, MARK)
        self._element = element(os.urandom(MARK.length))

    def reset(self) -> bytes:
        return self._new_set + self._table.flush(self._SET) + self._add_next()

    def advance(self) -> bytes:
        return self._table.remove(self._SET, [self._element]) + self._add_next()

    def _add_next(self) -> bytes:
        self._element = element(os.urandom(MARK.length))
        return self._table.add(self._SET, [self._element])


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
    found = _dump(table, bytearray(table.dump(name)))
    for wanted in (_LIST_ELEMENTS, _LIST_ELEM, _ELEM_KEY, _DATA_VALUE):
        found = [
            each[start:end]
            for each in found
            for kind, start, end in split_attributes(each, 0, len(each))
            if kind == wanted
        ]
    return found


def list_rules(table: Table) -> list[bytes]:
    """Return a table's rules as the kernel encodes them. Blocks, and raises KernelError."""
    header, name = struct.pack("!BBH", table.family, 0, 0), table.name.encode() + b"\0"
    return _dump(
        table, encode_request(_NFTABLES << 8 | _GET_RULES, header, [(_RULE_TABLE, name)], NLM_F_DUMP)
    )


def _dump(table: Table, request: bytearray) -> list[bytes]:
    answers = exchange(NETLINK_NETFILTER, request, timeout_s=_TIMEOUT_S, what=f"cannot read {table}")
    return [] if isinstance(answers, NetlinkRefusal) else [each[4:] for each in answers]


def interval(first: IpAddress, last: IpAddress) -> bytes:
    """Return the elements of a range. One that reaches the highest address has no end."""
    is_open = int(last) == 2**last.max_prefixlen - 1
    return element(first.packed) + (b"" if is_open else element((last + 1).packed, is_end=True))


def element(key: bytes, timeout_ns: int | None = None, *, is_end: bool = False) -> bytes:
    attributes = [(_ELEM_KEY | NLA_F_NESTED, pack_attributes([(_DATA_VALUE, key)]))]
    if is_end:
        attributes.append((_ELEM_FLAGS, _INTERVAL_END))
    if timeout_ns is not None:
        # An element whose timeout rounds to no kernel tick would never expire.
        attributes.append((_ELEM_TIMEOUT, max(timeout_ns // 1_000_000, 20).to_bytes(8, "big")))
    return pack_attributes([(_LIST_ELEM | NLA_F_NESTED, pack_attributes(attributes))])


def _attributes(prefix: str, /, **values: object) -> Attributes:
    """Name each value NFTA_<PREFIX>_<KEYWORD>. None is left out."""
    return {
        "attrs": [
            (f"NFTA_{prefix}_{name}".upper(), each) for name, each in values.items() if each is not None
        ]
    }


def _expression(name: str, /, **values: object) -> Attributes:
    return _attributes("expr", name=name, data=_attributes(name, **values))


def _data(value: bytes) -> Attributes:
    return _attributes("data", value=value)


def _verdict(code: int) -> Attributes:
    verdict = _attributes("data", verdict=_attributes("verdict", code=code))
    return _expression("immediate", dreg=_VERDICT_REGISTER, data=verdict)


DROP, ACCEPT = _verdict(_NF_DROP), _verdict(_NF_ACCEPT)
COUNT = _expression("counter", bytes=0, packets=0)


def meta(key: int) -> Attributes:
    return _expression("meta", dreg=_REGISTER, key=key)


def load(header: int, offset: int, length: int) -> Attributes:
    return _expression("payload", dreg=_REGISTER, base=header, offset=offset, len=length)


def connection_status() -> Attributes:
    """A rule with this makes the kernel track connections."""
    return _expression("ct", dreg=_REGISTER, key=_CT_STATUS)


def has_ipsec_route() -> Attributes:
    return _expression("rt", dreg=_REGISTER, key=_RT_XFRM)


def mask(bits: bytes) -> Attributes:
    zeros = _data(bytes(len(bits)))
    return _expression("bitwise", sreg=_REGISTER, dreg=_REGISTER, len=len(bits), mask=_data(bits), xor=zeros)


def to_host_order() -> Attributes:
    """Convert the four loaded bytes."""
    return _expression("byteorder", sreg=_REGISTER, dreg=_REGISTER, op=_NETWORK_TO_HOST, len=4, size=4)


def jhash(modulus: int, *, first: int) -> Attributes:
    """Hash the four loaded bytes to one of `modulus` numbers from `first` on, in host byte order."""
    return _expression("hash", sreg=_REGISTER, dreg=_REGISTER, len=4, modulus=modulus, seed=0, offset=first)


def equals(value: bytes) -> Attributes:
    return _expression("cmp", sreg=_REGISTER, op=_CMP_EQ, data=_data(value))


def differs(value: bytes) -> Attributes:
    return _expression("cmp", sreg=_REGISTER, op=_CMP_NEQ, data=_data(value))


def is_in(name: str) -> Attributes:
    return _expression("lookup", set=name, sreg=_REGISTER)


def is_not_in(name: str) -> Attributes:
    return _expression("lookup", set=name, sreg=_REGISTER, flags=frozenset({"NFT_LOOKUP_F_INV"}))


def update(name: str, timeout_ms: int) -> Attributes:
    """Add the loaded value to a dynamic set, or restart its timeout."""
    return _expression("dynset", set_name=name, op=_DYNSET_UPDATE, sreg_key=_REGISTER, timeout=timeout_ms)


def delete_from(name: str) -> Attributes:
    return _expression("dynset", set_name=name, op=_DYNSET_DELETE, sreg_key=_REGISTER)


def _type_of_spis() -> tuple[tuple[str, bytes], ...]:
    """nft's note for `typeof @th,96,128`. Without it, a saved `nft list ruleset` cannot be loaded."""

    def fields(*values: int | bytes) -> bytes:
        packed = (struct.pack("=I", each) if isinstance(each, int) else each for each in values)
        return b"".join(bytes((kind, len(each))) + each for kind, each in enumerate(packed))

    # These numbers are internal to the program nft.
    big_endian, payload_expression, raw, transport_header = 2, 7, 0, 3
    return (
        ("NFTNL_UDATA_SET_KEYBYTEORDER", struct.pack("=I", big_endian)),
        (
            "NFTNL_UDATA_SET_KEY_TYPEOF",
            fields(payload_expression, fields(raw, raw, transport_header, 96, 128)),
        ),
    )
