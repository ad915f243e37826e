"""Selection of the members to probe, use as relays, gossip to, compare tables with, and watch.

`SiteRings` selects in randomised round-robin order (SWIM, DSN 2002, section 4.3), with fixed shares for the
local site and for other sites. Most traffic stays within a site, where it is fast and cheap. The rest detects
the loss of a whole site, and carries gossip between sites in few hops. On average all members are probed
equally often: mostly from their own site or, if they are alone there, from all sites.

A randomised round robin gives no useful bound on how long a dead member goes unprobed. Each member therefore
also watches its neighbours in a fixed ring (`Circle`), which is the same on all members and closes when one
fails. The ring is ordered by site, so most neighbours are close. Within a site it is ordered by a hash of the
name, which separates members with similar names, such as those of one rack.

The `WatchList` holds these neighbours and the gateways for which we are a standby. A watched member is probed
when it has been silent for its interval. Any packet resets the interval, so two members that watch each other
need only one exchange.
"""

from bisect import bisect, insort
from collections.abc import Callable, Collection, Iterator, Sequence
from hashlib import blake2b
from typing import Protocol

import msgspec

from gossipsa.core.swim.settings import SwimSettings
from gossipsa.identifiers import GatewayName


class RandomSource(Protocol):
    """A source of non-cryptographic randomness, such as `random.Random`."""

    def random(self) -> float:
        """A number from 0 up to, but not including, 1."""
        ...

    def randrange(self, stop: int, /) -> int:
        """An integer from 0 up to, but not including, `stop`."""
        ...


class ShuffledRing:
    """A round robin over names that is reshuffled for each pass.

    Adding and removing a name take constant time.
    """

    def __init__(self, random: RandomSource) -> None:
        self._random = random
        self._names: list[GatewayName] = []
        self._places: dict[GatewayName, int] = {}
        self._next = 0

    def __len__(self) -> int:
        return len(self._names)

    def __iter__(self) -> Iterator[GatewayName]:
        return iter(self._names)

    def __contains__(self, name: GatewayName) -> bool:
        return name in self._places

    def add(self, name: GatewayName) -> None:
        """Insert a name at a random position. If this pass is beyond it, the name waits for the next."""
        if name in self._places:
            return
        place = self._random.randrange(len(self._names) + 1)
        self._names.append(name)
        self._places[name] = len(self._names) - 1
        if place < self._next:
            place = self._next
            self._next += 1
        self._swap(place, len(self._names) - 1)

    def discard(self, name: GatewayName) -> None:
        place = self._places.get(name)
        if place is None:
            return
        if place < self._next:
            self._next -= 1
            self._swap(place, self._next)
            place = self._next
        self._swap(place, len(self._names) - 1)
        del self._places[self._names.pop()]

    def take(self, count: int, wanted: Callable[[GatewayName], bool]) -> list[GatewayName]:
        """Return the next `count` distinct names that satisfy `wanted`, or fewer if there are not enough."""
        taken: list[GatewayName] = []
        # Allow two passes, because the current one may end and be reshuffled midway.
        for _ in range(2 * len(self._names)):
            if len(taken) == count:
                break
            if self._next >= len(self._names):
                self._shuffle()
            name = self._names[self._next]
            self._next += 1
            if name not in taken and wanted(name):
                taken.append(name)
        return taken

    def _shuffle(self) -> None:
        for place in range(len(self._names) - 1, 0, -1):
            self._swap(place, self._random.randrange(place + 1))
        self._next = 0

    def _swap(self, place: int, other: int) -> None:
        here, there = self._names[place], self._names[other]
        self._names[place], self._names[other] = there, here
        self._places[there], self._places[here] = place, other


FAR_EVERY = 4
"""One in this many round-robin probes goes to another site."""

Wanted = Callable[[GatewayName], bool]


