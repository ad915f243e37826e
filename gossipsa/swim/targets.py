"""To whom a member turns: whom it probes, asks to relay, tells the news, compares itself with, and looks
after.

Probes, relays and news go round robin in random order (SWIM, DSN 2002, section 4.3), near and far in fixed
shares: `SiteRings`. Members of one site are near each other: asking them is fast and cheap, so they do most
of it among themselves. A share goes to other sites, so that a site that is cut off or dark is noticed, and so
that news crosses sites within few hops. However many sites and members there are, everybody is probed as
often on average: a member with neighbours by them for the most part, a member alone at its site by all.

A round robin in random order leaves a dead member unprobed for a time that has an expectation, but no bound
that is of use. So everybody also looks after those next to it in a fixed `Circle`, the same at all of them,
as they look after it: a member that fails leaves no gap. The order is by site first, so that nearly all look
after members near them; within a site it is by a hash of the names, so that racks and numbers lie apart.

Those, and the gateways whose clients' state we hold, are on the `WatchList`: a silence of their interval
starts a probe. Any packet counts as a sign of life, so that two that watch each other need one exchange only.
"""

from __future__ import annotations

from bisect import bisect, insort
from collections.abc import Callable, Collection, Iterator, Sequence
from hashlib import blake2b
from typing import Protocol

import msgspec

from gossipsa.identifiers import GatewayName
from gossipsa.swim.settings import SwimSettings


class RandomSource(Protocol):
    """Randomness for choices, not for secrets. `random.Random` is one."""

    def random(self) -> float:
        """A number from 0 up to, but not including, 1."""
        ...

    def randrange(self, stop: int, /) -> int:
        """An integer from 0 up to, but not including, `stop`."""
        ...


class ShuffledRing:
    """Names in random order; each pass visits all of them once, and each pass has a new order.

    Adding and removing a name costs the same however many there are.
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
        """Put a name at a random place, which may lie behind: it then waits for the next pass."""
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
        """The next `count` different names that are wanted; fewer if there are no more."""
        taken: list[GatewayName] = []
        # Two passes: the first may end, and be shuffled, in the middle.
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
"""Of so many probes one leaves the site."""

Wanted = Callable[[GatewayName], bool]


class SiteRings:
    """Independent round robins of the live members, by site."""

    def __init__(self, own_site: str, random: RandomSource) -> None:
        self._own_site = own_site
        self._random = random
        self._site_of: dict[GatewayName, str] = {}
        self._sites: dict[str, ShuffledRing] = {}
        """Members of every site, for relays."""
        self._near = ShuffledRing(random)
        self._far = ShuffledRing(random)
        self._probed_near = ShuffledRing(random)
        self._probed_far = ShuffledRing(random)
        """Members of other sites that have neighbours."""
        self._probed_lone = ShuffledRing(random)
        """Members alone at another site: nobody else probes them."""
        self._probes = 0
        self._lone_share = 0.0
        self._compared = 0

    def add(self, name: GatewayName, site: str) -> None:
        """A member is live, or at another site than before."""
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
        """Whom to probe next: one name, or none if nobody is wanted."""
        self._probes += 1
        far = self._probes % FAR_EVERY == 0 or not self._probed_near
        rings = [self._far_ring(), self._probed_far, self._probed_lone] if far else []
        # A member whose site has nobody to be probed probes elsewhere, and the other way round.
        for ring in (*rings, self._probed_near, self._probed_far, self._probed_lone):
            taken = ring.take(1, wanted)
            if taken:
                return taken
        return []

    def company(self, name: GatewayName) -> float:
        """How likely each member is to look at a neighbour of a failed one, if one is to do so in all.

        At another site, which may be dark, one is to do so for each of its live members.
        """
        site = self._site_of.get(name, self._own_site)
        if site == self._own_site:
            return 1 / max(1, len(self._near))
        return len(self._sites[site]) / len(self._site_of)

    def neighbour(self, name: GatewayName, wanted: Wanted) -> list[GatewayName]:
        """One live member of the site of this one."""
        return self._site_ring(name).take(1, lambda other: other != name and wanted(other))

    def relays(self, target: GatewayName, count: int, wanted: Wanted) -> list[GatewayName]:
        """Members to ask for an indirect probe: of the target's site, of ours, of others, in turn."""
        return _in_turn((self._site_ring(target), self._near, self._far), count, wanted)

    def told(self, count: int, wanted: Wanted) -> list[GatewayName]:
        """Members to tell the news: one of another site first, so that it gets there whatever the count."""
        return _in_turn((self._far, self._near, self._near), count, wanted)

    def compared(self, wanted: Wanted) -> list[GatewayName]:
        """Whom to compare all knowledge with next: one name, of our own site and of others in turn."""
        self._compared += 1
        rings = (self._near, self._far) if self._compared % 2 else (self._far, self._near)
        return _in_turn(rings, 1, wanted)

    def _site_ring(self, name: GatewayName) -> ShuffledRing:
        return self._sites.get(self._site_of.get(name, self._own_site), self._near)

    def _far_ring(self) -> ShuffledRing:
        """Lone members in every pass, those with neighbours once in FAR_EVERY passes."""
        lone = len(self._probed_lone) * FAR_EVERY
        self._lone_share += lone / max(1, lone + len(self._probed_far))
        if self._lone_share < 1.0:
            return self._probed_far
        self._lone_share -= 1.0
        return self._probed_lone


def _in_turn(rings: Sequence[ShuffledRing], count: int, wanted: Wanted) -> list[GatewayName]:
    """One name of each ring after the other, until there are enough or the rings have no more."""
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
    """Where we are among the live members.

    Attributes:
        changed: whether anybody came, went or moved since it was last set to False.
    """

    def __init__(self, own: GatewayName, own_site: str) -> None:
        self._own = _place(own, own_site)
        self._places: dict[GatewayName, _Place] = {}
        self._order: list[_Place] = []
        self.changed = False

    def add(self, name: GatewayName, site: str) -> None:
        """A member is live, or at another site than before."""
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
        """The next ones after and before us in turn, the nearest first; fewer if there are no more."""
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
    """With jitter."""
    is_close: bool = False

    def due_ns(self, *, heard_ns: int, multiplier: int = 1) -> int:
        """When to probe the member, if it was heard last at `heard_ns`.

        Args:
            multiplier: local health; stretches the interval of neighbours. Where all hosts have too little
                CPU, more probes make more suspicions, and these more probes.
        """
        last_ns = self.last_ns if self.last_ns > heard_ns else heard_ns
        return last_ns + (self.interval_ns if self.is_close else self.interval_ns * multiplier)


class WatchList:
    """The gateways watched, and when each is due.

    Attributes:
        beats: of all that are watched.
        close: those that are watched at the short interval.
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
        """Watch these closely, at most `watched_max` of them, and no others."""
        self.close = tuple(dict.fromkeys(names))[: self._settings.watched_max]
        self._watch(now_ns)

    def surround(self, neighbours: Collection[GatewayName], *, now_ns: int) -> None:
        """Watch these, too, at the interval of neighbours."""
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
        """It was probed, or somebody else's probe of it succeeded."""
        beat = self.beats.get(name)
        if beat is not None:
            beat.last_ns = now_ns
            beat.interval_ns = self._jittered(beat.base_ns)

    def _jittered(self, interval_ns: int) -> int:
        # Jitter of a tenth either way lets one of two that watch each other be first, and stay first.
        return int(interval_ns * (0.9 + 0.2 * self._random.random()))
