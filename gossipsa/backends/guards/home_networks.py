"""The client networks of one home gateway: its pools, its sites' networks and its clients' virtual IPs."""

from collections.abc import Collection, Iterable

from gossipsa.backends.guards.cover import SHORTEST_LENGTH, cover, widen
from gossipsa.backends.kernel.prefix import Prefix

NETWORKS_MAX = 512
"""Per home gateway and address family. More are merged into wider prefixes."""
_ASSUMED_POOL_LENGTH = {32: 24, 128: 112}


class HomeNetworks:
    """What this gateway knows about the clients that first connected to one gateway. No IO.

    A network stays after its client disconnects, because other clients may still send to it.

    Attributes:
        published: the networks that the home gateway reported, or None if it has not. For this gateway
            itself, its pools.
        seen: further networks, taken from client records.
        is_guarded: at least one of these clients has moved, so the kernel must guard the networks.
        version: rises with every change.
    """

    def __init__(self) -> None:
        self.published: frozenset[Prefix] | None = None
        self.seen: set[Prefix] = set()
        self.is_guarded = False
        self.version = 0
        self._lengths: set[int] = set()

    def covers(self, network: Prefix) -> bool:
        """True if all addresses of a network are already known."""
        wider = (widen(network, length) for length in self._lengths if length <= network.length)
        return any(each in self.seen or each in (self.published or ()) for each in wider)

    def covered(self, networks: Collection[Prefix]) -> set[Prefix]:
        """Like `covers`, but several times as fast for many networks. Returns the known ones."""
        return {
            each
            for length in self._lengths
            for each in networks
            if length <= each.length
            and ((wider := widen(each, length)) in self.seen or wider in (self.published or ()))
        }

    def publishes(self, network: Prefix) -> bool:
        """True if a network lies within the published ones."""
        wider = (widen(network, length) for length in self._lengths if length <= network.length)
        return any(each in (self.published or ()) for each in wider)

    def add(self, networks: Iterable[Prefix]) -> bool:
        """Add a client's networks. Returns True if any of them was new."""
        before = self.version
        for network in networks:
            if network.length >= SHORTEST_LENGTH[network.width] and not self.covers(network):
                self.seen.add(network)
                self._lengths.add(network.length)
                self.version += 1
        if len(self.seen) > 4 * NETWORKS_MAX:
            self.seen = set(cover(self.seen, at_most=NETWORKS_MAX))
            self._lengths.update(each.length for each in self.seen)
        return self.version != before

    def publish(self, networks: Iterable[Prefix]) -> None:
        """Replace the published networks."""
        published = cover(networks, at_most=NETWORKS_MAX)
        if published == self.published:
            return
        self.published = published
        lengths = {each.length for each in published}
        self.seen = {
            each for each in self.seen if not any(widen(each, length) in published for length in lengths)
        }
        self._lengths = lengths | {each.length for each in self.seen}
        self.version += 1

    def guard(self) -> None:
        """Record that one of the clients has moved."""
        if not self.is_guarded:
            self.is_guarded = True
            self.version += 1

    def networks(self) -> frozenset[Prefix]:
        """Return all networks.

        Until the gateway has published its pools, they are assumed to be the /24 (IPv6: /112) around each
        known address, which also covers most clients whose records went to other replicas.
        """
        if self.published is not None:
            return cover((*self.published, *self.seen), at_most=NETWORKS_MAX)
        assumed = (
            widen(each, _ASSUMED_POOL_LENGTH[each.width]) if each.length == each.width else each
            for each in self.seen
        )
        return cover(assumed, at_most=NETWORKS_MAX)