class SiteRings:
    """Independent round robins of the live members, by site."""

    def __init__(self, own_site: str, random: RandomSource) -> None:
        self._own_site = own_site
        self._random = random
        self._site_of: dict[GatewayName, str] = {}
        self._sites: dict[str, ShuffledRing] = {}
        """The members of each site, for choosing relays."""
        self._near = ShuffledRing(random)
        self._far = ShuffledRing(random)
        self._probed_near = ShuffledRing(random)
        self._probed_far = ShuffledRing(random)
        """Members of other sites that have more than one member."""
        self._probed_lone = ShuffledRing(random)
        """Members that are alone at another site, and so are probed only from outside it."""
        self._probes = 0
        self._lone_share = 0.0
        self._compared = 0

    def add(self, name: GatewayName, site: str) -> None:
        """Add a live member, or move it to another site."""
        if self._site_of.get(name) == site:
            return
        self.discard(name)
        self._site_of[name] = site
        members = self._sites.setdefault(site, ShuffledRing(self._random))
        members.add(name)
        if site == self._own_site:
            self._near.add(name)
            self._probed_near.add(name)
            return
        self._far.add(name)
        if len(members) == 1:
            self._probed_lone.add(name)
            return
        self._probed_far.add(name)
        if len(members) == 2:
            for neighbour in members:
                self._probed_lone.discard(neighbour)
                self._probed_far.add(neighbour)

    def discard(self, name: GatewayName) -> None:
        site = self._site_of.pop(name, None)
        if site is None:
            return
        members = self._sites[site]
        members.discard(name)
        for ring in (self._near, self._far, self._probed_near, self._probed_far, self._probed_lone):
            ring.discard(name)
        if not members:
            del self._sites[site]
        elif len(members) == 1 and site != self._own_site:
            for neighbour in members:
                self._probed_far.discard(neighbour)
                self._probed_lone.add(neighbour)

    def probed(self, wanted: Wanted) -> list[GatewayName]:
        """Return the next member to probe as a list of one, or an empty list if none qualifies."""
        self._probes += 1
        far = self._probes % FAR_EVERY == 0 or not self._probed_near
        rings = [self._far_ring(), self._probed_far, self._probed_lone] if far else []
        # If the preferred ring has no candidate, fall back to the others.
        for ring in (*rings, self._probed_near, self._probed_far, self._probed_lone):
            taken = ring.take(1, wanted)
            if taken:
                return taken
        return []

    def company(self, name: GatewayName) -> float:
        """Return the probability with which each member should probe the site of a failed member.

        For our own site, this yields one probe in total. For another site, which may be down entirely, it
        yields one probe per live member of that site.
        """
        site = self._site_of.get(name, self._own_site)
        if site == self._own_site:
            return 1 / max(1, len(self._near))
        return len(self._sites[site]) / len(self._site_of)

    def neighbour(self, name: GatewayName, wanted: Wanted) -> list[GatewayName]:
        """Return another live member of this member's site, as a list of at most one."""
        return self._site_ring(name).take(1, lambda other: other != name and wanted(other))

    def relays(self, target: GatewayName, count: int, wanted: Wanted) -> list[GatewayName]:
        """Choose relays for an indirect probe, alternating between the target's site, ours and others."""
        return _in_turn((self._site_ring(target), self._near, self._far), count, wanted)

    def told(self, count: int, wanted: Wanted) -> list[GatewayName]:
        """Choose gossip targets. The first is at another site, so gossip leaves the site for any `count`."""
        return _in_turn((self._far, self._near, self._near), count, wanted)

    def compared(self, wanted: Wanted) -> list[GatewayName]:
        """Choose one member for anti-entropy, alternating between our site and other sites."""
        self._compared += 1
        rings = (self._near, self._far) if self._compared % 2 else (self._far, self._near)
        return _in_turn(rings, 1, wanted)

    def _site_ring(self, name: GatewayName) -> ShuffledRing:
        return self._sites.get(self._site_of.get(name, self._own_site), self._near)

    def _far_ring(self) -> ShuffledRing:
        """Choose the ring for a remote probe, so that lone members are probed FAR_EVERY times as often."""
        lone = len(self._probed_lone) * FAR_EVERY
        self._lone_share += lone / max(1, lone + len(self._probed_far))
        if self._lone_share < 1.0:
            return self._probed_far
        self._lone_share -= 1.0
        return self._probed_lone


def _in_turn(rings: Sequence[ShuffledRing], count: int, wanted: Wanted) -> list[GatewayName]:
    """Take one name from each ring in turn, until there are `count` or the rings are exhausted."""
    taken: list[GatewayName] = []

    def fresh(name: GatewayName) -> bool:
        return name not in taken and wanted(name)

    left = list(rings)
    while left and len(taken) < count:
        for ring in tuple(left):
            found = ring.take(1, fresh)
            if not found:
                left.remove(ring)
            elif len(taken) < count:
                taken += found
    return taken


