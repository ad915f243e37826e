"""Tests whether a client's replies to a service address arrive at this gateway.

Just after an address has moved, the network may still route it to the former holder. That gateway's IKE
daemon would receive the response to our request, and delete the IKE_SA because it never sent the request. So
no authenticated request is sent until the path is open. The path is probed with an IKE_SA_INIT that the
client can only reject, sent from the address and port that the client uses. The rejection, or any other
packet from the client, opens the path, but only briefly, because routing may change again.

Some clients do not answer the probe, so the host also reports ESP and keepalives from the clients that we are
waiting for. A client that sends nothing to the address, as after a redirect, is still sent the request if all
gateways that could hold the address are reachable.
"""

from collections.abc import Callable

from gossipsa.core.addresses.moving_clients import Moves
from gossipsa.identifiers import IKE_SPI_BYTES, Endpoint, IpAddress
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.liveness import (
    KEY_EXCHANGE_BYTES,
    NONCE_BYTES_MIN,
    encode_liveness_probe,
    is_probe_response,
)
from gossipsa.ipsec.security_association import IkeSpis

_MS = 1_000_000
OPEN_NS = 1_000 * _MS
"""How long a path stays open after a packet from the client."""
_UNANSWERED_NS = 1_000 * _MS
"""How long to probe before trusting membership instead. A lost standby is noticed within this time."""
_PROBE_INTERVAL_NS = 20 * _MS
"""Minimum interval between probes of one path. One probe serves all clients that share an endpoint."""
_BACKLOG_NS = 200 * _MS
"""The time to read the packets that arrived during a stall."""
_PATHS_MAX = 65_536
_SOUGHT_MAX = 500
"""How many silent clients are looked for at other addresses."""
_LISTEN_UPDATE_INTERVAL_NS = 100 * _MS
"""Minimum interval between `ListenForClients` updates. Most clients answer the probe sooner."""
_LISTEN_NS = 60_000 * _MS
"""How long to listen after the last probe. A client that is silent for this long is gone."""

type ClientPath = tuple[Endpoint, Endpoint]
"""A path: our endpoint and the client's."""


class _Test:
    __slots__ = ("awaited_ns", "first_ns", "request", "sent_ns", "spi", "waiting")

    def __init__(self, entropy: Callable[[int], bytes]) -> None:
        self.spi = entropy(IKE_SPI_BYTES)
        self.request = encode_liveness_probe(
            spi_i=self.spi, key_exchange=entropy(KEY_EXCHANGE_BYTES), nonce=entropy(NONCE_BYTES_MIN)
        )
        self.first_ns: int | None = None
        """When the probe was first sent since the address arrived here."""
        self.sent_ns: int | None = None
        self.awaited_ns: int | None = None
        """When listening for the client's packets was last started or extended; None if not listening."""
        self.waiting: dict[IkeSpis, None] = {}
        """The IKE_SAs to redirect once the path is open."""


