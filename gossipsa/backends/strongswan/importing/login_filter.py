"""Drops the first message of new logins in some HA segments, with an nftables table. The clients retransmit.

nftables' `jhash` of an address in host byte order is the hash by which charon assigns segments.
"""

import logging
import socket
import sys
from collections.abc import Collection, Iterator
from functools import cache, lru_cache
from ipaddress import IPv6Address

import trio

from gossipsa.backends.netlink import nftables as nft
from gossipsa.backends.strongswan.segments import SEGMENTS_MAX, segment_of
from gossipsa.errors import KernelError
from gossipsa.ikev2.registry import ExchangeType

logger = logging.getLogger(__name__)

EXPIRY_S = 10.0
"""How long the segments stay closed if gossipsa dies."""
_WAIT_S = 1.0
"""The kernel makes a change wait while another program loads rules. A takeover waits at most this long."""
_TABLE = nft.Table(nft.INET, "gossipsa-logins")
_CHAIN, _LEASE = "input", "running"
_FIRST_EXCHANGES = ((0x20, ExchangeType.IKE_SA_INIT), (0x10, 2), (0x10, 4))
"""Version and exchange type. IKEv1 begins with Main Mode or Aggressive Mode."""
_RESPONSE_FLAG = 0x20
_PROBE_AT, _PROBE = 64, bytes.fromhex("0000000804000001")
"""The last transform of a liveness probe. A probe leaves no IKE_SA, and other gateways need its response."""


class LoginFilter:
    """The table of this network namespace. It exists only while a segment is closed."""

    def __init__(self) -> None:
        self._connection = nft.Connection(_TABLE)
        self._one_at_a_time = trio.CapacityLimiter(1)
        self._has_warned = False

    async def close_segments(self, segments: Collection[int], *, segment_count: int) -> None:
        """Close these segments and open all others. A failure is only logged, since a takeover must go on."""
        if segments:
            messages = await trio.to_thread.run_sync(_closing, frozenset(segments), segment_count)
        else:
            messages = _TABLE.delete()
        try:
            with trio.move_on_after(_WAIT_S, shield=True):
                await trio.to_thread.run_sync(
                    self._connection.commit, messages, limiter=self._one_at_a_time, abandon_on_cancel=True
                )
        except KernelError as error:
            if not self._has_warned:
                logger.warning("a client that begins to connect during a takeover may fail to: %s", error)
            self._has_warned = True

    def close(self) -> None:
        self._connection.close()


def _closing(segments: frozenset[int], segment_count: int) -> bytes:
    lease = nft.element(bytes((socket.IPPROTO_UDP,)), int(EXPIRY_S * 1e9))
    start, end = _layout()
    return start + _passing_others(segments, segment_count) + end + _TABLE.add(_LEASE, [lease])


@cache
def _layout() -> tuple[bytes, bytes]:
    """The messages before and after those that depend on the segments. Encoding them takes milliseconds."""
    unless_leased = [nft.meta(nft.META_L4PROTO), nft.is_not_in(_LEASE), nft.ACCEPT]
    start = _TABLE.delete() + _TABLE.create() + _TABLE.new_set(_LEASE, nft.IP_PROTOCOL, nft.TIMEOUTS)
    return start + _TABLE.chain(_CHAIN, nft.INPUT, [unless_leased]), _TABLE.rules(_CHAIN, _dropping_logins())


@lru_cache(maxsize=2 * SEGMENTS_MAX)
def _passing_others(segments: frozenset[int], segment_count: int) -> bytes:
    is_ipv4, is_ipv6 = (
        [nft.meta(nft.META_NFPROTO), nft.equals(bytes((each,)))] for each in (socket.AF_INET, socket.AF_INET6)
    )
    # The program nft can list a rule only if each use of a value has its own load.
    load_segment = [nft.load(nft.NETWORK, 12, 4), nft.to_host_order(), nft.jhash(segment_count, first=1)]
    is_other = [
        it for each in segments for it in (*load_segment, nft.differs(each.to_bytes(4, sys.byteorder)))
    ]
    rules = [[*is_ipv4, *is_other, nft.ACCEPT]]
    # charon has all IPv6 clients in one segment.
    if segment_of(IPv6Address(0), segment_count=segment_count) not in segments:
        rules.append([*is_ipv6, nft.ACCEPT])
    return _TABLE.rules(_CHAIN, rules)


def _dropping_logins() -> Iterator[nft.Rule]:
    on_500 = [nft.load(nft.TRANSPORT, 2, 2), nft.equals((500).to_bytes(2))]
    has_marker = [nft.load(nft.TRANSPORT, 8, 4), nft.equals(bytes(4))]
    for is_ike, at in ((on_500, 8), (has_marker, 12)):
        yield [*is_ike, nft.load(nft.TRANSPORT, at + _PROBE_AT, 8), nft.equals(_PROBE), nft.ACCEPT]
        lacks_responder_spi = [nft.load(nft.TRANSPORT, at + 8, 8), nft.equals(bytes(8))]
        is_request = [
            nft.load(nft.TRANSPORT, at + 19, 1),
            nft.mask(bytes([_RESPONSE_FLAG])),
            nft.equals(b"\0"),
        ]
        for exchange in _FIRST_EXCHANGES:
            is_first = [nft.load(nft.TRANSPORT, at + 17, 2), nft.equals(bytes(exchange))]
            yield [*is_ike, *lacks_responder_spi, *is_first, *is_request, nft.DROP]
