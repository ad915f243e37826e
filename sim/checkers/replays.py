"""Inbound ESP: gateways accept no modified packet, and no replay beyond the documented bound."""

import hashlib
from collections import OrderedDict

from sim.checkers.checker import Checker, Patience
from sim.engine.observations import ClientMoved, EspAccepted, FaultInjected, Observation
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.world.cluster import SAMPLE_INTERVAL_NS, Cluster
from sim.world.host import COUNTER_INTERVAL_NS
from sim.world.network import MESH_TRAFFIC

_COUNTED_NS = COUNTER_INTERVAL_NS + 200 * MILLISECOND_NS
"""Sequence numbers are read once per interval, and then travel to the replicas."""
_HEARD_NS = 3 * SECOND_NS
"""A gateway that was cut off learns within this time which gateway has its client."""
_LATE_NS = 1_500 * MILLISECOND_NS
"""Added to both limits above on a lossy path, for retransmissions."""
_ADOPTION_NS = 5 * SECOND_NS
"""A restarted gossipsa adopts its clients and reads their sequence numbers within this time."""
_LOSS_TOLERATED = 0.1
_PACKETS_MAX = 20_000
_UNINTERRUPTED_NS = 3 * SAMPLE_INTERVAL_NS // 2


class Links:
    """For each pair of running gateways, the periods in which they could communicate."""

    def __init__(self) -> None:
        self._stretches: dict[tuple[str, str], list[tuple[int, int]]] = {}

    def stand(self, one: str, other: str, now_ns: int) -> None:
        """Record that the two gateways can communicate now."""
        stretches = self._stretches.setdefault((one, other), [])
        if stretches and now_ns - stretches[-1][1] <= _UNINTERRUPTED_NS:
            stretches[-1] = (stretches[-1][0], now_ns)
        else:
            stretches.append((now_ns, now_ns))

    def told(self, one: str, other: str, *, at_ns: int, until_ns: int | None, late_ns: int = 0) -> bool:
        """Return whether the link was up long enough for `other` to learn what `one` did at `at_ns`.

        Args:
            until_ns: when the client moved to `other`. Later time counts only if the link was up ever since
                `at_ns`, because an owner then sends its final numbers with the switchover. None if `other` is
                a former owner, which only has to learn of the new one.
            late_ns: extra time for a lossy network.
        """
        bound_ns = late_ns + (_HEARD_NS if until_ns is None else _COUNTED_NS)
        for first_ns, end_ns in self._stretches.get((one, other), ()):
            if until_ns is not None and not first_ns <= at_ns <= until_ns <= end_ns:
                end_ns = min(end_ns, until_ns)  # noqa: PLW2901
            if end_ns - max(first_ns, at_ns) >= bound_ns:
                return True
        return False


class NoReplayBeyondBound(Checker):
    """No ESP packet is accepted twice, by one gateway or by two, except in the documented cases.

    A new owner may accept a packet that the former owner received too shortly before its failure to replicate
    that. A former owner may accept a packet that the new owner received, until it learns of the move. Each
    gateway accepts the packet only once.
    """

    observes = (ClientMoved, EspAccepted, FaultInjected)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._accepted: OrderedDict[bytes, dict[str, int]] = OrderedDict()
        """By packet: which gateways accepted it, and when they did so last."""
        self._moves: dict[str, list[tuple[int, str]]] = {}
        self._links = Links()
        self._lossy_ns = 0
        """When the network last lost or delayed packets."""
        self._ready_ns: dict[str, int] = {}
        """By gateway: the time by which it has adopted its clients after a restart."""

    def sample(self) -> None:
        network = self.cluster.network
        if network.weather.unheard or network.weather.lateness:
            self._lossy_ns = self.now_ns
        if network.weather.loss > _LOSS_TOLERATED:
            return
        talking = [
            host.name
            for host in self.cluster.running()
            if host.process is not None
            and not host.process.handling_ns
            and self.now_ns >= self._ready_ns.get(host.name, 0)
        ]
        for one in talking:
            for other in talking:
                if one != other and (
                    not network.cuts or all(network.passes(one, other, traffic) for traffic in MESH_TRAFFIC)
                ):
                    self._links.stand(one, other, self.now_ns)

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientMoved):
            moves = self._moves.setdefault(observation.client, [])
            moves.append((self.now_ns, observation.destination))
        elif isinstance(observation, EspAccepted):
            self._hear(observation)
        elif isinstance(observation, FaultInjected) and observation.fault == "gossipsa-started":
            is_first = observation.node not in self._ready_ns
            self._ready_ns[observation.node] = 0 if is_first else self.now_ns + _ADOPTION_NS

    def _hear(self, observation: EspAccepted) -> None:
        digest = hashlib.blake2b(observation.packet, digest_size=12).digest()
        accepted = self._accepted.setdefault(digest, {})
        while len(self._accepted) > _PACKETS_MAX:
            self._accepted.popitem(last=False)
        for gateway, at_ns in accepted.items():
            if at_ns != self.now_ns and not self._is_excused(observation, gateway, at_ns):
                age_ms = (self.now_ns - at_ns) // MILLISECOND_NS
                raise self.violated(
                    f"{observation.gateway} accepted a packet of {observation.client} that {gateway} "
                    f"accepted {age_ms} ms before"
                )
        accepted[observation.gateway] = self.now_ns

    def _is_excused(self, observation: EspAccepted, gateway: str, at_ns: int) -> bool:
        """Return whether a later owner could not know that `gateway` had accepted the packet."""
        standbys: dict[str, int | None] = {observation.gateway: None}
        for moved_ns, destination in self._moves.get(observation.client, []):
            if moved_ns >= at_ns:
                standbys[destination] = moved_ns
        standbys.pop(gateway, None)
        late_ns = _LATE_NS if self._lossy_ns >= at_ns else 0
        return any(
            not self._links.told(gateway, standby, at_ns=at_ns, until_ns=moved_ns, late_ns=late_ns)
            for standby, moved_ns in standbys.items()
        )


class CorruptionIsRefused(Checker):
    """No gateway accepts an ESP packet that was modified in transit."""

    observes = (EspAccepted,)

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, EspAccepted) and observation.packet in self.cluster.network.corrupted:
            raise self.violated(
                f"{observation.gateway} accepted a packet of {observation.client} modified in transit"
            )
