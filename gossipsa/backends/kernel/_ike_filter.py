"""Drops the IKE messages of frozen clients, with an nftables table whose set elements expire.

Each change writes the whole table in one transaction, so it does not matter what another program has done to
it. `nft list table inet gossipsa-freeze` shows it.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from functools import cache

from gossipsa.backends._netlink import nftables as nft
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis

RESPONSE_FLAG = 0x20
_TABLE = nft.Table(nft.INET, "gossipsa-freeze")
_SETS = {
    "ike_sas": nft.IKE_SPIS,
    "ipv4": nft.IPV4,
    "ipv6": nft.IPV6,
    "hidden4": nft.IPV4,
    "hidden6": nft.IPV6,
}


class IkeFilter:
    """The table of this network namespace. Calls block while another program loads rules."""

    def __init__(self) -> None:
        self._connection = nft.Connection(_TABLE)

    def close(self) -> None:
        self._connection.close()

    def replace(
        self, frozen: Sequence[tuple[IkeSpis | IpAddress, int]], hidden: Sequence[tuple[IpAddress, int]] = ()
    ) -> None:
        """Write the lists of a `FreezeIke`. Raises KernelError."""
        elements: dict[str, list[nft.Value]] = {}
        for index, (subject, left_ns) in enumerate((*frozen, *hidden)):
            if isinstance(subject, IkeSpis):
                name, key = "ike_sas", subject.initiator + subject.responder
            else:
                name, key = f"{'ipv' if index < len(frozen) else 'hidden'}{subject.version}", subject.packed
            elements.setdefault(name, []).append(nft.element(key, left_ns))
        additions = (
            _TABLE.add(name, found[at : at + nft.ELEMENTS_AT_ONCE])
            for name, found in elements.items()
            for at in range(0, len(found), nft.ELEMENTS_AT_ONCE)
        )
        self._connection.commit(_empty_table() + b"".join(additions))

    def delete(self) -> None:
        """Delete the table, if there is one. Raises KernelError."""
        self._connection.commit(_TABLE.delete())


@cache
def _empty_table() -> bytes:
    """The messages that create or reset the table, with its rules and empty sets."""
    return (
        _TABLE.create()
        + b"".join(
            _TABLE.new_set(name, key, nft.TIMEOUTS) + _TABLE.flush(name) for name, key in _SETS.items()
        )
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
        for rule in _of_requests(ExchangeType.CREATE_CHILD_SA, at, "ipv", is_input=is_input):
            yield [*is_udp, *is_ike, *rule]
        if is_input:
            for rule in _of_requests(ExchangeType.INFORMATIONAL, at, "hidden", is_input=True):
                yield [*is_udp, *is_ike, *rule]


def _of_requests(exchange: ExchangeType, at: int, sets: str, *, is_input: bool) -> Iterator[nft.Rule]:
    """For each family, drop requests with the IKE header at an offset, if a set has their local address."""
    is_request = [
        nft.load(nft.TRANSPORT, at + 17, 2),
        nft.equals(bytes((0x20, exchange))),  # IKE version, exchange type
        nft.load(nft.TRANSPORT, at + 19, 1),
        nft.mask(RESPONSE_FLAG),
        nft.equals(b"\0"),
    ]
    for version in (4, 6):
        local_address = load_local_address(version, is_input=is_input)
        yield [*is_request, *local_address, nft.is_in(f"{sets}{version}"), nft.DROP]


def load_local_address(version: int, *, is_input: bool) -> nft.Rule:
    """Match the packets of an IP version, and load this host's address from them."""
    family, source, length = (socket.AF_INET, 12, 4) if version == 4 else (socket.AF_INET6, 8, 16)
    is_family = [nft.meta(nft.META_NFPROTO), nft.equals(bytes((family,)))]
    return [*is_family, nft.load(nft.NETWORK, source + length * is_input, length)]
