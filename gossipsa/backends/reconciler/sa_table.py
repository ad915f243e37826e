"""The kernel's SAs at the last dump. Only the changed ones are hashed, which is most of the cost."""

from collections.abc import Sequence

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.reconciler.calls import SAS_AT_ONCE
from gossipsa.backends.reconciler.runtime import Runtime


class SaTable(dict[SaId, KernelSa]):
    """Relies on the backend to return the same object for an unchanged SA, but works without that.

    Attributes:
        changed: the SAs that may differ from the dump before.
        gone: the SAs that only the dump before had.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._objects: dict[int, KernelSa] = {}
        self.changed: list[KernelSa] = []
        self.gone: list[SaId] = []

    async def take(self, dump: Sequence[KernelSa]) -> None:
        gone, self._objects = self._objects, dict(zip(map(id, dump), dump, strict=True))
        self.changed = [sa for key, sa in self._objects.items() if gone.pop(key, None) is None]
        for start in range(0, len(self.changed), SAS_AT_ONCE):
            if len(dump) > SAS_AT_ONCE:
                await self._runtime.checkpoint()
            self.update({sa.id: sa for sa in self.changed[start : start + SAS_AT_ONCE]})
        self.gone = [sa.id for sa in gone.values() if self.get(sa.id) is sa]
        for sa_id in self.gone:
            del self[sa_id]
