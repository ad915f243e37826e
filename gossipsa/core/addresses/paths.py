"""Whether what is sent to a client from a service address is answered here.

An address that has just come may lead elsewhere still: a request sent from it would be answered to the
gateway that held it before, whose IKE daemon gives an IKE_SA up for an answer to something that it never
asked. So nothing authentic is sent before the way was tried: with an IKE_SA_INIT that the client can only
refuse, from the address and the port that it speaks to. Its refusal, or whatever else it sends there, opens
the way, for a moment: routing may change its mind. Some clients refuse nothing: of those that are waited for,
the host tells any packet, ESP and keepalives too. One that sends nothing there, as after a redirect, is
called all the same while no gateway is out of sight that could have the address.
"""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.identifiers import IKE_SPI_BYTES, Endpoint, IpAddress
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.liveness import (
    KEY_EXCHANGE_BYTES,
    NONCE_BYTES_MIN,
    encode_liveness_probe,
    is_sign_of_life,
)
from gossipsa.ipsec.security_association import IkeSpis

_MS = 1_000_000
OPEN_NS = 1_000 * _MS
"""How long one answer holds."""
_UNANSWERED_NS = 1_000 * _MS
"""A gateway that could take the address without our knowing is missed within that time."""
_APART_NS = 20 * _MS
"""Many clients may share an endpoint: one of them is enough."""
_WAYS_MAX = 65_536
_TELL_APART_NS = 100 * _MS
"""Most clients have answered by then, and need not be listened for."""
_LISTEN_NS = 60_000 * _MS
"""After the last try: a client that sends nothing for so long has gone."""

Way = tuple[Endpoint, Endpoint]
"""Our end, and the client's."""


class _Test:
    __slots__ = ("awaited_ns", "first_ns", "request", "sent_ns", "spi", "waiting")

    def __init__(self, entropy: Callable[[int], bytes]) -> None:
        self.spi = entropy(IKE_SPI_BYTES)
        self.request = encode_liveness_probe(
            spi_i=self.spi, key_exchange=entropy(KEY_EXCHANGE_BYTES), nonce=entropy(NONCE_BYTES_MIN)
        )
        self.first_ns: int | None = None
        """When it was sent first, since the address is here."""
        self.sent_ns: int | None = None
        self.awaited_ns: int | None = None
        """Since then any packet of the client is worth hearing; None if none is."""
        self.waiting: dict[IkeSpis, None] = {}
        """Clients that are called once the way is open."""


