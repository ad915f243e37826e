"""IKE requests are answered. A peer whose requests go unanswered eventually deletes the IKE_SA."""

from collections.abc import Iterator

from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import is_owned
from sim.engine.observations import ClientMoved, Observation
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.ike_daemon import DaemonSession
from sim.world.ike_session import IkeSession

_SENDINGS_MAX = 4
"""Transmissions allowed on a healthy network. Leaves gossipsa time to synchronise message IDs."""


class QuestionsAreAnswered(Checker):
    """No IKE request goes unanswered between a healthy client and its healthy owner.

    Traffic would show the fault only minutes later: neither side can rekey, and then the IKE_SA is deleted.
    """

    observes = (ClientMoved,)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._elsewhere_ns: dict[str, int] = {}
        """By client: when its gateway's IKE daemon last had an outdated address for it."""
        self._moved_ns: dict[str, int] = {}
        """By client: when it moved to its gateway. Earlier requests went to another gateway."""

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientMoved):
            self._moved_ns[observation.client] = self.now_ns

    def sample(self) -> None:
        for client in self.cluster.clients.values():
            known = self._known(client)
            if known is None and not is_owned(self.cluster, client):
                # A rebooted gateway takes a client over at the same address, so no move is observed.
                self._moved_ns[client.name] = self.now_ns
            if known is not None and known.state.ike_sa.remote != client.endpoint:
                self._elsewhere_ns[client.name] = self.now_ns
            for name, session in self._asking(client):
                if self._is_ignored(client, session, sendings=_SENDINGS_MAX):
                    self.object_for(client.name, f"an IKE request from {name} stays unanswered")

    def settle(self) -> None:
        for client in self.cluster.clients.values():
            known = self._known(client)
            if known is not None and known.session.is_passive and is_owned(self.cluster, client):
                raise self.violated(f"the IKE_SA of {client.name} stays passive at its owner")
            for name, session in self._asking(client):
                if self._is_ignored(client, session, sendings=1):
                    self.object_for(client.name, f"an IKE request from {name} is not answered yet")

    def _is_ignored(self, client: Client, session: IkeSession, *, sendings: int) -> bool:
        """Return whether a request went to the right place over `sendings` times since the last fault."""
        misdirected_ns = self._moved_ns if session is client.session else self._elsewhere_ns
        since_ns = max(self.cluster.answerable_since_ns(client), misdirected_ns.get(client.name, 0))
        return session.sendings_since(since_ns) > sendings and is_owned(self.cluster, client)

    def _known(self, client: Client) -> DaemonSession | None:
        """Return the client's session in its gateway's IKE daemon."""
        daemon = self.cluster.gateway_of(client).ike_daemon
        return daemon.find_by_ike_sas(client.session.state) if daemon is not None else None

    def _asking(self, client: Client) -> Iterator[tuple[str, IkeSession]]:
        """Yield both sides' sessions, if they share the IKE_SA and can reach each other."""
        own, known = self.cluster.gateway_of(client), self._known(client)
        if (
            known is None
            or client.is_dismissed
            or own.is_paused
            or known.session.is_passive
            or known.state.ike_sa.spis != client.session.state.ike_sa.spis
            or known.state.ike_sa.remote != client.endpoint
            or own not in self.cluster.running()
            or not self.cluster.reaches(own, client)
        ):
            return
        yield client.name, client.session
        yield f"{own.name} to {client.name}", known.session
