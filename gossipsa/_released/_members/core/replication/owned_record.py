from __future__ import annotations


class OwnedRecord:
    def complete_copies(self) -> int:
        """How many have its latest version."""
        return [copy.acknowledged for copy in self.copies.values()].count(self.record.sequence)
