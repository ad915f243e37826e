"""The kernel's SAs at the last reading."""

from gossipsa.backends.kernel.backend import KernelSa, SaChanges, SaId
from gossipsa.backends.reconciler.calls import SAS_AT_ONCE
from gossipsa.backends.reconciler.runtime import Runtime


class SaTable(dict[SaId, KernelSa]):
    """Attributes:
    changed: the SAs that differ from the reading before.
    gone: the SAs that only the reading before had.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self.changed: list[KernelSa] = []
        self.gone: list[SaId] = []

    async def take(self, changes: SaChanges) -> None:
        gone, self.changed = set(self if changes.gone is None else changes.gone), []
        for start in range(0, len(changes.sas), SAS_AT_ONCE):
            if len(changes.sas) > SAS_AT_ONCE:
                await self._runtime.checkpoint()
            for sa in changes.sas[start : start + SAS_AT_ONCE]:
                gone.discard(sa.id)
                if (before := self.get(sa.id)) is not sa and before != sa:
                    self[sa.id] = sa
                    self.changed.append(sa)
        self.gone = [sa_id for sa_id in gone if self.pop(sa_id, None)]
