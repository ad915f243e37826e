"""The checkers that apply only to runs with tickets."""

from sim.checkers import Checker, Patience
from sim.engine.observations import ClientMoved, EspSent, Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.world.client import Client
from sim.world.cluster import Cluster

_IN_TIME_NS = 10 * SECOND_NS


class KeysAreReplacedFirst(Checker):
    """No gateway sends to a client under a key that the client never had.

    A ticket has no CHILD_SA keys, so the new owner must rekey its placeholder keys before it sends.
    """

    observes = (ClientMoved, EspSent)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._known: dict[str, set[str]] = {}
        self._spis: dict[str, set[int]] = {}
        """By client: all its SPIs. Any other SPI is from a rekey whose response was lost, not a ticket."""
        self._connections: dict[str, list[Client]] = {}
        """By client: all its connections, since it may reconnect before a gateway uses the newest key."""

    def observe(self, observation: Observation) -> None:
        assert isinstance(observation, ClientMoved | EspSent)
        connections = self._connections.setdefault(observation.client, [])
        if self.cluster.clients[observation.client] not in connections:
            connections.append(self.cluster.clients[observation.client])
        if isinstance(observation, ClientMoved):
            return
        known = self._known.setdefault(observation.client, set())
        spis = self._spis.setdefault(observation.client, set())
        if observation.key not in known:
            known.update(each.kernel.key_name(sa.id) for each in connections for sa in each.kernel.sas())
            spis.update(sa.id.spi for each in connections for sa in each.kernel.sas())
        if observation.key in known:
            return
        kernel = self.cluster.hosts[observation.gateway].kernel
        if observation.key in kernel.decoy_keys:
            # The random key of an import that ran late. As in sequence_numbers.py, it is no record's key.
            return
        if any(sa.id.spi in spis and kernel.key_name(sa.id) == observation.key for sa in kernel.sas()):
            raise self.violated(f"{observation.gateway} sent to {observation.client} under a placeholder key")


def watch_keys(cluster: Cluster) -> KeysAreReplacedFirst:
    """Create the checker that every run with tickets uses."""
    return KeysAreReplacedFirst(cluster, Patience())


class TicketsCarry(Checker):
    """A dead gateway's clients fail over in time.

    Only for runs in which all clients have tickets and the gateway stays dead.
    """

    def sample(self) -> None:
        if not self.undisturbed_for(_IN_TIME_NS):
            return
        for name, client in self.cluster.clients.items():
            gateway = self.cluster.gateway_of(client)
            if not gateway.is_up:
                raise self.violated(f"{name} still sends to {gateway.name}, which is dead")
