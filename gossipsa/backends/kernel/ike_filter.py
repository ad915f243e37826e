"""Drops the IKE messages of frozen clients, with an nftables table whose set elements expire.

Each change writes the rules, and the elements that differ. If another program has replaced the table, all
elements are written again. `nft list table inet gossipsa-freeze` shows them.
"""

import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from time import monotonic_ns

from gossipsa.backends.netlink import nftables as nft
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis

RESPONSE_FLAG = 0x20
_TABLE = nft.Table(nft.INET, "gossipsa-freeze")
_SETS = {"ike_sas": nft.IKE_SPIS, "ipv4": nft.IPV4, "ipv6": nft.IPV6}
_MARGIN = 0.02
"""An element outlasts its freeze by this share, so that a list that arrives late need not renew it."""

_Entry = IkeSpis | IpAddress


class IkeFilter:
    """The table of this network namespace. Calls block while another program loads rules."""

    def __init__(self) -> None:
        self._connection = nft.Connection(_TABLE)
        self._version = nft.Version(_TABLE)
        self._layout = _layout()
        self._expiries_ns: dict[_Entry, int] = {}
        """The earliest time at which the kernel ends each element. Empty if the table's state is unknown."""

    def close(self) -> None:
        self._connection.close()

    def replace(self, frozen: Sequence[tuple[_Entry, int]]) -> None:
        """Write the list of a `FreezeIke`. Raises KernelError."""
        now_ns, wanted = monotonic_ns(), dict(frozen)
        written, self._expiries_ns = self._expiries_ns, {}
        if written:
            with suppress(KernelError):
                self._write(b"", wanted, written, now_ns)
                return
        self._write(self._version.reset() + b"".join(map(_TABLE.flush, _SETS)), wanted, {}, now_ns)

    def delete(self) -> None:
        """Delete the table, if there is one. Raises KernelError."""
        self._expiries_ns = {}
        self._connection.commit(_TABLE.delete())

    def _write(
        self, reset: bytes, wanted: dict[_Entry, int], written: dict[_Entry, int], now_ns: int
    ) -> None:
        changed = [entry for entry, left_ns in wanted.items() if written.get(entry, 0) < now_ns + left_ns]
        changed += written.keys() - wanted.keys()
        start = self._layout + reset
        for at in range(0, max(len(changed), 1), nft.ELEMENTS_AT_ONCE):
            old: dict[str, list[bytes]] = {}
            new: dict[str, list[bytes]] = {}
            for entry in changed[at : at + nft.ELEMENTS_AT_ONCE]:
                name, key = _set_and_key(entry)
                if written.pop(entry, None) is not None:
                    old.setdefault(name, []).append(nft.element(key))
                if entry in wanted:
                    timeout_ns = int(wanted[entry] * (1 + _MARGIN))
                    new.setdefault(name, []).append(nft.element(key, timeout_ns))
                    written[entry] = now_ns + timeout_ns
            # An old element may have expired. Adding it first keeps its removal from failing.
            removals = b"".join(_TABLE.add(*each) + _TABLE.remove(*each) for each in old.items())
            additions = b"".join(_TABLE.add(*each) for each in new.items())
            self._connection.commit(start + self._version.advance() + removals + additions)
            start = b""
        self._expiries_ns = written


def _set_and_key(subject: _Entry) -> tuple[str, bytes]:
    if isinstance(subject, IkeSpis):
        return "ike_sas", subject.initiator + subject.responder
    return f"ipv{subject.version}", subject.packed


@cache
def _layout() -> bytes:
    """The messages that create the table and its sets, and replace its rules."""
    return (
        _TABLE.create()
        + b"".join(_TABLE.new_set(name, key, nft.TIMEOUTS) for name, key in _SETS.items())
        + _TABLE.chain("input", nft.INPUT, _rules(is_input=True))
        + _TABLE.chain("output", nft.OUTPUT, _rules(is_input=False))
    )


def _rules(*, is_input: bool) -> Iterator[nft.Rule]:
    is_udp = [nft.meta(nft.META_L4PROTO), nft.equals(bytes((socket.IPPROTO_UDP,)))]
    local_port = nft.load(nft.TRANSPORT, 2 if is_input else 0, 2)
    on_500 = [local_port, nft.equals((500).to_bytes(2, "big"))]
    has_marker = [nft.load(nft.TRANSPORT, 8, 4), nft.equals(bytes(4))]
    for is_ike, at in ((on_500, 8), (has_marker, 12)):
        yield [*is_udp, *is_ike, nft.load(nft.TRANSPORT, at, 16), nft.is_in("ike_sas"), nft.DROP]
        for rule in _of_rekeys(at, is_input=is_input):
            yield [*is_udp, *is_ike, *rule]


def _of_rekeys(at: int, *, is_input: bool) -> Iterator[nft.Rule]:
    """For each family, drop requests with the IKE header at an offset, if a set has their local address."""
    is_request = [
        nft.load(nft.TRANSPORT, at + 17, 2),
        nft.equals(bytes((0x20, ExchangeType.CREATE_CHILD_SA))),  # IKE version, exchange type
        nft.load(nft.TRANSPORT, at + 19, 1),
        nft.mask(bytes([RESPONSE_FLAG])),
        nft.equals(b"\0"),
    ]
    for version in (4, 6):
        local_address = load_local_address(version, is_input=is_input)
        yield [*is_request, *local_address, nft.is_in(f"ipv{version}"), nft.DROP]


def load_local_address(version: int, *, is_input: bool) -> nft.Rule:
    """Match the packets of an IP version, and load this host's address from them."""
    family, source, length = (socket.AF_INET, 12, 4) if version == 4 else (socket.AF_INET6, 8, 16)
    is_family = [nft.meta(nft.META_NFPROTO), nft.equals(bytes((family,)))]
    return [*is_family, nft.load(nft.NETWORK, source + length * is_input, length)]
