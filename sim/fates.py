"""What became of each client of a run, tested as the client's user would notice it.

The checkers demand only what a gateway could have done with the records that it had. A fate has no such
excuse, and never looks at gossipsa's state.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from enum import StrEnum
from functools import partial

from sim.client import Client
from sim.cluster import SAMPLE_INTERVAL_NS, Cluster
from sim.ike_session import IkeSession
from sim.virtual_clock import SECOND_NS

_RECOVERY_NS = 20 * SECOND_NS
"""A run can end with excused clients that are still recovering. They get this much more time."""
_ANSWER_NS = 40 * SECOND_NS
"""Longer than any pause between two retransmissions."""


class Fate(StrEnum):
    """The state of a client after all faults are repaired."""

    SERVED = "served"
    """It has traffic both ways, and it and its gateway answer each other's IKE requests."""
    RECONNECTED = "reconnected"
    """Like `SERVED`, but over a new connection."""
    LOST_SESSION = "told to reconnect"
    """It is served over a new connection, because gossipsa gave its session up."""
    NO_TRAFFIC = "no traffic"
    NO_IKE_SA = "no IKE_SA"
    """It has traffic, but its gateway lacks its IKE_SA, or the client has given that up."""
    UNANSWERED = "IKE unanswered"
    """It has traffic and shares an IKE_SA with its gateway, but one side ignores the other's requests."""

    @property
    def is_broken(self) -> bool:
        return self not in (Fate.SERVED, Fate.RECONNECTED)


def find_fates(cluster: Cluster) -> dict[str, Fate]:
    """Test every client of a repaired cluster. This sends IKE requests, and advances the clock."""
    _wait(cluster, _RECOVERY_NS, lambda: not any(_defect(cluster, name) for name in cluster.clients))
    # A request would help a gateway to find a lost client, so only the others are tested further.
    defects = {name: _defect(cluster, name) for name in cluster.clients}
    tests = {name: _IkeTest(cluster, name) for name, defect in defects.items() if defect is None}
    _wait(cluster, _ANSWER_NS, lambda: not [test for test in tests.values() if not test.advance()])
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
        sides = (client.session, _gateway_side(self._cluster, client))
        for side in sides:
            if side is not None and side not in self._asked:
                self._asked.add(side)
                side.probe(partial(self._answered.add, side))
        return self._answered.issuperset(sides)


def _defect(cluster: Cluster, name: str) -> Fate | None:
    """Return what the client visibly lacks, if anything."""
    client = cluster.clients[name]
    silence_ns = cluster.clock.now_ns - min(client.received_ns, client.heard_ns)
    if silence_ns > max(SECOND_NS, 2 * cluster.settings.packet_interval_ns):
        return Fate.NO_TRAFFIC
    if client.is_dismissed or client.gave_up or _gateway_side(cluster, client) is None:
        return Fate.NO_IKE_SA
    return None


def _gateway_side(cluster: Cluster, client: Client) -> IkeSession | None:
    """Return the other end of the client's current IKE_SA, on the host that gets the client's packets."""
    spis = client.session.state.ike_sa.spis
    sessions = cluster.gateway_of(client).ike_daemon or ()
    return next((known.session for known in sessions if known.state.ike_sa.spis == spis), None)


def _wait(cluster: Cluster, limit_ns: int, is_done: Callable[[], bool]) -> None:
    ends_ns = cluster.clock.now_ns + limit_ns
    while not is_done() and cluster.clock.now_ns < ends_ns:
        cluster.run_for(SAMPLE_INTERVAL_NS)
