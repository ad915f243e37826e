"""What became of each client of a run, tested as the client's user would notice it.

The checkers demand only what a gateway could have done with the records that it had. A fate has no such
excuse, and never looks at gossipsa's state.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from enum import StrEnum
from functools import partial

from gossipsa.ikev2.nat_detection import is_encapsulated
from sim.engine.virtual_clock import SECOND_NS
from sim.world.client import Client
from sim.world.cluster import SAMPLE_INTERVAL_NS, Cluster
from sim.world.host import Host
from sim.world.ike_session import IkeSession

_RECOVERY_NS = 20 * SECOND_NS
"""A run can end with excused clients that are still recovering. They get this much more time."""
_ANSWER_NS = 45 * SECOND_NS
"""Longer than any pause between two retransmissions."""


class Fate(StrEnum):
    """The state of a client after all faults are repaired."""

    SERVED = "served"
    """It has traffic both ways, and it and its gateway answer each other's IKE requests."""
    RECONNECTED = "reconnected"
    """Like `SERVED`, but over a new connection."""
    TERMINATED = "terminated"
    """The operator or the client has ended its session, and no gateway serves it."""
    REVIVED = "revived"
    """Its session was ended, but a gateway still serves it."""
    ENCAPSULATION = "wrong encapsulation"
    """It and its gateway disagree on whether ESP travels in UDP, so real kernels would drop its traffic."""
    LOST_SESSION = "told to reconnect"
    """It is served over a new connection, because gossipsa gave its session up."""
    NO_TRAFFIC = "no traffic"
    NO_IKE_SA = "no IKE_SA"
    """It has traffic, but its gateway lacks its IKE_SA, or the client has given that up."""
    UNANSWERED = "IKE unanswered"
    """It has traffic and shares an IKE_SA with its gateway, but one side ignores the other's requests."""

    @property
    def is_broken(self) -> bool:
        return self not in (Fate.SERVED, Fate.RECONNECTED, Fate.TERMINATED)


def find_fates(cluster: Cluster) -> dict[str, Fate]:
    """Test every client of a repaired cluster. This sends IKE requests, and advances the clock."""
    _wait(cluster, _ANSWER_NS, lambda: not any(map(_is_quitting, cluster.clients.values())))
    _wait(
        cluster,
        _RECOVERY_NS,
        lambda: all(_defect(cluster, name) in (None, Fate.TERMINATED) for name in cluster.clients),
    )
    # A request would help a gateway to find a lost client, so only the others are tested further.
    defects = {name: _defect(cluster, name) for name in cluster.clients}
    tests = {name: _IkeTest(cluster, name) for name, defect in defects.items() if defect is None}
    # A request that is already overdue shows its repair only with the retransmission after that.
    sides = (cluster.gateway_side(cluster.clients[name]) for name in tests)
    limit_ns = _ANSWER_NS * (2 if any(known and known.session.is_stuck for known in sides) else 1)
    _wait(cluster, limit_ns, lambda: not [test for test in tests.values() if not test.advance()])
    for name, test in tests.items():
        defects[name] = _defect(cluster, name) or (None if test.advance() else Fate.UNANSWERED)
    for client in cluster.told_to_reconnect:
        defects[client.name] = defects[client.name] or Fate.LOST_SESSION
    return {
        name: defect or (Fate.RECONNECTED if name in cluster.reconnected else Fate.SERVED)
        for name, defect in sorted(defects.items())
    }


def summarise(fates: Iterable[Fate]) -> str:
    """Count fates, as in "clients: 7 served, 1 reconnected, 1 broken (1 no traffic)"."""
    counts = Counter(fates)
    broken = [fate for fate in Fate if fate.is_broken and counts[fate]]
    kinds = ", ".join(f"{counts[fate]} {fate}" for fate in broken)
    return (
        f"clients: {counts[Fate.SERVED]} served, {counts[Fate.RECONNECTED]} reconnected, "
        f"{sum(counts[fate] for fate in broken)} broken" + (f" ({kinds})" if broken else "")
    )


class _IkeTest:
    """One request in each direction. It follows the client to another gateway or connection."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = name
        self._asked: set[IkeSession] = set()
        self._answered: set[IkeSession] = set()

    def advance(self) -> bool:
        """Send the requests that are still missing, and return whether both have been answered."""
        client = self._cluster.clients[self._name]
        known = self._cluster.gateway_side(client)
        sides = (client.session, known.session if known else None)
        for side in sides:
            if side is not None and not side.is_passive and side not in self._asked:
                self._asked.add(side)
                side.probe(partial(self._answered.add, side))
        return self._answered.issuperset(sides)


def _defect(cluster: Cluster, name: str) -> Fate | None:
    """Return what the client visibly lacks, if anything."""
    client = cluster.clients[name]
    if client.is_terminated:
        if not _is_alive_somewhere(cluster, client):
            return Fate.TERMINATED
        # Until a gateway has answered the client's DELETE, only the client knows of the end.
        return Fate.UNANSWERED if client.has_quit and not client.is_dismissed else Fate.REVIVED
    silence_ns = cluster.clock.now_ns - min(client.received_ns, client.heard_ns)
    if silence_ns > max(SECOND_NS, 2 * cluster.settings.packet_interval_ns):
        return Fate.NO_TRAFFIC
    known = cluster.gateway_side(client)
    if client.is_dismissed or client.gave_up or known is None:
        return Fate.NO_IKE_SA
    if is_encapsulated(known.state.ike_sa) != client.session.is_behind_nat:
        return Fate.ENCAPSULATION
    return None


def _is_quitting(client: Client) -> bool:
    return client.has_quit and client.session.is_deleting


def _is_alive_somewhere(cluster: Cluster, client: Client) -> bool:
    return any(
        cluster.serves(host, client) or (host.ike_daemon is not None and host.ike_daemon.serves(client.name))
        for host in cluster.hosts.values()
        if client.name not in cluster.reconnected or _has_connection(host, client)
    )


def _has_connection(host: Host, client: Client) -> bool:
    """Return False if the host has at most an earlier connection, which the client has abandoned."""
    if host.ike_daemon is not None and host.ike_daemon.find_by_ike_sas(client.session.state) is not None:
        return True
    return host.is_up and any(f"{each.spi:08x}" in client.spis_ever for each in host.kernel.sa_ids())


def _wait(cluster: Cluster, limit_ns: int, is_done: Callable[[], bool]) -> None:
    ends_ns = cluster.clock.now_ns + limit_ns
    while not is_done() and cluster.clock.now_ns < ends_ns:
        cluster.run_for(SAMPLE_INTERVAL_NS)
