"""The nftables rules that keep a roaming client at its service address.

charon advertises all addresses of its host. A roaming strongSwan client probes them all, every 2.5 s, and
stays with the first that answers. So the INFORMATIONAL requests of a service address's IKE_SAs are dropped at
other addresses. They pass if no request follows at the service address, because the client's new network may
have no path to that, as when it has only IPv6.
"""

import socket
from collections.abc import Iterator, Mapping
from functools import lru_cache

from gossipsa.backends.kernel.ike_filter import RESPONSE_FLAG, load_local_address
from gossipsa.backends.kernel.leased_table import RUNNING, LeasedTable
from gossipsa.backends.netlink import nftables as nft
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.registry import ExchangeType

LEASE_S = 15.0
_TABLE = nft.Table(nft.INET, "gossipsa-roaming")
_DELAY_MS = 6_000
"""How long the other addresses stay silent: for three of strongSwan's ten probes."""
_PROBING_MS = 30_000
"""A request this long after the first one belongs to another change of network."""
_HEADER_AT = 12
"""MOBIKE always uses the non-ESP marker."""

Group = tuple[IpAddress, ...]
"""Service addresses that move together. A client may switch between them."""


class RoamingFilter:
    """The table of this network namespace. Calls block while another program loads rules."""

    def __init__(self) -> None:
        self._table = LeasedTable(
            _TABLE, key_type=nft.IP_PROTOCOL, key=bytes((socket.IPPROTO_UDP,)), lease_s=LEASE_S
        )
        self._sets: dict[Group, str] = {}

    def write(self, changes: Mapping[Group, Mapping[bytes, bool]]) -> None:
        """Add (True) or remove IKE_SAs, each given by both SPIs, and keep all at their groups for `LEASE_S`.

        Raises:
            KernelError: the next call writes these changes too.
        """
        for group in changes:
            self._sets.setdefault(group, _set_of(len(self._sets)))
        self._table.change(
            _layout(tuple(self._sets)), {self._sets[group]: each for group, each in changes.items()}
        )

    def delete(self) -> None:
        self._table.delete()


def _set_of(group: int) -> str:
    return f"ike_sas{group}"


@lru_cache(maxsize=1)
def _layout(groups: tuple[Group, ...]) -> bytes:
    sets = [_TABLE.new_set(name, nft.IKE_SPIS, nft.TIMEOUTS, nft.DYNAMIC) for name in ("probing", "delayed")]
    sets += (_TABLE.new_set(_set_of(number), nft.IKE_SPIS) for number in range(len(groups)))
    return b"".join(sets) + _TABLE.chain("input", nft.INPUT, _rules(groups))


def _rules(groups: tuple[Group, ...]) -> Iterator[nft.Rule]:
    yield [nft.meta(nft.META_L4PROTO), nft.is_not_in(RUNNING), nft.ACCEPT]
    yield [nft.load(nft.TRANSPORT, 8, 4), nft.differs(bytes(4)), nft.ACCEPT]
    exchange, flags = (nft.load(nft.TRANSPORT, _HEADER_AT + at, 1) for at in (18, 19))
    yield [exchange, nft.differs(bytes((ExchangeType.INFORMATIONAL,))), nft.ACCEPT]
    yield [flags, nft.mask(bytes([RESPONSE_FLAG])), nft.differs(b"\0"), nft.ACCEPT]
    # The program nft can list a rule only if each use of a value has its own load.
    spis = nft.load(nft.TRANSPORT, _HEADER_AT, 16)
    start_delay = [spis, nft.update("probing", _PROBING_MS), spis, nft.update("delayed", _DELAY_MS)]
    for number, group in enumerate(groups):
        is_client = [spis, nft.is_in(_set_of(number))]
        for address in group:
            is_there = [*load_local_address(address.version, is_input=True), nft.equals(address.packed)]
            yield [*is_client, *is_there, spis, nft.delete_from("probing")]
            yield [*is_client, *is_there, nft.ACCEPT]
        yield [*is_client, spis, nft.is_not_in("probing"), *start_delay]
        yield [*is_client, spis, nft.is_in("delayed"), nft.DROP]
