"""The memory in which gossipsa keeps its own clients' records. It outlasts the process, but not the boot."""

from enum import StrEnum

from gossipsa.core.model.effects import RememberRecords
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId


class StoreFault(StrEnum):
    """Why an instance of gossipsa starts without the store."""

    WIPE = "wipe"
    """The store is missing or damaged. The instance begins a new one."""
    ROLLBACK = "rollback"
    """The instance neither reads nor writes it, like 0.8.0. The next instance finds it stale."""


class SimulatedRestartStore:
    """The store of one boot.

    Attributes:
        next_fault: strikes at the next start of gossipsa.
        has_failed: True once a fault has struck.
    """

    def __init__(self) -> None:
        self.next_fault: StoreFault | None = None
        self.has_failed = False
        self._records: dict[ClientId, ClientRecord] = {}
        self._is_open = False
        self._signing_key = b""

    def readable(self) -> tuple[ClientRecord, ...]:
        """Return what the next instance would inherit."""
        return () if self.next_fault else tuple(self._records.values())

    def use_identity(self, signing_key: bytes) -> None:
        """A store that was written under another mesh identity is foreign."""
        if self._records and signing_key != self._signing_key:
            self.next_fault = self.next_fault or StoreFault.WIPE
        self._signing_key = signing_key

    def open(self) -> tuple[ClientRecord, ...]:
        records, fault, self.next_fault = self.readable(), self.next_fault, None
        self.has_failed |= fault is not None
        self._is_open = fault is not StoreFault.ROLLBACK
        if fault is StoreFault.WIPE:
            self._records.clear()
        return records

    def keep(self, effect: RememberRecords) -> None:
        if self._is_open:
            for client in effect.gone:
                self._records.pop(client, None)
            self._records.update((each.client, each) for each in effect.records)
