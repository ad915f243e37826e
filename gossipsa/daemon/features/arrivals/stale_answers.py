"""Keeps charon's `farp` plugin from answering for clients that have left.

`farp` forgets an address only when charon itself ends the CHILD_SA, which a move must avoid. So its replies
are filtered until the address is served here again, or charon restarts. The kernel keeps the list while
gossipsa restarts.
"""

import math
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from ipaddress import IPv4Address

import trio

from gossipsa.backends.kernel.arp_filter import LEASE_S, ArpFilter
from gossipsa.daemon.features.arrivals.charon_queries import CharonQueries
from gossipsa.daemon.features.arrivals.links import connected_networks
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import IpAddress, IpNetwork

_ADDRESSES_MAX = 65_536
_PAUSE_S = 0.05
"""Lets changes gather."""
_LISTING_PAUSE_S = 0.5
_LISTING_SHARE = 0.02
"""The largest share of time to spend on listing charon's SAs."""


class StaleAnswers:
    """The addresses of departed clients, as far as they are part of a connected IPv4 network."""

    def __init__(self, charon: CharonQueries, *, fail: Callable[[str], None]) -> None:
        self._charon = charon
        self._fail = fail
        self._departed: set[bytes] = set()
        self._in_charon: set[bytes] = set()
        """Those that charon has given to a peer of which gossipsa has no record, such as one with IKEv1."""
        self._is_asked = False
        self._changes: dict[IpNetwork, bool] = {}
        """The networks to examine. True if a client has left one."""
        self._changed = trio.Event()
        self._inherits = True

    def __bool__(self) -> bool:
        return bool(self._departed)

    def left(self, networks: Iterable[IpNetwork]) -> None:
        self._changes.update((each, True) for each in networks if each.version == 4)
        self._changed.set()

    def arrived(self, networks: Iterable[IpNetwork]) -> None:
        for each in networks if self._departed else ():
            self._changes.setdefault(each, False)
            self._changed.set()

    def asked_for(self, address: IpAddress) -> bool:
        """Note a neighbour's request. Returns True if `farp`'s reply may be dropped."""
        is_departed = address.packed in self._departed
        self._is_asked |= is_departed
        return is_departed

    def forget(self) -> None:
        """Note that charon has restarted."""
        self._departed, self._changes, self._inherits = set(), {}, False
        self._changed.set()

    async def run(self, is_served: Callable[[IpAddress], bool]) -> None:
        """Keep the filter current until cancelled, and then suspend it."""
        kernel, problem = ArpFilter(), ""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch_charon)
                while True:
                    self._changed = trio.Event()
                    try:
                        await self._update(kernel, is_served)
                    except (KernelError, OSError) as error:
                        if self._departed and str(error) != problem:
                            problem = str(error)
                            self._fail(f"farp still answers for clients that have left: {problem}")
                    await trio.sleep(_PAUSE_S)
                    with trio.move_on_after(LEASE_S / 3 if self._departed or self._changes else math.inf):
                        await self._changed.wait()
        finally:
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(kernel.suspend)

    async def _update(self, kernel: ArpFilter, is_served: Callable[[IpAddress], bool]) -> None:
        if self._inherits:
            with suppress(KernelError):
                found = await trio.to_thread.run_sync(kernel.read)
                self._departed.update(each for each in found if not is_served(IPv4Address(each)))
            self._inherits = False
        links = [each for each in await connected_networks() if each[0].version == 4]
        changes, self._changes = self._changes, {}
        for network, has_left in changes.items():
            for link in (link for link, _ in links if network[0] in link or link[0] in network):
                shared = network if network.prefixlen >= link.prefixlen else link
                for at in range(min(shared.num_addresses, _ADDRESSES_MAX)):
                    if is_served(address := shared[at]):
                        self._departed.discard(address.packed)
                    elif has_left and len(self._departed) < _ADDRESSES_MAX:
                        self._departed.add(address.packed)
                    await trio.lowlevel.cancel_shielded_checkpoint()
        used = {index for link, index in links if self._between(link[0], link[-1])}
        interfaces = [(index, socket.if_indextoname(index)) for index in sorted(used)]
        await trio.to_thread.run_sync(kernel.write, frozenset(self._departed - self._in_charon), interfaces)

    async def _watch_charon(self) -> None:
        """After a neighbour has asked for a filtered address, check that charon has no tunnel to it."""
        while True:
            began_s = trio.current_time()
            if self._is_asked or self._in_charon:
                self._is_asked = False
                with suppress(IkeDaemonError):
                    ranges = await self._charon.remote_ranges()
                    self._in_charon = {at for each in ranges for at in self._between(each.first, each.last)}
                    self._changed.set()
            await trio.sleep(max(_LISTING_PAUSE_S, (trio.current_time() - began_s) / _LISTING_SHARE))

    def _between(self, first: IpAddress, last: IpAddress) -> set[bytes]:
        low, high = first.packed, last.packed
        if low == high:
            return self._departed & {low}
        return {each for each in self._departed if low <= each <= high}
