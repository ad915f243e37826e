"""The SAs that an earlier instance installed without the IKE daemon, and that no client has claimed yet."""

from collections.abc import Collection, Iterable

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.data_paths import OwnPolicy, own_sas
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.backends.reconciler.scopes import Scopes
from gossipsa.ipsec.security_association import ClientState


class Leftovers:
    def __init__(
        self, scopes: Scopes, sas: Collection[KernelSa] = (), policies: Collection[OwnPolicy] = ()
    ) -> None:
        self._scopes = scopes
        self.ids: dict[SaId, None] = {}
        by_reqid: dict[int, list[SaId]] = {}
        # An outbound SA is sent after the inbound policies, and before the inbound SA.
        reqids = {sa.reqid for sa in own_sas(sas)} | {each.reqid for each in policies}
        for sa in (each for each in sas if each.reqid in reqids):
            self.ids[sa.id] = None
            by_reqid.setdefault(sa.reqid, []).append(sa.id)
        self._by_pair: dict[object, dict[int, list[SaId]]] = {}
        """By the networks of their policy, and then by its interface ID."""
        for each in policies:
            alike = self._by_pair.setdefault((each.remote, each.local), {})
            alike[each.interface_id] = by_reqid.get(each.reqid, [])

    def of(self, state: ClientState) -> list[SaId]:
        """Return a client's own SAs, and those that would carry its traffic under keys that were replaced."""
        if not self.ids:
            return []
        older = [
            sa_id
            for each in self._scopes.traffic(state)
            for interface_id, ids in self._by_pair.get((each.remote, each.local), {}).items()
            if each.policy is None or each.scope.interface_id == interface_id
            for sa_id in ids
        ]
        return [sa_id for sa_id in (*sa_ids(state), *older) if sa_id in self.ids]

    def forget(self, ids: Iterable[SaId]) -> None:
        for sa_id in ids:
            self.ids.pop(sa_id, None)
