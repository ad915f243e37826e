"""The SAs that an earlier instance installed without the IKE daemon, and that no client has claimed yet."""

from __future__ import annotations

from collections.abc import Iterable

from gossipsa.backends.install.client_parts import sa_ids, traffic_pairs
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.data_paths import OwnPolicy, own_sas
from gossipsa.ipsec.security_association import ClientState


class Leftovers:
    def __init__(self, sas: Iterable[KernelSa] = (), policies: Iterable[OwnPolicy] = ()) -> None:
        self.ids: dict[SaId, None] = {}
        by_reqid: dict[int, list[SaId]] = {}
        for sa in own_sas(sas):
            self.ids[sa.id] = None
            by_reqid.setdefault(sa.reqid, []).append(sa.id)
        self._by_pair: dict[object, list[SaId]] = {
            (policy.remote, policy.local): by_reqid.get(policy.reqid, []) for policy in policies
        }

    def of(self, state: ClientState) -> list[SaId]:
        """Return a client's own SAs, and those that would carry its traffic under keys that were replaced."""
        if not self.ids:
            return []
        older = [sa_id for pair in traffic_pairs(state) for sa_id in self._by_pair.get(pair, ())]
        return [sa_id for sa_id in (*sa_ids(state), *older) if sa_id in self.ids]

    def forget(self, ids: Iterable[SaId]) -> None:
        for sa_id in ids:
            self.ids.pop(sa_id, None)
