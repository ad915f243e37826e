"""Chooses the replicas of each of an owner's shards, and the order in which they take over.

The candidates are the nearest few gateways outside the owner's zone. Each shard goes to k of them by weighted
rendezvous hashing, in different zones where possible. The weight is capacity, damped by distance. A dead
gateway's load thus spreads over its neighbours, and the nearest of the k takes over. When a gateway joins,
only the shards that it wins move, plus those of any candidate that it displaces.
"""

from collections.abc import Collection, Iterator
from itertools import islice
from math import exp
from operator import attrgetter

import msgspec

from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.model.shards import NOWHERE, SHARD_COUNT, ShardMap
from gossipsa.core.replication.distance import Distances
from gossipsa.core.replication.rendezvous import Draws
from gossipsa.identifiers import GatewayInstance, GatewayName

_RECORDS_SLACK = 64
"""Records above a gateway's fair share that never count as overload."""
_EXPONENT_MAX = 500.0
"""Keeps the weights of very far gateways above 0."""


class Candidate(msgspec.Struct, frozen=True, kw_only=True):
    """A live gateway that may become a replica."""

    instance: GatewayInstance
    round_trip_ns: int
    site: str
    zone: str
    capacity: int
    """Relative weight. A gateway with capacity 0 gets no copies."""
    records: int = 0
    """The number of records that the gateway reports, counting its own clients and copies."""
    draining: bool = False
    """A draining gateway gets copies only if all other candidates are draining too."""
    suspected: bool = False
    """A suspected gateway keeps its shards but gets no new ones."""


class _RatedCandidate(msgspec.Struct, frozen=True, kw_only=True):
    """A candidate reduced to the inputs of placement. Equal inputs give the same placement."""

    instance: GatewayInstance
    site: str
    zone: str
    distance_ns: int
    capacity: int
    suspected: bool
    """If True, the gateway only keeps its current shards."""
    overloaded: bool
    """If True, the gateway gets a new shard only when no other candidate is suitable."""

    @property
    def name(self) -> GatewayName:
        return self.instance.gateway


