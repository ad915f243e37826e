"""Durability: what k replicas acknowledged is lost only if owner and replicas all die."""

from __future__ import annotations

from dataclasses import dataclass

from gossipsa.identifiers import BootId
from gossipsa.status import ClientStatus
from sim.checkers.checker import Checker, Patience
from sim.cluster import Cluster
from sim.observations import (
    ClientConnected,
    ClientForgotten,
    FaultInjected,
    GatewayEmptied,
    Observation,
)
from sim.virtual_clock import SECOND_NS

_LEAVING_NS = SECOND_NS
"""Between a gateway's goodbye and the end of its process."""
_Version = tuple[int, str, int]
"""Epoch and sequence number of a record: the higher one is newer."""


def _version(entry: ClientStatus) -> _Version:
    counter, boot = entry.epoch.split(".")
    return (int(counter), boot, entry.sequence)


@dataclass(slots=True)
class _Safe:
    """What is promised of one client."""

    client: str
    """Its id: one that was found anew, and whose record came late, has had two."""
    version: _Version
    holders: dict[str, BootId]
    owned_ns: int
    """When somebody last owned it."""


class RecordsSurvive(Checker):
    """A record that its owner and k replicas held together is still somewhere, as long as one of them lives,
    and none of them has an older version than it acknowledged.

    Dead is a process that ended; one that is paused, or that nobody reaches, lives. One that is being
    emptied has passed its copies on: to others, of whom there may be fewer than k. What former owners and
    their replicas had counts no more when the client has moved to an owner with a higher epoch: that one has
    it, and its replicas when they are k again. Nor does it count while the IKE daemon of another gateway
    believes that it serves the client, from a connection that the client gave up: which of two connections is
    the newer one nobody can tell but the client. And it ends `hold_ns` after its owner said goodbye.
    """

    observes = (ClientConnected, ClientForgotten, FaultInjected, GatewayEmptied)

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._safe: dict[str, _Safe] = {}
        self._emptied: set[str] = set()

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientConnected | ClientForgotten):
            self._safe.pop(observation.client, None)
        elif isinstance(observation, FaultInjected):
            if observation.fault == "gossipsa-started":
                self._emptied.discard(observation.node)
        elif isinstance(observation, GatewayEmptied) and observation.ends:
            self._emptied.discard(observation.gateway)
        elif isinstance(observation, GatewayEmptied):
            self._emptied.add(observation.gateway)
            for safe in self._safe.values():
                safe.holders.pop(observation.gateway, None)

    def sample(self) -> None:
        boots = {
            name: host.process.boot for name, host in self.cluster.hosts.items() if host.process is not None
        }
        running = {host.name for host in self.cluster.running()}
        for client, holders in self.cluster.holders().items():
            for owner, entry in holders.items():
                if entry.role == "owner":
                    self._note(client, owner, holders, boots)
            safe = self._safe.get(client)
            if safe is None:
                continue
            if any(entry.role == "owner" for entry in holders.values()):
                safe.owned_ns = self.now_ns
            living = [name for name, boot in safe.holders.items() if boots.get(name) == boot]
            for name in living:
                is_kept = name in holders and holders[name].client == safe.client
                if is_kept and not self.cluster.settings.replication.replicas:
                    # Without replicas nothing is acknowledged. An owner that loses a client's SAs turns its
                    # record into a ticket's, which starts a new sequence.
                    is_kept = holders[name].role == "owner"
                kept = _version(holders[name]) if is_kept else safe.version
                # A gateway that began anew may have found the client under a lower epoch.
                if kept[:2] == safe.version[:2] and kept < safe.version:
                    raise self.violated(f"{name} has an older record of {client} than it acknowledged")
            held_ns = self.cluster.settings.takeover.hold_ns - _LEAVING_NS
            if holders or not living or self.now_ns - safe.owned_ns > held_ns:
                continue
            if (
                running.issuperset(living)
                and not self._has_stale_session(client)
                # Whoever could not serve the client left it to that one.
                and not self.cluster.stands_still_with(client)
            ):
                raise self.violated(
                    f"nobody has the record of {client}, though {', '.join(living)} did not die since"
                )

    def _note(
        self, client: str, owner: str, holders: dict[str, ClientStatus], boots: dict[str, BootId]
    ) -> None:
        """Somebody owns the client."""
        entry = holders[owner]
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
        before = known.holders if known is not None and known.version == version else {}
        if is_copied or is_new_owner:
            names = [owner]
            if is_copied:
                # If more are to have a copy than have one, those count that were seen with it.
                names += [
                    name
                    for name in entry.replicas
                    if entry.acknowledged == len(entry.replicas)
                    or name in before
                    or (name in holders and _version(holders[name]) == version)
                ]
            # One that began anew has nothing yet, though its owner has not heard of that.
            found = boots | {name: boot for name, boot in before.items() if name not in holders}
            kept = {name: found[name] for name in names if name in found and name not in self._emptied}
            self._safe[client] = _Safe(entry.client, version, kept, self.now_ns)
        elif known is not None and owner in known.holders:
            # Others have it now, and copies beyond k are given up.
            present = [name for name in entry.replicas if name in holders and name not in self._emptied]
            kept = {name: boots[name] for name in present if _version(holders[name]) >= known.version}
            if len(kept) >= self.cluster.settings.replication.replicas:
                known.holders = kept | {owner: boots[owner]}

    def _has_stale_session(self, name: str) -> bool:
        client = self.cluster.clients[name]
        return any(
            known.name == name and host is not self.cluster.gateway_of(client)
            for host in self.cluster.hosts.values()
            for known in host.ike_daemon or ()
        )
