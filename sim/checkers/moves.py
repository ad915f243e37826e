"""Who may be moved: only clients of a gateway that is dead, or that looks so from every side that matters."""

from __future__ import annotations

from itertools import permutations

from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import has_another_ike_sa, is_ignored
from sim.cluster import Cluster
from sim.network import MESH_TRAFFIC, Traffic
from sim.observations import ClientConnected, ClientDismissed, ClientMoved, FaultInjected, Observation
from sim.virtual_clock import MILLISECOND_NS, SECOND_NS

_AFTERMATH_NS = 20 * SECOND_NS
"""A takeover that was begun for good reason may end this long after the reason went."""
_ALL_STARTED_NS = 3 * SECOND_NS
"""A gateway that is not up before has not failed."""
_ANSWER_NS = 100 * MILLISECOND_NS
_QUESTIONS_NS = SECOND_NS
"""The questions to an IKE daemon are asked within this time before its clients are moved."""
_LOSS_TOLERATED = 0.1
"""With more, all questions to a living IKE daemon may get lost within the time that a takeover may take."""


def _aftermath_ns(cluster: Cluster) -> int:
    """Whoever did not answer at first is tried again."""
    return _AFTERMATH_NS + cluster.settings.takeover.hold_retry_ns


class _PlannedMoves:
    """Moves that the operator asked for: away from a gateway that is being emptied, back to it since that
    failed, and home where clients return.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._drained: set[str] = set()

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, FaultInjected) and observation.fault == "draining":
            self._drained.add(observation.node)

    def covers(self, move: ClientMoved) -> bool:
        home = self._cluster.started_at[move.client]
        is_return = bool(self._cluster.settings.takeover.return_after_ns) and home in (
            move.source,
            move.destination,
        )
        return is_return or bool(self._drained & {move.source, move.destination})


class BystandersStay(Checker):
    """A client leaves only a gateway whose IKE daemon could not answer another gateway shortly before, or
    ignores the client, or whose kernel has nothing left of the client, or that was to be emptied.

    So nobody moves when gossipsa alone dies or stalls, nor when only the mesh's port is filtered, nor twice
    after one death; but two that take over after one death, and do not hear each other, may both be answered.
    """

    observes = (ClientConnected, ClientMoved, FaultInjected)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._silent_ns: dict[str, int] = {}
        self._apart_ns: dict[tuple[str, str], int] = {}
        """When two gateways last could not talk to each other over the mesh."""
        self._came_ns: dict[str, int] = {}
        """By client that was moved: when it came to the gateway that it has."""
        self._planned = _PlannedMoves(cluster)
        self._lossy_ns = -_QUESTIONS_NS

    def sample(self) -> None:
        if self.cluster.network.weather.unheard_within(_ANSWER_NS) > _LOSS_TOLERATED:
            self._lossy_ns = self.now_ns
        for name in self.cluster.hosts:
            if self._is_silent(name):
                self._silent_ns[name] = self.now_ns
        network = self.cluster.network
        for one, other in permutations(self.cluster.hosts, 2) if network.cuts else ():
            if not all(network.passes(one, other, traffic) for traffic in MESH_TRAFFIC):
                self._apart_ns[one, other] = self.now_ns

    def observe(self, observation: Observation) -> None:
        self._planned.observe(observation)
        if isinstance(observation, ClientConnected):
            self._came_ns.pop(observation.client, None)
        if not isinstance(observation, ClientMoved):
            return
        came_ns = self._came_ns.get(observation.client)
        self._came_ns[observation.client] = self.now_ns
        if self._planned.covers(observation) or self._is_taken_twice(observation, came_ns):
            return
        source = observation.source
        client = self.cluster.clients[observation.client]
        host = self.cluster.hosts[source]
        if not self.cluster.serves(host, client) or is_ignored(host, client):
            return
        if self.now_ns - self._lossy_ns <= _QUESTIONS_NS:
            return
        silent_ns = self.now_ns if self._is_silent(source) else self._silent_ns.get(source)
        if silent_ns is None or self.now_ns - silent_ns > _aftermath_ns(self.cluster):
            raise self.violated(
                f"{observation.client} was moved from {source}, which answers, to {observation.destination}"
            )

    def _is_taken_twice(self, move: ClientMoved, came_ns: int | None) -> bool:
        """True for the second of two takers that did not hear each other, soon after the first."""
        apart_ns = self._apart_ns.get((move.source, move.destination))
        return (
            came_ns is not None
            and apart_ns is not None
            and self.now_ns - came_ns <= _AFTERMATH_NS
            and apart_ns >= came_ns - _AFTERMATH_NS
        )

    def _is_silent(self, name: str) -> bool:
        host = self.cluster.hosts[name]
        if not host.is_up or host.is_paused or host.ike_daemon is None:
            return True
        network = self.cluster.network
        return bool(network.cuts) and any(
            not network.passes(name, other, Traffic.IKE) for other in self.cluster.hosts if other != name
        )


class MovedOncePerFailure(Checker):
    """A client that was moved is not moved on, unless something happened to its new gateway as well, or that
    could not hear it: a taker that gets no answer leaves the client to the next one. One whose new gateway
    went down, and came back without it, may be moved on however late: it is found by what it says there, and
    when it speaks is up to the client.

    Two takers of one dead gateway are what this is about: the client would obey both. They cannot help it if
    the network holds back what they say to each other for longer than a claim is given.
    """

    observes = (ClientConnected, ClientMoved, FaultInjected)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._impaired_ns: dict[str, int] = {}
        """By gateway."""
        self._unheard_ns: dict[str, int] = {}
        """By client: when its gateway last did not hear it, or the other way round."""
        self._lost: set[str] = set()
        """Clients whose gateway went down since they came to it, and has not served them again."""
        self._planned = _PlannedMoves(cluster)
        self._moved_to: dict[str, str] = {}
        self._moved_ns: dict[str, int] = {}
        """By client."""

    def sample(self) -> None:
        if self.now_ns < _ALL_STARTED_NS:
            return
        for client in self.cluster.clients.values():
            gateway = self.cluster.gateway_of(client)
            if not gateway.is_up:
                self._lost.add(client.name)
            elif self.cluster.serves(gateway, client):
                self._lost.discard(client.name)
        if self.cluster.network.weather.loss > _LOSS_TOLERATED:
            self._impaired_ns.update(dict.fromkeys(self.cluster.hosts, self.now_ns))
            return
        running = self.cluster.running()
        network = self.cluster.network
        for host in self.cluster.hosts.values():
            is_cut = bool(network.cuts) and any(
                not network.passes(host.name, other, traffic)
                for other in self.cluster.hosts
                if other != host.name
                for traffic in Traffic
            )
            if is_cut or host not in running or host.ike_daemon is None or host.refusals:
                self._impaired_ns[host.name] = self.now_ns
        for client in self.cluster.clients.values() if network.cuts else ():
            if not self.cluster.reaches(self.cluster.gateway_of(client), client):
                self._unheard_ns[client.name] = self.now_ns

    def observe(self, observation: Observation) -> None:
        self._planned.observe(observation)
        if isinstance(observation, FaultInjected):
            if self.now_ns >= _ALL_STARTED_NS and observation.node in self.cluster.hosts:
                self._impaired_ns[observation.node] = self.now_ns
        elif isinstance(observation, ClientConnected):
            self._moved_to.pop(observation.client, None)
            self._lost.discard(observation.client)
        elif isinstance(observation, ClientMoved):
            source = observation.source
            reasons_ns = (self._impaired_ns.get(source), self._unheard_ns.get(observation.client))
            is_second = self._moved_to.get(observation.client) == source
            client = self.cluster.clients[observation.client]
            is_lost = client.name in self._lost or has_another_ike_sa(self.cluster.hosts[source], client)
            self._lost.discard(observation.client)
            self._moved_to[observation.client] = observation.destination
            came_ns = self._moved_ns.get(observation.client, 0)
            self._moved_ns[observation.client] = self.now_ns
            if is_lost or self._planned.covers(observation) or self._is_held_back_since(came_ns):
                return
            aftermath_ns = _aftermath_ns(self.cluster)
            if is_second and not any(
                reason_ns is not None and self.now_ns - reason_ns <= aftermath_ns for reason_ns in reasons_ns
            ):
                raise self.violated(
                    f"{observation.client} was moved on from {source} to {observation.destination}"
                )

    def _is_held_back_since(self, moved_ns: int) -> bool:
        """True if word of a move may still be on its way to another taker, whose claim was not answered."""
        weather = self.cluster.network.weather
        waits_ns = self.cluster.settings.takeover.claim_wait_ns
        return (
            weather.lateness > 0 and weather.late_ns > waits_ns and self.now_ns - moved_ns < weather.late_ns
        )


class NoDismissal(Checker):
    """No gateway ends the IKE_SA of a living client: a former owner least of all (rule R5)."""

    observes = (ClientDismissed,)

    def observe(self, observation: Observation) -> None:
        if not isinstance(observation, ClientDismissed):
            return
        # What the IKE daemon of a former gateway gives up ends there, without a word to the client.
        if self.cluster.gateway_of(self.cluster.clients[observation.client]).name == observation.gateway:
            raise self.violated(f"{observation.gateway} deleted the IKE_SA of {observation.client}")