class Placement:
    """Computes and caches the placement of all shards of one owner."""

    def __init__(self, *, owner: GatewayName, site: str, zone: str, settings: ReplicationSettings) -> None:
        self._site = site
        self._zone = zone
        self._settings = settings
        self._draws = Draws(owner)
        self._distances = Distances(hysteresis_percent=settings.hysteresis_percent)
        self._rated: tuple[_RatedCandidate, ...] = ()
        self._shards: ShardMap = NOWHERE
        self._reserves: ShardMap = NOWHERE

    @property
    def reserves(self) -> ShardMap:
        """For each shard, the unchosen candidates, best first. They stand in if a replica refuses a
        client."""
        return self._reserves

    def choose(self, candidates: Collection[Candidate]) -> ShardMap:
        """Return up to k replicas for each shard, nearest first."""
        suitors = self._weigh(candidates)
        if suitors != self._rated:
            self._rated = suitors
            self._draws.keep(
                {suitor.name for suitor in suitors},
                firsts={candidate.instance.gateway for candidate in candidates},
            )
            chosen = list(self._choose_for_all(suitors))
            self._shards = tuple(replicas for replicas, _ in chosen)
            self._reserves = tuple(others for _, others in chosen)
        return self._shards

    def _weigh(self, candidates: Collection[Candidate]) -> tuple[_RatedCandidate, ...]:
        """Return the nearest suitable candidates, nearest first."""
        able = [candidate for candidate in candidates if candidate.capacity > 0]
        # If all candidates are draining, a copy on one of them is better than none.
        fit = [candidate for candidate in able if not candidate.draining] or able
        full = _overloaded(fit, load_percent_max=self._settings.load_percent_max)
        distances_ns = {
            candidate.instance.gateway: self._distances.distance_ns(
                candidate.instance.gateway, candidate.round_trip_ns
            )
            for candidate in fit
        }
        self._distances.keep(distances_ns)
        # Break ties by a per-owner hash. Ordering by name would make all owners choose the same gateways.
        fit.sort(
            key=lambda candidate: (
                distances_ns[candidate.instance.gateway],
                -self._draws.first(candidate.instance.gateway),
            )
        )
        return tuple(
            _RatedCandidate(
                instance=candidate.instance,
                site=candidate.site,
                zone=candidate.zone,
                distance_ns=distances_ns[candidate.instance.gateway],
                capacity=candidate.capacity,
                suspected=candidate.suspected,
                overloaded=candidate.instance in full,
            )
            for candidate in self._nearest(fit)
        )

    def _nearest(self, candidates: list[Candidate]) -> list[Candidate]:
        """Select the configured number of candidates from other zones, using our zone only if too few exist.

        More are added if the selection spans fewer zones than there are replicas.
        """
        wanted, copies = self._settings.candidates, self._settings.replicas
        found: list[Candidate] = []
        for is_apart in (self._is_in_other_zone, self._is_at_other_site_here, self._is_at_our_site):
            if len(found) >= copies:
                break
            found += islice(filter(is_apart, candidates), wanted - len(found))
        zones = {candidate.zone for candidate in found if candidate.zone}
        for candidate in candidates:
            if not 0 < len(zones) < copies:
                break
            if self._is_in_other_zone(candidate) and candidate.zone and candidate.zone not in zones:
                found.append(candidate)
                zones.add(candidate.zone)
        return found

    def _is_in_other_zone(self, candidate: Candidate) -> bool:
        return not self._zone or candidate.zone != self._zone

    def _is_at_other_site_here(self, candidate: Candidate) -> bool:
        return not self._is_in_other_zone(candidate) and (not self._site or candidate.site != self._site)

    def _is_at_our_site(self, candidate: Candidate) -> bool:
        return not self._is_in_other_zone(candidate) and not self._is_at_other_site_here(candidate)

    def _choose_for_all(
        self, suitors: tuple[_RatedCandidate, ...]
    ) -> Iterator[tuple[tuple[GatewayInstance, ...], tuple[GatewayInstance, ...]]]:
        """Yield each shard's replicas, nearest first, and its reserves, best first."""
        scores_by_suitor = [
            self._draws.scores(suitor.name, weight=self._weight(suitor)) for suitor in suitors
        ]
        # Only the ranking of the scores matters. Many shards share a ranking, so cache the result.
        known: dict[
            tuple[tuple[int, ...], tuple[GatewayInstance, ...]],
            tuple[tuple[GatewayInstance, ...], tuple[GatewayInstance, ...]],
        ] = {}
        current_matters = any(suitor.suspected or suitor.overloaded for suitor in suitors)
        indexes = range(len(suitors))
        for shard, scores in enumerate(
            zip(*scores_by_suitor, strict=True) if suitors else [()] * SHARD_COUNT
        ):
            order = tuple(sorted(indexes, key=scores.__getitem__, reverse=True))
            current = self._shards[shard] if current_matters else ()
            found = known.get((order, current))
            if found is None:
                found = known[order, current] = self._choose_for([suitors[index] for index in order], current)
            yield found

    def _choose_for(
        self, suitors: list[_RatedCandidate], current: tuple[GatewayInstance, ...]
    ) -> tuple[tuple[GatewayInstance, ...], tuple[GatewayInstance, ...]]:
        """Choose one shard's replicas and reserves from candidates sorted by descending score."""
        left = [suitor for suitor in suitors if not suitor.suspected or suitor.instance in current]
        zones, sites = [self._zone], [self._site]
        chosen: list[_RatedCandidate] = []
        while left and len(chosen) < self._settings.replicas:
            merits = [
                (
                    # Zone diversity outranks load, because two copies in one zone can fail together.
                    not each.zone or each.zone not in zones,
                    not each.overloaded or each.instance in current,
                    not each.site or each.site not in sites,
                )
                for each in left
            ]
            best = left.pop(merits.index(max(merits)))
            chosen.append(best)
            zones.append(best.zone)
            sites.append(best.site)
        chosen.sort(key=lambda each: (each.distance_ns, suitors.index(each)))
        left.sort(key=attrgetter("overloaded"))
        return tuple([each.instance for each in chosen]), tuple([each.instance for each in left])

    def _weight(self, suitor: _RatedCandidate) -> float:
        damping = min(suitor.distance_ns / self._settings.distance_scale_ns, _EXPONENT_MAX)
        return suitor.capacity * exp(-damping)


def _overloaded(candidates: list[Candidate], *, load_percent_max: int) -> frozenset[GatewayInstance]:
    """Return the candidates that hold more than `load_percent_max` of their fair share of all records."""
    records = sum(candidate.records for candidate in candidates)
    capacity = sum(candidate.capacity for candidate in candidates)
    return frozenset(
        candidate.instance
        for candidate in candidates
        if (candidate.records - _RECORDS_SLACK) * capacity * 100
        > records * candidate.capacity * load_percent_max
    )