class PathProbes:
    """Probes the paths between the service addresses on this host and their clients.

    Args:
        is_here: True for an address that the host has.
        is_nowhere_else: True if all gateways that could hold an address are reachable.
        entropy: returns that many unpredictable bytes.
    """

    def __init__(
        self,
        *,
        is_here: Callable[[IpAddress], bool],
        is_nowhere_else: Callable[[IpAddress], bool],
        moves: Moves,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._is_here = is_here
        self._is_nowhere_else = is_nowhere_else
        self._entropy = entropy
        self._moves = moves
        self._sought: dict[IpAddress, list[int]] = {}
        self._tests: dict[ClientPath, _Test] = {}
        self._opened_ns: dict[ClientPath, int] = {}
        self._last_opened_ns: dict[IpAddress, int] = {}
        """By service address, when a path from it last opened."""
        self._callable: dict[IkeSpis, None] = {}
        self._listen_changed: dict[IpAddress, None] = {}
        """Addresses whose set of awaited clients has changed since the driver was last told."""
        self._listen_updated_ns = -_LISTEN_UPDATE_INTERVAL_NS
        self._now_ns = self._stale_until_ns = 0

    def advance(self, now_ns: int) -> None:
        """Set the current time."""
        self._now_ns = now_ns

    def stalled(self) -> None:
        """Distrust the packets from before and during a stall. The address may have moved."""
        self._stale_until_ns = self._now_ns + _BACKLOG_NS
        self._opened_ns.clear()
        for test in self._tests.values():
            test.first_ns = None

    def is_open(self, local: Endpoint, remote: Endpoint) -> bool:
        """True if the client recently sent on this path, or its response cannot reach another gateway."""
        if not self._is_here(local.address):
            return False
        opened_ns, test = self._opened_ns.get((local, remote)), self._tests.get((local, remote))
        if opened_ns is not None and self._now_ns - opened_ns < OPEN_NS:
            return True
        if test is None or test.first_ns is None or self._now_ns - test.first_ns < _UNANSWERED_NS:
            return False
        return self._is_nowhere_else(local.address)

    def is_current(self, address: IpAddress) -> bool:
        """True if a packet that is read now shows that its sender's path to the address leads here."""
        return self._now_ns >= self._stale_until_ns and self._is_here(address)

    def was_open(self, address: IpAddress, *, within_ns: int) -> bool:
        """True if a path from the address was open that recently, so that a redirect may be in flight."""
        opened_ns = self._last_opened_ns.get(address)
        return opened_ns is not None and self._now_ns - opened_ns < OPEN_NS + within_ns

    def test(self, local: Endpoint, remote: Endpoint, spis: IkeSpis) -> tuple[bytes, ...]:
        """Return the probe to send now, if any, and register the IKE_SA as waiting for the path."""
        path = (local, remote)
        test = self._tests.get(path)
        if test is None:
            if len(self._tests) >= _PATHS_MAX:
                del self._tests[next(iter(self._tests))]
            test = self._tests[path] = _Test(self._entropy)
        test.waiting[spis] = None
        is_tried = test.sent_ns is not None and self._now_ns - test.sent_ns < _PROBE_INTERVAL_NS
        if is_tried or not self._is_here(local.address):
            return ()
        test.sent_ns = self._now_ns
        if test.first_ns is None:
            test.first_ns = self._now_ns
        self._await(local.address, test)
        return (test.request,)

    def _await(self, address: IpAddress, test: _Test) -> None:
        if test.awaited_ns is None:
            self._listen_changed[address] = None
        test.awaited_ns = self._now_ns

    def hear(self, header: Header, data: bytes, *, source: Endpoint, destination: Endpoint) -> None:
        """Open or refresh a path when an IKE message arrives on it."""
        if self._now_ns < self._stale_until_ns:
            return
        path = (destination, source)
        test = self._tests.get(path)
        if test is None:
            if path in self._opened_ns:
                self._opened_ns[path] = self._last_opened_ns[destination.address] = self._now_ns
            return
        # A response counts only if it answers our probe. Any request from the client counts.
        if header.is_response and not is_probe_response(data, spi_i=test.spi):
            return
        self._open(path, test)

    def hear_packet(self, *, source: Endpoint, destination: Endpoint) -> None:
        """Open a path that is being probed, because a packet from the client arrived on it."""
        path = (destination, source)
        test = self._tests.get(path)
        if test is not None and self._now_ns >= self._stale_until_ns:
            self._open(path, test)

    def _open(self, path: ClientPath, test: _Test) -> None:
        del self._tests[path]
        if test.awaited_ns is not None:
            self._listen_changed[path[0].address] = None
        self._opened_ns.pop(path, None)
        self._opened_ns[path] = self._last_opened_ns[path[0].address] = self._now_ns
        if len(self._opened_ns) > _PATHS_MAX:
            del self._opened_ns[next(iter(self._opened_ns))]
        self._callable.update(test.waiting)

    def address_came(self, address: IpAddress) -> None:
        """Restart probing, because the host has just got the address or become its only holder.

        Listening starts too, for clients that used up their probes while the address was elsewhere.
        """
        for (local, _), test in self._tests.items():
            if local.address == address:
                test.first_ns = test.sent_ns = None
                self._await(address, test)
                self._callable.update(test.waiting)

    def address_left(self, address: IpAddress) -> None:
        """Forget all paths of an address that the host no longer has."""
        self._tests = {path: test for path, test in self._tests.items() if path[0].address != address}
        self._listen_changed[address] = None
        self._last_opened_ns.pop(address, None)
        self._opened_ns = {
            path: at_ns for path, at_ns in self._opened_ns.items() if path[0].address != address
        }

    def take_callable(self) -> tuple[IkeSpis, ...]:
        """The IKE_SAs whose redirects should be sent or probed again now, since the last call."""
        if not self._callable:
            return ()
        found, self._callable = tuple(self._callable), {}
        return found

    def review(self) -> None:
        """Stop listening for clients that were given up, and widen it for silent ones. Call once a second."""
        silent: list[tuple[IpAddress, IkeSpis]] = []
        for (local, _), test in self._tests.items():
            if test.awaited_ns is not None and self._now_ns - test.awaited_ns >= _LISTEN_NS:
                test.first_ns = test.awaited_ns = None
                self._listen_changed[local.address] = None
            is_silent = test.first_ns is not None and self._now_ns - test.first_ns >= _UNANSWERED_NS
            if is_silent and len(silent) < _SOUGHT_MAX:
                silent += ((local.address, each) for each in test.waiting)
        before, self._sought = self._sought, {}
        for address, spis in silent[:_SOUGHT_MAX]:
            self._sought.setdefault(address, []).extend(self._moves.sought_spis(spis))
        for address in before | self._sought:
            if before.get(address, []) != self._sought.get(address, []):
                self._listen_changed[address] = None

    def sought_at(self, address: IpAddress) -> tuple[int, ...]:
        """The inbound SPIs of the clients that are silent at their known addresses."""
        return tuple(self._sought.get(address, ()))

    def next_deadline_ns(self) -> int | None:
        return self._listen_updated_ns + _LISTEN_UPDATE_INTERVAL_NS if self._listen_changed else None

    def take_awaited(self) -> dict[IpAddress, tuple[IpAddress, ...]]:
        """The client addresses to listen for, for each service address whose set has changed."""
        if not self._listen_changed or self._now_ns < self._listen_updated_ns + _LISTEN_UPDATE_INTERVAL_NS:
            return {}
        self._listen_updated_ns = self._now_ns
        found: dict[IpAddress, dict[IpAddress, None]] = {address: {} for address in self._listen_changed}
        self._listen_changed = {}
        for (local, remote), test in self._tests.items():
            if test.awaited_ns is not None and local.address in found:
                found[local.address][remote.address] = None
        return {address: tuple(sources) for address, sources in found.items()}