_Place = tuple[str, bytes, GatewayName]


class Circle:
    """The fixed ring of live members, which determines our neighbours.

    Attributes:
        changed: set when a member is added, removed or moved. The caller resets it.
    """

    def __init__(self, own: GatewayName, own_site: str) -> None:
        self._own = _place(own, own_site)
        self._places: dict[GatewayName, _Place] = {}
        self._order: list[_Place] = []
        self.changed = False

    def add(self, name: GatewayName, site: str) -> None:
        """Add a live member, or move it to another site."""
        known = self._places.get(name)
        if known is not None:
            if known[0] == site:
                return
            self.discard(name)
        place = self._places[name] = _place(name, site)
        insort(self._order, place)
        self.changed = True

    def discard(self, name: GatewayName) -> None:
        place = self._places.pop(name, None)
        if place is not None:
            del self._order[bisect(self._order, place) - 1]
            self.changed = True

    def around(self, count: int) -> list[GatewayName]:
        """Return up to `count` neighbours, nearest first, alternating between successors and predecessors."""
        start = bisect(self._order, self._own)
        count = min(count, len(self._order))
        steps = (step // 2 if step % 2 == 0 else -(step // 2) - 1 for step in range(count))
        return [self._order[(start + step) % len(self._order)][2] for step in steps]


def _place(name: GatewayName, site: str) -> _Place:
    return site, blake2b(name.encode(), digest_size=8).digest(), name


class Beat(msgspec.Struct, kw_only=True):
    last_ns: int
    base_ns: int = 0
    interval_ns: int = 0
    """`base_ns` with jitter applied."""
    is_close: bool = False

    def due_ns(self, *, heard_ns: int, multiplier: int = 1) -> int:
        """Return when to probe the member, given that it was last heard at `heard_ns`.

        Args:
            multiplier: the local health multiplier, which stretches the interval of ring neighbours.
                If all hosts are short of CPU, probes cause suspicions, which cause more probes.
        """
        last_ns = self.last_ns if self.last_ns > heard_ns else heard_ns
        return last_ns + (self.interval_ns if self.is_close else self.interval_ns * multiplier)


class WatchList:
    """The watched members and their probe schedules.

    Attributes:
        beats: the schedule of each watched member.
        close: the members that are watched at the short watch interval.
    """

    def __init__(self, settings: SwimSettings, random: RandomSource) -> None:
        self._settings = settings
        self._random = random
        self.beats: dict[GatewayName, Beat] = {}
        self._neighbours: tuple[GatewayName, ...] = ()
        self.close: tuple[GatewayName, ...] = ()

    def __contains__(self, name: GatewayName) -> bool:
        return name in self.beats

    def replace(self, names: Collection[GatewayName], *, now_ns: int) -> None:
        """Set the members to watch at the short interval, up to `watched_max`."""
        self.close = tuple(dict.fromkeys(names))[: self._settings.watched_max]
        self._watch(now_ns)

    def surround(self, neighbours: Collection[GatewayName], *, now_ns: int) -> None:
        """Set the ring neighbours, which are watched at the probe interval."""
        self._neighbours = tuple(neighbours)
        self._watch(now_ns)

    def _watch(self, now_ns: int) -> None:
        known, self.beats = self.beats, {}
        for names, interval_ns in (
            (self.close, self._settings.watch_interval_among(len(self.close))),
            (self._neighbours, self._settings.probe_interval_ns),
        ):
            for name in names:
                if name in self.beats:
                    continue
                beat = known.get(name) or Beat(last_ns=now_ns)
                if beat.base_ns != interval_ns:
                    beat.base_ns, beat.interval_ns = interval_ns, self._jittered(interval_ns)
                beat.is_close = names is self.close
                self.beats[name] = beat

    def beaten(self, name: GatewayName, *, now_ns: int) -> None:
        """Restart a member's interval, because we started a probe or a relay reached it."""
        beat = self.beats.get(name)
        if beat is not None:
            beat.last_ns = now_ns
            beat.interval_ns = self._jittered(beat.base_ns)

    def _jittered(self, interval_ns: int) -> int:
        # Jitter of 10% lets one of two members that watch each other probe first, and stay first.
        return int(interval_ns * (0.9 + 0.2 * self._random.random()))
