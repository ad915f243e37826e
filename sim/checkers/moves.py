"""Clients are moved only from a gateway that is dead, or that looks dead to the standbys."""

from collections import Counter
from itertools import permutations

from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import has_another_ike_sa, is_ignored
from sim.engine.observations import ClientConnected, ClientDismissed, ClientMoved, FaultInjected, Observation
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.tracking.checks import CHECKS
from sim.world.cluster import Cluster
from sim.world.network import MESH_TRAFFIC, Traffic

_AFTERMATH_NS = 20 * SECOND_NS
"""A justified takeover may finish this long after its cause has gone."""
_ALL_STARTED_NS = 3 * SECOND_NS
"""A gateway that is down before this time is still booting, and has not failed."""
_ANSWER_NS = 100 * MILLISECOND_NS
_QUESTIONS_NS = SECOND_NS
"""Liveness probes are sent within this time before a gateway's clients are moved."""
_SWITCHOVER_NS = 16 * SECOND_NS
"""A switchover that has begun when its drain ends retransmits its redirect for at most this long."""
_BROKEN_CHECKS = {
    f"{check}-{word}": change for check in CHECKS for word, change in (("broken", 1), ("repaired", -1))
}
_LOSS_TOLERATED = 0.1
"""With more loss, every liveness probe to a running IKE daemon may be lost during one takeover."""


def _aftermath_ns(cluster: Cluster) -> int:
    """Return `_AFTERMATH_NS` plus one retry, for a client that did not answer at first."""
    return _AFTERMATH_NS + cluster.settings.takeover.hold_retry_ns


