"""Durability: a record that k replicas acknowledged is lost only if they and the owner all die."""

from dataclasses import dataclass

from gossipsa.identifiers import BootId
from gossipsa.status import ClientStatus
from sim.checkers.checker import Checker, Patience
from sim.engine.observations import (
    ClientConnected,
    ClientForgotten,
    DrainChanged,
    EventReported,
    FaultInjected,
    Observation,
)
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster

_LEAVING_NS = SECOND_NS
"""From a gateway's leave message to the end of its process."""
type _Version = tuple[int, str, int]
"""Epoch and sequence number of a record: the higher one is newer."""


def _version(entry: ClientStatus) -> _Version:
    counter, boot = entry.epoch.split(".")
    return (int(counter), boot, entry.sequence)


@dataclass(slots=True)
class _Safe:
    """The version of a client's record that must survive, and the instances that have it."""

    client: str
    """The client ID. A client that was rediscovered before its record arrived has had two."""
    version: _Version
    instances: dict[str, BootId]
    owned_ns: int
    """When the client last had an owner."""
    first_boots: dict[str, BootId]
    """The instances that existed when this version was first noted."""


class RecordsSurvive(Checker):
    """A fully replicated record survives while one of its holders lives, and is never rolled back.

    A gateway lives until its process ends, even if it is paused or unreachable. The exceptions are:

    - A drained gateway has passed its copies on, possibly to fewer than k gateways.
    - After the client moves to an owner with a higher epoch, only that owner counts, and its replicas once
      there are k again.
    - Nothing is required while another gateway's IKE daemon has a connection that the client abandoned,
      because only the client knows which connection is newer.
    - The guarantee ends `hold_ns` after the owner has left the mesh, or when the operator ends the session.
    - With lifetimes, a standby may give a silent client up earlier. `SessionsAreKept` judges that.
    """

    observes = (ClientConnected, ClientForgotten, EventReported, FaultInjected, DrainChanged)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._safe: dict[str, _Safe] = {}
        self._draining: set[str] = set()
        self._ended: set[str] = set()
        """The clients that an IKE daemon has deleted since the last sample. Its gossipsa may not know yet."""

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientConnected | ClientForgotten):
            self._safe.pop(observation.client, None)
            if isinstance(observation, ClientForgotten):
                self._ended.add(observation.client)
        elif isinstance(observation, EventReported):
            if observation.event == "client-given-up" and self.cluster.settings.lifetimes:
                self._safe = {name: it for name, it in self._safe.items() if it.client != observation.client}
        elif isinstance(observation, FaultInjected):
            if observation.fault == "gossipsa-started":
                self._draining.discard(observation.node)
        elif isinstance(observation, DrainChanged) and observation.ends:
            self._draining.discard(observation.gateway)
        elif isinstance(observation, DrainChanged):
            self._draining.add(observation.gateway)
            for safe in self._safe.values():
                safe.instances.pop(observation.gateway, None)

    def sample(self) -> None:
        boots = {
            name: host.process.boot for name, host in self.cluster.hosts.items() if host.process is not None
        }
        running = {host.name for host in self.cluster.running()}
        ended, self._ended = self._ended, set()
        for client, records in self.cluster.records().items():
            for owner, entry in records.items():
                if entry.role == "owner" and client not in ended:
                    self._note(client, owner, records, boots)
            safe = self._safe.get(client)
            if safe is None or self.cluster.clients[client].is_terminated:
                continue
            if any(entry.role == "owner" for entry in records.values()):
                safe.owned_ns = self.now_ns
            elif self._has_moved_unseen(safe, records):
                del self._safe[client]
                continue
            living = [name for name, boot in safe.instances.items() if boots.get(name) == boot]
            for name in living:
                is_kept = name in records and records[name].client == safe.client
                if is_kept and not self.cluster.settings.replication.replicas:
                    # Without replicas nothing is acknowledged. An owner that loses a client's SAs turns its
                    # record into a ticket's, which starts a new sequence.
                    is_kept = records[name].role == "owner"
                kept = _version(records[name]) if is_kept else safe.version
                # A restarted gateway may have rediscovered the client under a lower epoch.
                if kept[:2] == safe.version[:2] and kept < safe.version:
                    raise self.violated(f"{name} has an older record of {client} than it acknowledged")
            held_ns = self.cluster.settings.takeover.hold_ns - _LEAVING_NS
            if records or not living or self.now_ns - safe.owned_ns > held_ns:
                continue
            if (
                running.issuperset(living)
                and not self._has_stale_session(client)
                # A gateway that could not serve the client may have left it to the stalled one.
                and not self.cluster.is_stalled_with(client)
            ):
                text = f"the record of {client} is lost, though {', '.join(living)} kept running"
                self.object_for(client, text)

    def _note(
        self, client: str, owner: str, records: dict[str, ClientStatus], boots: dict[str, BootId]
    ) -> None:
        """Update what must survive from the owner's current record."""
        entry = records[owner]
        version = _version(entry)
        known = self._safe.get(client)
        if known is not None and version < known.version:
            return
        is_new_owner = (
            known is not None
            and version[:2] > known.version[:2]
            and self.cluster.gateway_of(self.cluster.clients[client]).name == owner
        )
        is_copied = entry.acknowledged >= self.cluster.settings.replication.replicas
        before = known.instances if known is not None and known.version == version else {}
        if is_copied or is_new_owner:
            names = [owner]
            if is_copied:
                # If some replicas have not acknowledged, count those that were seen with this version.
                names += [
                    name
                    for name in entry.replicas
                    if entry.acknowledged == len(entry.replicas)
                    or name in before
                    or (name in records and _version(records[name]) == version)
                ]
            # A replica that has started since this version appeared has no copy yet, even if the owner does
            # not know that.
            first_boots = known.first_boots if known is not None and known.version == version else boots
            found = first_boots | before | {name: boots[name] for name in records if name in boots}
            kept = {name: found[name] for name in names if name in found and name not in self._draining}
            self._safe[client] = _Safe(entry.client, version, kept, self.now_ns, first_boots)
        elif known is not None and owner in known.instances:
            # The record has other replicas now, and copies beyond k are dropped.
            present = [name for name in entry.replicas if name in records and name not in self._draining]
            kept = {name: boots[name] for name in present if _version(records[name]) >= known.version}
            if len(kept) >= self.cluster.settings.replication.replicas:
                known.instances = kept | {owner: boots[owner]}

    def _has_moved_unseen(self, safe: _Safe, records: dict[str, ClientStatus]) -> bool:
        """Return whether a copy is from a later owner, which died before a sample could see it."""
        return any(
            entry.client == safe.client and _version(entry)[:2] > safe.version[:2]
            for entry in records.values()
        )

    def _has_stale_session(self, name: str) -> bool:
        client = self.cluster.clients[name]
        return any(
            known.name == name and host is not self.cluster.gateway_of(client)
            for host in self.cluster.hosts.values()
            for known in host.ike_daemon or ()
        )
