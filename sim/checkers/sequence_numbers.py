"""No sequence number or IV is used twice under one key, and no ESP is sent too early."""

from bisect import bisect_right

from sim.checkers.checker import Checker, Patience
from sim.engine.observations import (
    ClientConnected,
    ClientMoved,
    CounterSetBack,
    EspDelivered,
    EspSent,
    IkeSealed,
    Observation,
)
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster

_NOTICED_NS = 3 * SECOND_NS
"""Two readings of the counters show that one was set back, and a block follows."""


class _NumbersUsed:
    """Sequence numbers of one key, as ranges in ascending order, each with the gateway that used it."""

    def __init__(self) -> None:
        self._firsts: list[int] = []
        self._ranges: list[tuple[int, int, str]] = []

    def add(self, first: int, last: int, gateway: str) -> tuple[int, str] | None:
        """Add a range. If it overlaps, return a reused number and the gateway that used it first."""
        index = bisect_right(self._firsts, first)
        if index > 0 and self._ranges[index - 1][1] >= first:
            return first, self._ranges[index - 1][2]
        if index < len(self._ranges) and self._ranges[index][0] <= last:
            return self._ranges[index][0], self._ranges[index][2]
        if index > 0 and self._ranges[index - 1][1:] == (first - 1, gateway):
            self._ranges[index - 1] = (self._ranges[index - 1][0], last, gateway)
            return None
        self._firsts.insert(index, first)
        self._ranges.insert(index, (first, last, gateway))
        return None


class NumbersAreUsedOnce(Checker):
    """No sequence number is sent twice under one key, by any gateway.

    If another program sets a counter back, its key may be used only until gossipsa can have noticed that.
    """

    observes = (EspSent, CounterSetBack)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._used: dict[str, _NumbersUsed] = {}
        self._set_back_ns: dict[str, int] = {}

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, CounterSetBack):
            self._set_back_ns.setdefault(observation.key, self.now_ns)
        if not isinstance(observation, EspSent):
            return
        if (set_back_ns := self._set_back_ns.get(observation.key)) is not None:
            if self.now_ns - set_back_ns <= _NOTICED_NS:
                return
            raise self.violated(
                f"{observation.gateway} still uses key {observation.key} ({observation.client}), "
                "whose counter was set back"
            )
        used = self._used.setdefault(observation.key, _NumbersUsed())
        found = used.add(observation.first, observation.last, observation.gateway)
        if found is not None:
            number, gateway = found
            raise self.violated(
                f"{observation.gateway} sent number {number:#x} of key {observation.key} "
                f"({observation.client}), as {gateway} did before"
            )


class VectorsAreUsedOnce(Checker):
    """No two different IKE messages to a client are sealed with one IV under one key."""

    observes = (IkeSealed,)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._sealed: dict[tuple[str, bytes], tuple[bytes, str]] = {}

    def observe(self, observation: Observation) -> None:
        if not isinstance(observation, IkeSealed):
            return
        digest, gateway = self._sealed.setdefault(
            (observation.key, observation.iv), (observation.digest, observation.gateway)
        )
        if digest != observation.digest:
            raise self.violated(f"{observation.gateway} encrypted with an IV that {gateway} used before")


class NoSendingBeforeAnswer(Checker):
    """A gateway sends ESP to a client only after the client connected to it, or answered its redirect.

    Under rules R10 and R14, it is enough that the gateway holds the client's service address. A routed one
    must have left the client's last gateway. A late import may send under its decoy keys, which no client
    accepts.
    """

    observes = (ClientConnected, ClientMoved, EspSent)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._answered: dict[str, set[str]] = {}

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientConnected):
            self._known(observation.client, observation.gateway).add(observation.gateway)
        elif isinstance(observation, ClientMoved):
            known = self._known(observation.client, observation.source)
            known.update((observation.destination, *self._successors(observation)))
        elif isinstance(observation, EspSent):
            client = self.cluster.clients[observation.client]
            known = self._known(observation.client, self.cluster.gateway_of(client).name)
            if self.cluster.hosts[observation.gateway].may_forward_early(observation.source, client.name):
                known.add(observation.gateway)
            is_decoy = observation.key in self.cluster.hosts[observation.gateway].kernel.decoy_keys
            if observation.gateway not in known and not is_decoy:
                raise self.violated(f"{observation.gateway} sent ESP to {observation.client} too early")

    def sample(self) -> None:
        """A paused host resumes with the SAs that it was allowed to use before."""
        for host in (each for each in self.cluster.hosts.values() if each.is_paused):
            for name, known in self._answered.items():
                if host.may_forward_early(self.cluster.clients[name].gateway, name):
                    known.add(host.name)

    def _successors(self, move: ClientMoved) -> list[str]:
        """Return the holders that took the client with its address, but have yet to send it a packet."""
        client, source = self.cluster.clients[move.client], self.cluster.hosts[move.source]
        if not source.is_up or source.is_here(client.gateway):
            return []
        holders = (each for each in self.cluster.hosts.values() if each.is_here(client.gateway))
        return [each.name for each in holders if self.cluster.serves(each, client)]

    def _known(self, client: str, gateway: str) -> set[str]:
        return self._answered.setdefault(client, {gateway})


class NoDoubleDelivery(Checker):
    """A client accepts no packet twice, however often the network delivers it."""

    observes = (EspDelivered,)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._delivered: set[tuple[str, int]] = set()

    def observe(self, observation: Observation) -> None:
        if not isinstance(observation, EspDelivered):
            return
        packet = (observation.client, observation.serial)
        if packet in self._delivered:
            raise self.violated(f"{observation.client} accepted a packet of {observation.gateway} twice")
        self._delivered.add(packet)