class _PlannedMoves:
    """Recognises planned moves: out of a draining gateway, home by failback, and back after either failed."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._broken: Counter[str] = Counter()
        """By gateway: the number of its broken checks."""
        self._ended_ns: dict[str, int] = {}
        """By gateway: when a reason to drain last ended."""
        self._planned: dict[str, ClientMoved] = {}
        """By client: its last move, if that was planned."""
        self._seen_at: dict[str, str] = {}
        """By client: its gateway, according to the observations."""
        self._unseen: dict[str, str] = {}
        """By client: where a drain has silently taken it. Only its next packet shows that move."""
        self.covers_last_move = False

    def observe(self, observation: Observation) -> None:
        match observation:
            case FaultInjected(fault=fault, node=node) if fault in _BROKEN_CHECKS:
                self._broken[node] += _BROKEN_CHECKS[fault]
                self._end(node)
            case FaultInjected(fault="undrained", node=node):
                self._end(node)
            case ClientConnected(client=client, gateway=gateway):
                self._planned.pop(client, None)
                self._unseen.pop(client, None)
                self._seen_at[client] = gateway
            case ClientMoved(client=client):
                before = self._planned.pop(client, None)
                self._seen_at[client] = observation.destination
                is_late = self._unseen.pop(client, None) == observation.destination
                if is_late or self._drains(observation.source) or self._is_failback(observation):
                    self._planned[client] = observation
                is_reclaim = before is not None and before.source == observation.destination
                self.covers_last_move = client in self._planned or is_reclaim

    def _end(self, gateway: str) -> None:
        cluster = self._cluster
        self._ended_ns[gateway] = cluster.clock.now_ns
        for name in (name for name, seen_at in self._seen_at.items() if seen_at == gateway):
            if (host := cluster.gateway_of(cluster.clients[name])).name != gateway:
                self._unseen[name] = host.name

    def _drains(self, gateway: str) -> bool:
        ended_ns = self._ended_ns.get(gateway)
        is_ending = ended_ns is not None and self._cluster.clock.now_ns - ended_ns <= _SWITCHOVER_NS
        return self._cluster.hosts[gateway].is_drained or self._broken[gateway] > 0 or is_ending

    def _is_failback(self, move: ClientMoved) -> bool:
        has_failback = bool(self._cluster.settings.takeover.return_after_ns)
        return has_failback and self._cluster.is_home(move.client, move.destination)


class BystandersStay(Checker):
    """A client is moved only for a reason.

    The reasons are that its gateway's IKE daemon was recently unreachable or ignores the client, that the
    kernel has lost the client's SAs, or a planned move. So no client moves when gossipsa alone dies or
    stalls, when only the mesh port is filtered, or twice after one failure. The exception is two standbys
    that cannot reach each other: the client may confirm both.
    """

    observes = (ClientConnected, ClientMoved, FaultInjected)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._silent_ns: dict[str, int] = {}
        self._apart_ns: dict[tuple[str, str], int] = {}
        """When two gateways last could not talk to each other over the mesh."""
        self._came_ns: dict[str, int] = {}
        """By moved client: when it moved to its current gateway."""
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
        if self._planned.covers_last_move or self._is_taken_twice(observation, came_ns):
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
            self.object_for(
                client.name,
                f"{observation.client} was moved from {source}, which answers, to {observation.destination}",
            )

    def _is_taken_twice(self, move: ClientMoved, came_ns: int | None) -> bool:
        """Return whether this move soon follows one to a standby that the new owner could not reach."""
        apart_ns = self._apart_ns.get((move.source, move.destination))
        return (
            came_ns is not None
            and apart_ns is not None
            and self.now_ns - came_ns <= _AFTERMATH_NS
            and apart_ns >= came_ns - _AFTERMATH_NS
        )

    def _is_silent(self, name: str) -> bool:
        host = self.cluster.hosts[name]
        if not host.is_up or host.is_paused or host.ike_daemon is None or host.ike_daemon.is_stalled:
            return True
        network = self.cluster.network
        return bool(network.cuts) and any(
            not network.passes(name, other, Traffic.IKE) for other in self.cluster.hosts if other != name
        )


class MovedOncePerFailure(Checker):
    """A client that was moved is not moved again without a new reason.

    The reasons are a fault at its new gateway, or that this gateway could not reach the client and left it to
    the next standby. If the new gateway restarted without the client, the next move may come at any time,
    because the client is found only when it sends. A client that has answered a standby without confirming
    the takeover may stay with its former gateway.

    This catches two standbys that both take over one client, which would confirm both. They are excused if
    the network delays their messages for longer than a claim waits.
    """

    observes = (ClientConnected, ClientMoved, FaultInjected)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._impaired_ns: dict[str, int] = {}
        """By gateway: when it was last affected by a fault."""
        self._unheard_ns: dict[str, int] = {}
        """By client: when it and its gateway last could not reach each other."""
        self._lost: set[str] = set()
        """Clients whose current gateway went down and has not served them since."""
        self._planned = _PlannedMoves(cluster)
        self._moved_to: dict[str, str] = {}
        self._moved_ns: dict[str, int] = {}
        """By client: when it last moved."""
        self._unconfirmed: dict[str, ClientMoved] = {}
        """By client: its last move, until the destination owns it."""

    def sample(self) -> None:
        if self.now_ns < _ALL_STARTED_NS:
            return
        for name, move in tuple(self._unconfirmed.items()):
            record = self.cluster.records()[name].get(move.destination)
            if record is not None and record.role == "owner":
                del self._unconfirmed[name]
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
            before, self._unconfirmed[client.name] = self._unconfirmed.get(client.name), observation
            has_stayed = before is not None and before.source == observation.destination
            if is_lost or has_stayed or self._planned.covers_last_move or self._is_held_back_since(came_ns):
                return
            aftermath_ns = _aftermath_ns(self.cluster)
            if is_second and not any(
                reason_ns is not None and self.now_ns - reason_ns <= aftermath_ns for reason_ns in reasons_ns
            ):
                raise self.violated(
                    f"{observation.client} was moved again, from {source} to {observation.destination}"
                )

    def _is_held_back_since(self, moved_ns: int) -> bool:
        """Return whether the network may still be delaying the notification of a move to other standbys."""
        weather = self.cluster.network.weather
        waits_ns = self.cluster.settings.takeover.claim_wait_ns
        return (
            weather.lateness > 0 and weather.late_ns > waits_ns and self.now_ns - moved_ns < weather.late_ns
        )


class NoDismissal(Checker):
    """No gateway deletes the IKE_SA of a live client, in particular no former owner (rule R5)."""

    observes = (ClientDismissed,)

    def observe(self, observation: Observation) -> None:
        if not isinstance(observation, ClientDismissed):
            return
        client = self.cluster.clients[observation.client]
        if client.is_terminated or client in self.cluster.told_to_reconnect or client.session.is_giving_up:
            # The session has ended already, which the client's fate reports.
            return
        # A former gateway's IKE daemon deletes only its own state, without notifying the client.
        if self.cluster.gateway_of(self.cluster.clients[observation.client]).name == observation.gateway:
            self.object_for(client.name, f"{observation.gateway} deleted the IKE_SA of {observation.client}")
