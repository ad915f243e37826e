"""Keys are replaced after a takeover, because the former owner could still use them."""

from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import is_owned
from sim.engine.observations import ClientConnected, ClientMoved, Observation
from sim.world.cluster import Cluster
from sim.world.habits import REFUSING_REKEYS


class KeysAreReplaced(Checker):
    """In the end, no client that was taken over uses a key that its former gateway had.

    A client that is back at its home gateway may keep its keys, since no other gateway may have used them.
    So may a client that refuses rekeys, or that has only moved by stop-and-copy.
    """

    observes = (ClientConnected, ClientMoved)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._moved: dict[str, tuple[ClientMoved, int]] = {}
        """By client: its last move, and the outbound SPI of the newest CHILD_SA that it had before."""
        self._had: set[tuple[str, int]] = set()
        """Each gateway's inbound SPIs. A quiet client may rekey with its new owner before its move shows."""

    def sample(self) -> None:
        for host in self.cluster.hosts.values():
            for known in host.ike_daemon or ():
                self._had.update((host.name, child.inbound_spi) for child in known.state.children)

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientConnected):
            self._moved.pop(observation.client, None)
        elif isinstance(observation, ClientMoved) and observation.was_stopped:
            if (earlier := self._moved.get(observation.client)) is not None:
                self._moved[observation.client] = (observation, earlier[1])
        elif isinstance(observation, ClientMoved):
            children = self.cluster.clients[observation.client].session.state.children
            self._moved.pop(observation.client, None)
            for spi in (child.outbound_spi for child in children):
                if any(
                    (name, spi) in self._had for name in self.cluster.hosts.keys() - {observation.destination}
                ):
                    self._moved[observation.client] = (observation, spi)

    def settle(self) -> None:
        for name, (move, outbound_spi) in self._moved.items():
            client = self.cluster.clients[name]
            own = self.cluster.gateway_of(client)
            children = client.session.state.children
            if (
                children
                and children[-1].outbound_spi == outbound_spi
                and not client.is_dismissed
                and not client.session.quirks & REFUSING_REKEYS
                # No rekey is possible until the client retransmits, and charon backs off exponentially.
                and not client.session.is_stuck
                and own.name == move.destination != self.cluster.started_at[name]
                and own in self.cluster.running()
                and own.ike_daemon is not None
                and own.ike_daemon.serves(name)
                and is_owned(self.cluster, client)
            ):
                raise self.violated(f"{name} still has a key at {own.name} that {move.source} had")