class PathProbes:
    """Tries the ways to clients of addresses that are here.

    Args:
        is_here: True for an address that the host has.
        is_nowhere_else: True if all gateways that could have an address are in sight.
        entropy: returns that many unpredictable bytes.
    """

    def __init__(
        self,
        *,
        is_here: Callable[[IpAddress], bool],
        is_nowhere_else: Callable[[IpAddress], bool],
        entropy: Callable[[int], bytes],
    ) -> None:
        self._is_here = is_here
        self._is_nowhere_else = is_nowhere_else
        self._entropy = entropy
        self._tests: dict[Way, _Test] = {}
        self._opened_ns: dict[Way, int] = {}
        self._last_opened_ns: dict[IpAddress, int] = {}
        """By service address, when a path from it last opened."""
        self._callable: dict[IkeSpis, None] = {}
        self._to_tell: dict[IpAddress, None] = {}
        """Addresses to which others are waited for than was told."""
        self._told_ns = -_TELL_APART_NS
        self._now_ns = 0

    def advance(self, now_ns: int) -> None:
        """What time it is."""
        self._now_ns = now_ns

    def is_open(self, local: Endpoint, remote: Endpoint) -> bool:
        """True if the client was heard there a moment ago, or its answer can go to no other gateway."""
        if not self._is_here(local.address):
            return False
        opened_ns, test = self._opened_ns.get((local, remote)), self._tests.get((local, remote))
        if opened_ns is not None and self._now_ns - opened_ns < OPEN_NS:
            return True
        if test is None or test.first_ns is None or self._now_ns - test.first_ns < _UNANSWERED_NS:
            return False
        return self._is_nowhere_else(local.address)

    def was_open(self, address: IpAddress, *, within_ns: int) -> bool:
        """True if a path from the address was open that recently, so that a redirect may be in flight."""
        opened_ns = self._last_opened_ns.get(address)
        return opened_ns is not None and self._now_ns - opened_ns < OPEN_NS + within_ns

    def test(self, local: Endpoint, remote: Endpoint, spis: IkeSpis) -> tuple[bytes, ...]:
        """What to send, if anything, to find out; the client with this IKE_SA waits for it."""
        way = (local, remote)
        test = self._tests.get(way)
        if test is None:
            if len(self._tests) >= _WAYS_MAX:
                del self._tests[next(iter(self._tests))]
            test = self._tests[way] = _Test(self._entropy)
        test.waiting[spis] = None
        is_tried = test.sent_ns is not None and self._now_ns - test.sent_ns < _APART_NS
        if is_tried or not self._is_here(local.address):
            return ()
        test.sent_ns = self._now_ns
        if test.first_ns is None:
            test.first_ns = self._now_ns
        self._await(local.address, test)
        return (test.request,)

    def _await(self, address: IpAddress, test: _Test) -> None:
        if test.awaited_ns is None:
            self._to_tell[address] = None
        test.awaited_ns = self._now_ns

    def hear(self, header: Header, data: bytes, *, source: Endpoint, destination: Endpoint) -> None:
        """An IKE message came to an address of ours."""
        way = (destination, source)
        test = self._tests.get(way)
        if test is None:
            if way in self._opened_ns:
                self._opened_ns[way] = self._now_ns
            return
        # Whoever answers a request has got it. A request of the client's own was sent for no reason of ours.
        if header.is_response and not is_sign_of_life(data, spi_i=test.spi):
            return
        self._open(way, test)

    def hear_packet(self, *, source: Endpoint, destination: Endpoint) -> None:
        """Whatever it was: the client sends it to its gateway, and it came here."""
        way = (destination, source)
        test = self._tests.get(way)
        if test is not None:
            self._open(way, test)

    def _open(self, way: Way, test: _Test) -> None:
        del self._tests[way]
        if test.awaited_ns is not None:
            self._to_tell[way[0].address] = None
        self._opened_ns.pop(way, None)
        self._opened_ns[way] = self._last_opened_ns[way[0].address] = self._now_ns
        if len(self._opened_ns) > _WAYS_MAX:
            del self._opened_ns[next(iter(self._opened_ns))]
        self._callable.update(test.waiting)

    def address_came(self, address: IpAddress) -> None:
        """The host has it since now, or alone: clients that wait for that are tried at once.

        Some had their tries before, when it was elsewhere: those have to be heard.
        """
        for (local, _), test in self._tests.items():
            if local.address == address:
                test.first_ns = test.sent_ns = None
                self._await(address, test)
                self._callable.update(test.waiting)

    def address_left(self, address: IpAddress) -> None:
        """The host has it no more: nothing that was found out holds."""
        self._tests = {way: test for way, test in self._tests.items() if way[0].address != address}
        self._to_tell[address] = None
        self._last_opened_ns.pop(address, None)
        self._opened_ns = {way: at_ns for way, at_ns in self._opened_ns.items() if way[0].address != address}

    def take_callable(self) -> tuple[IkeSpis, ...]:
        """Clients to go on with, since the last call."""
        if not self._callable:
            return ()
        found, self._callable = tuple(self._callable), {}
        return found

    def review(self) -> None:
        """Called about each second: clients that were given up are listened for no longer."""
        for (local, _), test in self._tests.items():
            if test.awaited_ns is not None and self._now_ns - test.awaited_ns >= _LISTEN_NS:
                test.first_ns = test.awaited_ns = None
                self._to_tell[local.address] = None

    def next_deadline_ns(self) -> int | None:
        return self._told_ns + _TELL_APART_NS if self._to_tell else None

    def take_awaited(self) -> dict[IpAddress, tuple[IpAddress, ...]]:
        """By address, from where clients are waited for now, if that has changed."""
        if not self._to_tell or self._now_ns < self._told_ns + _TELL_APART_NS:
            return {}
        self._told_ns = self._now_ns
        found: dict[IpAddress, dict[IpAddress, None]] = {address: {} for address in self._to_tell}
        self._to_tell = {}
        for (local, remote), test in self._tests.items():
            if test.awaited_ns is not None and local.address in found:
                found[local.address][remote.address] = None
        return {address: tuple(sources) for address, sources in found.items()}
